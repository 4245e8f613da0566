"""What is particular to the job table of `embedded:` and of simulations."""

from math import inf

import pytest
import trio
import trio.testing

from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import WORKER_TTL, QueueDeclaration, State
from leases import MemoryStore, OutcomeUnknown, StoreUnavailable, open_store

from ._table import HOUR, Worker, ids, new, open_table

POSTGRES = "postgresql://store/shop"


async def test_embedded_jobs_become_due_on_the_virtual_clock_without_polling(autojump_clock):
    async with open_table("embedded:") as table:
        worker = await table.worker()
        assert (await worker.session.survey()).wait == inf
        await table.add("low", delay=365 * 24 * HOUR)
        await table.add("high", delay=365 * 24 * HOUR, priority=1)
        wait = (await worker.session.survey()).wait
        assert wait == pytest.approx(365 * 24 * HOUR, abs=0.01)
        await trio.sleep(wait)
        await worker.session.survey()
        assert ids(await worker.claim()) == ["high", "low"]


async def test_embedded_workers_that_beat_rarely_do_not_rescue_each_other(autojump_clock):
    async with open_table("embedded:") as table:
        await table.add("a")
        one, other = await table.worker(), await table.worker()
        await one.claim()
        for worker in [other, one] * 6:
            await trio.sleep(worker.session.beat_interval / 2)
            assert await worker.beat() == (True, 0)
        assert len((await table.record()).workers) == 2


async def test_embedded_workers_hear_of_a_free_place_and_of_a_death(autojump_clock):
    async with open_table("embedded:") as table, trio.open_nursery() as nursery:
        await table.jobs.declare([QueueDeclaration("q", 100, 1, True)])
        await table.add("a", "b")
        waiting, hints = await table.worker(), []
        nursery.start_soon(waiting.session.listen, hints.append)
        async with table.jobs.worker(table.declaration()) as session:
            worker = Worker(0, session)
            await worker.join()
            claimed = await worker.claim()
            await trio.testing.wait_all_tasks_blocked()
            hints.clear()
            await worker.settle(claimed, "succeeded")
            assert hints == [None]
            await worker.claim()
        assert hints == [None, None]
        assert (await waiting.session.survey()).ready == ["q"]
        nursery.cancel_scope.cancel()


async def test_embedded_jobs_meet_the_faults_of_their_client(autojump_clock):
    store = MemoryStore()
    jobs = await open_job_store(store, "shop")
    store.faults.next("commit", "lost_reply")
    with pytest.raises(OutcomeUnknown):
        await jobs.insert([new("a")])
    store.restart(down=1)
    with pytest.raises(StoreUnavailable):
        await jobs.queues()
    await trio.sleep(1)
    assert ids(await jobs.page("q", State.READY, 9)) == ["a"]
    store.restart(empty=True)
    assert await jobs.queues() == []


async def test_a_simulated_etcd_has_no_job_table(simulation):
    async with open_store("etcd://store:2379") as store:
        assert await open_job_store(store, "shop") is None


async def test_a_simulated_database_has_its_own_clock(simulation):
    async def produce():
        await trio.sleep(1)
        async with open_table(POSTGRES) as table:
            await table.add("a", delay=60)

    async with open_table(POSTGRES) as table:
        (await simulation.start_host("fast", produce)).set_clock_skew(HOUR)
        await trio.sleep(62)
        assert (await (await table.worker()).session.survey()).ready == ["q"]


async def test_a_simulated_write_can_take_effect_without_a_reply_and_after_its_timeout(simulation):
    async with open_table(POSTGRES) as table:
        late = []
        for number in range(60):
            simulation.lose_store_replies(1)
            with pytest.raises(OutcomeUnknown):
                await table.add(str(number))
            simulation.lose_store_replies(0)
            late += [number] * (await table.jobs.get("q", str(number)) is None)
        await trio.sleep(10)
        assert late
        assert len(await table.listed(State.READY)) == 60


async def test_a_restart_of_a_simulated_database_delays_rescues(simulation):
    async def seconds_until_rescue():
        start = trio.current_time()
        while not (await rescuer.beat()).rescued:  # noqa: ASYNC110
            await trio.sleep(1)
        return trio.current_time() - start

    async with open_table(POSTGRES) as table:
        await table.add("a")
        silent, rescuer = await table.worker(), await table.worker()
        await silent.claim()
        for _ in range(3):
            await trio.sleep(5)
            await rescuer.beat()
        simulation.stop_store()
        simulation.start_store()
        assert WORKER_TTL <= await seconds_until_rescue() < WORKER_TTL + 2


async def test_simulated_hints_cross_the_network(simulation):
    async def produce():
        async with open_table(POSTGRES) as table:
            for name in "heard", "lost":
                await trio.sleep(10)
                await table.add(name, queue=name)

    async with open_table(POSTGRES) as table, trio.open_nursery() as nursery:
        worker, hints = await table.worker(), []
        nursery.start_soon(worker.session.listen, hints.append)
        await simulation.start_host("web", produce)
        await trio.sleep(15)
        simulation.partition(["test"], ["store"])
        await trio.sleep(15)
        simulation.heal()
        assert hints == [None, "heard"]
        assert await worker.session.survey() == (["heard", "lost"], [], 5)
        nursery.cancel_scope.cancel()
