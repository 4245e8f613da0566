"""Lock keys, unique keys and limits under what only PostgreSQL has: overlapping transactions and open snapshots."""

import random
from collections import Counter
from contextlib import AsyncExitStack, suppress

import pytest
import trio

from actors._jobs.table._postgres import _floors
from actors._jobs.table._postgres._worker import MIN_POLL
from actors._jobs.table._values import QueueDeclaration, Settlement, State
from leases import OutcomeUnknown, StoreUnavailable
from tests._postgres import sql

from ._table import HOUR, ids, new, open_table
from .test_postgres import LARGE, Gate, gate, other, table_url, until, worker

__all__ = ["other", "table_url", "worker"]


def insert_incoming(connection, prefix, key, count=1, age=0):
    """Insert jobs as an application's own transaction would."""
    connection.execute(
        "INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, secret, arguments, "
        f"lock_key) SELECT 'shop', '{prefix}' || n, 'q', {State.INCOMING}, 0, now + n * 1e-6, now, now, '', '', "
        f"'{key}' FROM generate_series(1, {count}) n, (SELECT date_part('epoch', now()) - {age}) clock (now)"
    )


async def claim(worker, queue="q"):
    await worker.session.survey()
    return await worker.claim(queue=queue)


async def test_no_job_is_held_if_a_claim_commits_during_the_call(table, other):
    await table.add("a", "b")
    worker, operator, held = await table.worker(), await table.other_client(), []

    async def hold():
        held.append(await operator.hold_stored("q", 9, "out", 1))

    async with gate(other) as calls:
        await calls.start(lambda: worker.claim(1))
        await calls.start(hold)
    assert held == [[]]


# -- lock keys


@pytest.mark.parametrize("ending", ["settle", "discard", "drop", "delete"])
async def test_a_job_that_arrives_while_its_key_is_being_freed_gets_it(table, other, ending):
    await table.add("a", queue="r", lock_key="k")
    await table.add("plain", queue="q")
    first, second = await table.worker(("r",)), await table.worker()
    await first.session.survey()
    claimed = await first.claim(queue="r") if ending == "settle" else []
    await second.settle(await second.claim(), "succeeded")
    if ending in ("drop", "delete"):
        await table.jobs.hold_stored("r", 1, "source", 1)
    operator = await table.other_client()
    endings = {
        "settle": lambda: first.settle(claimed, "succeeded"),
        "discard": lambda: operator.discard("r", failed=False),
        "drop": lambda: operator.drop_held("source", 2),
        "delete": lambda: operator.delete("r"),
    }
    other.execute(  # It stops the call after its last statement.
        "CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';"
        "CREATE CONSTRAINT TRIGGER stop AFTER UPDATE OR DELETE ON tenure_jobs INITIALLY DEFERRED FOR EACH ROW "
        "WHEN (old.id = 'a') EXECUTE FUNCTION stop(); SELECT pg_advisory_lock(1)"
    )
    async with trio.open_nursery() as nursery:
        calls = Gate(other, nursery)
        await calls.start(endings[ending])
        await table.add("b", lock_key="k")
        await calls.start(second.session.survey)
        other.execute("SELECT pg_advisory_unlock(1)")
    assert ids(await claim(second)) == ["b"]


async def test_a_late_commit_does_not_get_a_key_that_another_survey_is_giving_away(table, other):
    await table.add("b", lock_key="k")
    first, second = await table.worker(), await table.worker()
    async with gate(other) as calls:
        await calls.start(first.session.survey)
        insert_incoming(other, "a", "k", age=60)
        await calls.start(second.session.survey)
    assert ids(await claim(first)) == ["b"]


async def test_only_a_survey_that_has_left_jobs_asks_for_the_next_one_at_once(table, other):
    await table.add("a", lock_key="k")
    worker = await table.worker()
    async with gate(other) as calls:
        await calls.start(worker.session.survey)
        insert_incoming(other, "b", "l")
    assert calls.results[0].wait >= MIN_POLL
    assert ids(await claim(worker)) == ["a", "b1"]
    insert_incoming(other, "c", "m", 1001)
    assert (await worker.session.survey()).wait == 0


async def test_a_job_of_a_long_transaction_holds_up_nobody_and_gets_its_key_after_the_commit(table, other):
    await table.add("a", lock_key="k")
    await table.add("b", lock_key="k")
    worker = await table.worker()
    with other.transaction():
        insert_incoming(other, "late", "k")
        other.execute("SELECT FROM tenure_jobs WHERE id = 'b' FOR KEY SHARE")  # as for a duplicate
        await worker.settle(await claim(worker), "succeeded")
        assert await table.listed(State.READY) == ["b"]
        assert await claim(worker) == []
    claimed = await claim(worker)
    assert ids(claimed) == ["b"]
    await worker.settle(claimed, "succeeded")
    assert ids(await claim(worker)) == ["late1"]


async def test_a_job_with_a_free_key_does_not_wait_until_many_before_it_are_blocked(table, other):
    for key in "kl":
        insert_incoming(other, key, key, 2500)
    await table.add("a", queue="r", lock_key="free")
    worker = await table.worker(("q", "r"))
    assert ids(await claim(worker, "r")) == ["a"]
    for _ in range(5):
        await worker.session.survey()
    assert ids(await worker.claim()) == ["k1", "l1"]
    assert len(await table.listed(State.BLOCKED)) == 4998


async def test_a_batch_keeps_the_order_of_a_key_although_one_of_its_queues_must_be_counted(table):
    await table.add("plain", capacity=LARGE)
    await table.jobs.insert([new("a", "q", LARGE), new("b", "small", lock_key="k"), new("c", "q", LARGE, lock_key="k")])
    assert ids(await claim(await table.worker(), "small")) == ["b"]


@pytest.mark.parametrize("who", ["same exchange", "same process", "other process"])
async def test_the_next_holder_is_found_below_the_floors(table, worker, who):
    await table.add("a", queue="r", lock_key="k")
    await table.add("b", lock_key="k")
    first = await table.worker(("r",), await table.other_client()) if who == "other process" else worker
    claimed, hints = await claim(first, "r"), []
    await table.age(HOUR)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.session.listen, hints.append)
        await until(lambda: hints)
        assert await claim(worker) == []
        settlements = [Settlement("a", claimed[0].runs, "succeeded")]
        if not (found := await first.session.exchange(1, settlements, [("q", 1)] * (who == "same exchange"), None)):
            await until(lambda: "q" in hints)
            found = await worker.claim()
        assert ids(found) == ["b"]
        nursery.cancel_scope.cancel()


async def test_a_late_commit_below_the_floors_gets_its_key_at_the_next_full_survey(table, other, worker, mock_clock):
    await table.add("a", lock_key="k")
    await table.age(HOUR)
    mock_clock.jump(_floors.MAX_AGE)
    assert ids(await claim(worker)) == ["a"]


# -- unique keys and limits


async def test_a_duplicate_cannot_be_claimed_before_the_call_that_found_it_commits(table, other):
    await table.jobs.insert_all([new("a", unique_key="1")])
    worker = await table.worker()
    async with gate(other, "INSERT") as calls:
        await calls.start(table.jobs.insert_all, [new("b", unique_key="1"), new("c", unique_key="2")])
        assert await worker.claim() == []
    assert calls.results == [(["a", "c"], "")]
    assert ids(await worker.claim()) == ["a", "c"]


async def test_a_job_that_is_being_claimed_is_no_duplicate(table, other):
    await table.jobs.insert_all([new("a", unique_key="1")])
    worker = await table.worker()
    async with gate(other) as calls:
        await calls.start(worker.claim)
        await calls.start(table.jobs.insert_all, [new("b", unique_key="1")])
    assert calls.results[1] == (["b"], "")


async def test_a_batch_that_waits_too_long_for_a_key_stores_nothing_and_can_be_repeated(table, other):
    await table.add("plain")
    batch = [new("b1", unique_key="1"), new("b2", unique_key="2")]
    with other.transaction(force_rollback=True):
        other.execute("UPDATE tenure_jobs SET unique_key = '2'")  # without the key's guard, as in release 0.3.0
        with pytest.raises(StoreUnavailable):
            await table.jobs.insert_all(batch)
    assert await table.listed(State.READY) == ["plain"]
    assert await table.jobs.insert_all(batch) == (["b1", "b2"], "")


async def test_batches_with_keys_in_opposite_orders_do_not_deadlock(table, other):
    await table.add("plain")
    async with gate(other, "INSERT") as calls:
        other.execute(  # An AFTER trigger alone would stop the first call only when it has both keys.
            "CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS "
            "'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN new; END';"
            "CREATE TRIGGER pause BEFORE INSERT ON tenure_jobs FOR EACH ROW "
            "WHEN (new.id = 'a2') EXECUTE FUNCTION pause()"
        )
        for name, keys in ("a", "12"), ("b", "21"):
            await calls.start(table.jobs.insert_all, [new(name + key, unique_key=key) for key in keys])
    assert calls.results == [(["a1", "a2"], ""), (["a2", "a1"], "")]


async def test_a_batch_of_new_keys_that_loses_one_to_another_call_stores_each_other_job_once(table, other):
    await table.jobs.declare([QueueDeclaration("q", 3, None, True)])
    async with gate(other, "INSERT") as calls:
        await calls.start(table.jobs.insert_all, [new("a2", capacity=3, unique_key="2")])
        await calls.start(table.jobs.insert_all, [new(f"b{key}", capacity=3, unique_key=key) for key in "321"])
    assert calls.results == [(["a2"], ""), (["b3", "a2", "b1"], "")]
    assert await table.listed(State.READY) == ["a2", "b3", "b1"]


@pytest.mark.parametrize("capacity", [2, LARGE])
async def test_a_job_that_loses_its_key_to_another_call_is_a_duplicate(table, other, capacity):
    await table.add("plain", capacity=capacity)
    async with gate(other, "INSERT") as calls:
        for name in "ab":
            await calls.start(table.jobs.insert_all, [new(name, capacity=capacity, unique_key="k")])
    assert calls.results == [(["a"], ""), (["a"], "")]
    assert await table.listed(State.READY) == ["plain", "a"]


async def test_an_atomic_insert_counts_the_jobs_of_one_that_has_not_committed(table, other):
    await table.jobs.declare([QueueDeclaration("q", 1, None, True)])
    async with gate(other, "INSERT") as calls:
        await calls.start(table.jobs.insert, [new("a", capacity=1)])
        await calls.start(table.jobs.insert_all, [new("b", capacity=1)])
    assert calls.results == [[], ([], "q")]


async def test_a_join_respects_a_claim_that_has_not_committed(table, other):
    await table.jobs.declare([QueueDeclaration("q", 100, 1, True)])
    await table.add("a")
    silent, rescuer = await table.worker(), await table.worker()
    claimed = await silent.claim()
    await table.add("urgent", priority=1)
    await table.rescue(rescuer, silent)
    async with gate(other) as calls:
        await calls.start(rescuer.claim)
        await calls.start(silent.join, claimed)
    assert calls.results[1] == ["a"]


# -- many connections


@pytest.mark.system
@pytest.mark.parametrize("fault", ["none", "PgBouncer", "terminated backends"])
async def test_keys_and_limits_hold_with_many_connections(postgres, postgres_url, fault):
    choose, started, running = random.Random(0), [], {}
    producers, batches, errors = 4, 40, (OutcomeUnknown, StoreUnavailable) * (fault == "terminated backends")

    async def repeat(call, *args):
        while True:
            with suppress(*errors):
                return await call(*args)

    async def produce(jobs, name):
        for batch in range(batches):
            rows = [
                new(f"{name} {batch:03} {n}", choose.choice("qr"), LARGE, lock_key=f"{name}{n % 2}") for n in range(3)
            ]
            await repeat(choose.choice([jobs.insert, jobs.insert_all]), rows)
            keys = choose.sample("uvwxyz", 3)
            await repeat(jobs.insert_all, [new(f"{name}{batch}{key}", "r", LARGE, unique_key=key) for key in keys])

    async def work(worker):
        claimed = []
        while len(started) < producers * batches * 3:
            await repeat(worker.session.survey)
            for job in claimed:
                running.pop(job.id, None)
            settlements = [Settlement(job.id, job.runs, "succeeded") for job in claimed]
            try:
                claimed = await worker.session.exchange(worker.epoch, settlements, [("q", 2), ("r", 3)], None)
            except errors:
                await repeat(worker.join, claimed)
                continue
            for job in claimed:
                if job.has_lock:
                    running[job.id] = job.queue, key_of(job.id)
                    started.append(job.id)
            assert len({key for _, key in running.values()}) == len(running)
            assert Counter(queue for queue, _ in running.values())["q"] <= 2

    def key_of(id):
        return id[0], int(id[-1]) % 2

    url = f"{postgres_url}&application_name=victim"
    async with AsyncExitStack() as stack:
        if fault == "PgBouncer":
            url = url.replace(postgres.endpoint, stack.enter_context(postgres.pooler(default_pool_size=4)))
        victim = await stack.enter_async_context(open_table(url))
        await victim.jobs.declare([QueueDeclaration("q", LARGE, 2, True), QueueDeclaration("r", LARGE, None, True)])
        clients = [await victim.other_client() for _ in range(producers)]
        workers = [await victim.worker(("q", "r"), jobs) for jobs in clients]
        with trio.fail_after(240):
            async with trio.open_nursery() as nursery:
                for name, jobs, each in zip("abcd", clients, workers, strict=True):
                    nursery.start_soon(produce, jobs, name)
                    nursery.start_soon(work, each)
                while errors and nursery.child_tasks:
                    await trio.sleep(0.05)
                    sql(
                        postgres_url,
                        "SELECT pg_terminate_backend(pid) FROM (SELECT pid FROM pg_stat_activity WHERE "
                        "state = 'active' AND application_name = 'victim' AND datname = current_database() LIMIT 1) v",
                    )
    assert sorted(started, key=key_of) == sorted(set(started), key=lambda id: (key_of(id), id))


async def test_a_refused_batch_writes_nothing_more_until_there_is_room(table, other):
    await table.jobs.insert([new(name, capacity=3) for name in "ab"])
    await table.jobs.insert_all([new("c", unique_key="k")])
    batch = [new("d"), new("e", unique_key="k"), new("f", unique_key="new"), new("g", unique_key="new")]
    assert (await table.jobs.insert_all(batch)).full_queue == "q"
    other.execute("BEGIN; LOCK tenure_jobs IN EXCLUSIVE MODE")
    assert (await table.jobs.insert_all(batch)).full_queue == "q"
    other.execute("COMMIT")
    await table.jobs.control.cancel("q", ["a", "b"])
    assert (await table.jobs.insert_all(batch)).ids == ["d", "c", "f", "f"]


async def test_a_batch_stores_no_unique_job_while_the_index_is_missing(table, other):
    await table.jobs.insert_all([new("a", unique_key="k")])
    other.execute("DROP INDEX tenure_jobs_by_unique_key")
    with pytest.raises(StoreUnavailable):
        await table.jobs.insert_all([new("b", unique_key="other")])
    assert await table.listed(State.READY) == ["a"]
