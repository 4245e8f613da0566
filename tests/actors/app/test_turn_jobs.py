"""The commit of an entity's turn inserts its jobs."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
import trio

from actors import Actor, ActorCrashed, Request, handles
from actors._jobs.table._values import Survey
from actors.app import App, JobEnded
from actors.entities import Entity
from actors.entities._stores._memory import MemoryEntityClient
from actors.entities._stores._postgres._store import PostgresEntityStore
from actors.entities._stores._sqlite._store import SqliteEntityStore
from actors.testing import run_simulation
from leases import OutcomeUnknown
from tests.actors.app._support import SIMULATED, start, until
from tests.actors.entities._journal import in_order


@dataclass
class Place(Request[list[str]]):
    jobs: list[str]
    delay: float | None = None
    lock: str | None = None
    fails: bool = False


@dataclass
class Cancel(Request[bool]):
    how: str


@dataclass
class CancelJob(Request[bool]):
    id: str


def shop(url, **options):
    app = App("shop", url, **options)
    made = SimpleNamespace(app=app, runs=[], ends=[])

    async def run(label: str) -> None:
        made.runs.append(label)

    made.grant, made.revoke = app.job(name="grant")(run), app.job(name="revoke")(run)
    made.small = app.job(name="small", capacity=2)(run)

    @app.actor
    class Canceller(Actor[CancelJob]):
        @handles(CancelJob)
        async def cancel(self, msg):
            return await made.grant.cancel(msg.id)

    @app.entity
    class Order(Entity[Place | Cancel | JobEnded, list[str]]):
        @handles(Place)
        def place(self, msg):
            for name in msg.jobs:
                job = getattr(made, name).options(delay=msg.delay, lock=msg.lock)
                self.state.append(self.enqueue(job, f"{self.key} {len(self.state)}"))
            if msg.fails:
                raise KeyError("planned")
            return self.state

        @handles(Cancel)
        async def cancel(self, msg):
            id = self.state[-1]
            if msg.how == "thread":
                return await trio.to_thread.run_sync(made.grant.cancel_sync, id)
            if msg.how == "blocking":
                return made.grant.cancel_sync(id)
            if msg.how == "actor":
                return await app.ref(Canceller).ask(CancelJob(id))
            if msg.how == "get":
                assert await made.grant.get(id)
            return await made.grant.cancel(id)

        @handles(JobEnded)
        def ended(self, msg):
            made.ends.append(msg.id)

    made.order = lambda key="a": app.ref(Order, str(key))
    return made


@pytest.mark.parametrize("how", ["await", "get", "thread", "actor"])
async def test_a_turn_cancels_the_job_of_a_turn_that_has_not_committed_yet(any_url, how):
    made = shop(any_url)
    async with made.app.open():
        for key in range(10):
            order = made.order(key)
            await order.ask(Place([]))
            [id], was_cancelled = await in_order(order.ask(Place(["grant"], delay=3600)), order.ask(Cancel(how)))
            assert (was_cancelled, (await made.grant.get(id)).state) == (True, "cancelled")
        await until(lambda: len(made.ends) == 10)


def test_a_blocking_call_in_a_turn_fails_in_a_test_as_in_production():
    made = shop("embedded:")
    with made.app.testing():
        made.order().ask_sync(Place(["grant"]))
        with pytest.raises(ActorCrashed, match="would block the app's event loop"):
            made.order().ask_sync(Cancel("blocking"))


async def test_jobs_with_one_lock_key_run_in_the_order_of_their_turns(any_url):
    made = shop(any_url)
    turns = [["grant", "revoke", "grant"], ["revoke"], ["grant"], ["revoke", "small", "grant"]]
    async with made.app.open():
        await in_order(*(made.order(key).ask(Place(jobs, lock=f"k{key}")) for key in range(10) for jobs in turns))
        await until(lambda: len(made.runs) == 80)
    for key in range(10):
        assert [each for each in made.runs if each.startswith(f"{key} ")] == [f"{key} {n}" for n in range(8)]


async def test_jobs_for_one_time_keep_their_order(any_url):
    made = shop(any_url)
    made.small = made.small.options(at=datetime.now(UTC) + timedelta(seconds=0.5))
    async with made.app.open():
        await in_order(*(made.order().ask(Place(["small"] * 3, lock="k")) for _ in range(3)))
        await until(lambda: len(made.runs) == 9)
    assert made.runs == [f"a {number}" for number in range(9)]


async def test_jobs_exceed_the_capacity_and_a_failed_turn_leaves_none(any_url):
    made = shop(any_url)
    async with made.app.open(jobs="grant"):
        with pytest.raises(ActorCrashed):
            await made.order().ask(Place(["small"], fails=True))
        ids = await made.order().ask(Place(["small"] * 5))
        assert [each.id for each in await made.small.list("waiting")] == ids[::-1]
        assert await made.small.cancel(ids[-1])
        with trio.move_on_after(0.1) as waiting:
            await made.small.enqueue("from no entity")
        assert waiting.cancelled_caught
        await made.grant.result((await made.order().ask(Place(["grant"])))[-1])


@pytest.mark.slow
async def test_the_largest_turn_commits_and_one_more_job_is_refused(any_url):
    made = shop(any_url, jobs="none")
    async with made.app.open():
        with pytest.raises(ActorCrashed, match="at most 10000"):
            await made.order().ask(Place(["grant"] * 10_001))
        ids = await made.order().ask(Place(["grant", "revoke"] * 5000, lock="k"))
        assert [(await made.revoke.list(limit=1))[0].id, len(set(ids))] == [ids[-1], 10_000]


async def test_a_turn_creates_a_queue_that_an_operator_has_deleted(any_url):
    made = shop(any_url, jobs="none")
    async with made.app.open():
        table = made.app._route.running().jobs
        assert await table.delete("small")
        [id] = await made.order().ask(Place(["small"]))
        assert (await made.small.get(id)).state == "waiting"
        assert [each.capacity for each in await table.queues("small")] == [2]


async def test_a_worker_in_another_process_need_not_poll(url, monkeypatch):
    def without_polling(ready, suspect, wait):
        return Survey(ready, suspect, 3600)

    for module in "_postgres._worker", "_sqlite._store":
        monkeypatch.setattr(f"actors._jobs.table.{module}.Survey", without_polling)
    host, worker, runs = shop(url, jobs="none"), App("shop", url), []

    @worker.job
    async def grant(label: str) -> None:
        runs.append(label)

    async with host.app.open(), worker.open():
        for count, lock in enumerate([None, None, "key"], 1):
            await trio.sleep(0.2)
            await host.order().ask(Place(["grant"], lock=lock))
            await until(lambda: len(runs) == count, 10)  # noqa: B023


async def test_a_repeated_commit_does_not_store_a_job_that_was_deleted_meanwhile(any_url, monkeypatch):
    made, lost = shop(any_url, jobs="none"), []

    def losing_a_reply(commit):
        async def call(store, epochs, batch):
            stale = await commit(store, epochs, batch)
            if batch.jobs and not lost:
                lost.append(await made.app._route.running().jobs.discard("grant", failed=False))
                raise OutcomeUnknown(store.uid, "commit", "the reply was lost")
            return stale

        return call

    for store in MemoryEntityClient, SqliteEntityStore, PostgresEntityStore:
        monkeypatch.setattr(store, "commit", losing_a_reply(store.commit))
    async with made.app.open():
        [id] = await made.order().ask(Place(["grant"]))
        assert (lost, await made.grant.get(id)) == ([1], None)
        await until(lambda: made.ends)
    assert made.ends == [id]


@pytest.mark.system
@pytest.mark.parametrize("fault", ["stop", "crash", "pause", "partition"])
def test_no_job_repeats_after_its_row_has_expired_whatever_happens_to_its_entitys_host(fault):
    async def scenario(simulation):
        runs = []

        def build():
            app = App("shop", SIMULATED)

            @app.job(capacity=1, concurrency=1, keep_result=1)
            async def export(number: int) -> None:
                runs.append(number)
                await trio.sleep(70)

            @app.entity
            class Account(Entity[Cancel, int]):
                @handles(Cancel)
                def add(self, msg):
                    return all(self.enqueue(export, number) for number in range(5))

            return app, lambda: app.ref(Account, "ada").ask(Cancel(""))

        host = await start(simulation, "host", *build(), jobs="none")
        await trio.sleep(1)
        await start(simulation, "worker", build()[0])
        await trio.sleep(250)
        if fault == "partition":
            simulation.partition(["host"], ["store"])
        else:
            await host.stop() if fault == "stop" else getattr(host, fault)()
        await trio.sleep(300)
        host.resume() if fault == "pause" else simulation.heal()
        await trio.sleep(20)
        assert runs == [0, 1, 2, 3, 4]

    run_simulation(scenario, seeds=[0], check_replay=False)
