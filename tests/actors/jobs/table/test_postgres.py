"""What only the job table on PostgreSQL does: locks, floors, hints, vacuum, and routines that outlive a release."""

import random
import secrets
import time
from contextlib import asynccontextmanager

import psycopg
import pytest
import trio
import trio.testing

from actors._jobs.table import _values
from actors._jobs.table._open import open_job_store
from actors._jobs.table._postgres import _cleanup, _floors, _insert, _worker_routines
from actors._jobs.table._postgres._blocking import BlockingPostgres
from actors._jobs.table._postgres._hints import WINDOW
from actors._jobs.table._values import Failure, QueueDeclaration, State, WorkerDeclaration
from leases import NewerFormat, OutcomeUnknown, PermissionRefused, StoreUnavailable, open_store
from tests._postgres import TIMEOUT, sql

from ._table import HOUR, ids, new, open_table

LARGE = 10**9
"""A capacity for which an insert practically never counts."""


@pytest.fixture
def table_url(postgres_schema):
    return postgres_schema


@pytest.fixture
def other(table_url):
    """A session of another program."""
    url = table_url.partition("&timeout")[0].replace("search_path=", "search_path%3D")
    with psycopg.connect(url, autocommit=True) as connection:
        yield connection


async def until(condition):
    """Wait in real time, whatever Trio's clock does."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline
        await trio.to_thread.run_sync(time.sleep, 0.005)


class Gate:
    """Starts calls one after the other, each until it waits for a lock."""

    def __init__(self, other, nursery):
        self.results = []
        self._other = other
        self._nursery = nursery

    async def start(self, call, *args):
        async def run():
            try:
                self.results[place] = await call(*args)
            except (OutcomeUnknown, StoreUnavailable) as error:
                self.results[place] = error

        def waiting():
            return {pid for (pid,) in self._other.execute("SELECT pid FROM pg_locks WHERE NOT granted")}

        place, before = len(self.results), waiting()
        self.results.append(...)
        self._nursery.start_soon(run)
        await until(lambda: self.results[place] is not ... or waiting() - before)


def remove_key_timeout(other):
    """Let an insert with a unique key wait for a lock as long as any other call.

    Such an insert gives up after a fraction of a second, and its caller tries again. A test on a loaded machine holds a
    call for longer than that.
    """
    limit = f"least(lock_timeout, {_insert._KEY_TIMEOUT})"
    (definition,) = other.execute(
        "SELECT pg_get_functiondef(oid) FROM pg_proc "
        "WHERE pronamespace = current_schema()::regnamespace AND strpos(prosrc, %s) > 0",
        [limit],
    ).fetchone()
    other.execute(definition.replace(limit, "lock_timeout"))


@asynccontextmanager
async def gate(other, event="UPDATE"):
    """Until the block ends, a call that changes a job stops before its commit."""
    remove_key_timeout(other)
    other.execute(
        "CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';"
        f"CREATE TRIGGER stop AFTER {event} ON tenure_jobs FOR EACH ROW EXECUTE FUNCTION stop();"
        "SELECT pg_advisory_lock(1)"
    )
    async with trio.open_nursery() as nursery:
        yield Gate(other, nursery)
        other.execute("SELECT pg_advisory_unlock(1)")


# -- concurrent calls


@pytest.mark.parametrize(("max_running", "second"), [(None, ["b"]), (1, [])])
async def test_a_claim_respects_one_that_has_not_committed(table, other, max_running, second):
    await table.jobs.declare([QueueDeclaration("q", 100, max_running, True)])
    await table.add("a", "b")
    workers = await table.worker(), await table.worker()
    async with gate(other) as calls:
        for worker in workers:
            await calls.start(worker.claim, 1)
    assert [ids(jobs) for jobs in calls.results] == [["a"], second]


async def test_a_rate_limit_counts_a_claim_that_has_not_committed(table, other):
    await table.add("a", "b")
    workers = [await table.worker(gaps={"q": 3600.0}) for _ in range(2)]
    async with gate(other) as calls:
        for worker in workers:
            await calls.start(worker.claim, 1)
    assert [ids(jobs) for jobs in calls.results] == [["a"], []]


@pytest.mark.parametrize("call", ["join", "leave"])
async def test_a_join_and_a_leave_return_the_claims_of_an_exchange_that_is_still_running(table, other, call):
    await table.add("a")
    worker = await table.worker()
    async with gate(other) as calls:
        await calls.start(worker.claim)
        await (calls.start(worker.join) if call == "join" else calls.start(worker.session.leave, {}))
    assert await table.listed(State.READY) == ["a"]


async def test_a_rescue_leaves_no_job_with_a_worker_that_is_claiming_it(table, other):
    await table.add("a")
    silent, rescuer = await table.worker(), await table.worker()
    async with gate(other) as calls:
        await calls.start(silent.claim)
        assert await table.rescue(rescuer, silent) == 0
    assert await table.rescue(rescuer, silent) == 1


async def test_a_rescue_spares_a_worker_whose_heartbeat_has_not_committed(table, other):
    await table.add("a")
    slow, rescuer = await table.worker(), await table.worker()
    await slow.claim()
    await table.set_health([slow], silent_for=HOUR)
    await table.set_health([rescuer], healthy_for=HOUR)
    async with trio.open_nursery() as nursery:
        with other.transaction():
            other.execute("SELECT FROM tenure_job_counts FOR UPDATE")
            await Gate(other, nursery).start(lambda: slow.session.beat({"q": 1}, had_error=False))
            assert await rescuer.beat() == (True, 0)


async def test_an_insert_counts_the_jobs_of_one_that_has_not_committed(table, other):
    await table.jobs.declare([QueueDeclaration("q", 1, None, True)])
    async with gate(other, "INSERT") as calls:
        for name in "ab":
            await calls.start(table.jobs.insert, [new(name, capacity=1)])
    assert calls.results == [[], ["b"]]


async def test_a_batch_that_fails_after_storing_some_jobs_has_an_unknown_outcome(table, other):
    await table.add("first", capacity=LARGE)
    batch = [new("a", capacity=LARGE), new("b", "new queue", capacity=LARGE)]
    other.execute(
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE read_only_sql_transaction; END';"
        "CREATE TRIGGER refuse BEFORE INSERT ON tenure_job_queues EXECUTE FUNCTION refuse()"
    )
    with pytest.raises(StoreUnavailable):
        await table.jobs.insert(batch[1:])
    with pytest.raises(OutcomeUnknown):
        await table.jobs.insert(batch)
    assert await table.listed(State.READY) == ["first", "a"]


async def test_a_queue_can_be_deleted_although_it_is_never_empty(table, monkeypatch):
    write, names = table.jobs.write, iter(range(50))

    async def write_and_enqueue(operation, *args, **options):
        if operation == "delete":
            await table.add(str(next(names)))
        return await write(operation, *args, **options)

    await table.add("a")
    monkeypatch.setattr(table.jobs, "write", write_and_enqueue)
    assert await table.jobs.delete("q")
    assert await table.jobs.queues() == await table.sql("SELECT id FROM tenure_jobs") == []


# -- restarts and restores


async def test_inserts_and_claims_are_durable_whatever_the_default(table, other):
    other.execute(
        "CREATE TABLE modes (mode text); CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS "
        "$$BEGIN INSERT INTO modes VALUES (current_setting('synchronous_commit')); RETURN NULL; END$$;"
        "CREATE TRIGGER note AFTER INSERT OR UPDATE ON tenure_jobs FOR EACH ROW EXECUTE FUNCTION note()"
    )
    async with open_table(table.url.replace("options=", "options=-csynchronous_commit=off%20")) as careless:
        for names in "a", "b", "cd":
            await careless.add(*names, capacity=LARGE)
        await (await careless.worker()).claim()
    assert await table.sql("SELECT mode FROM modes") == [("on",)] * 8


@pytest.mark.parametrize("change", ["server_started = server_started - interval '1 hour'", "table_id = 1"])
@pytest.mark.parametrize("first", ["beat", "join"])
async def test_after_a_restart_or_a_restore_a_worker_joins_again_and_waits_before_it_rescues(table, change, first):
    await table.add("a", "b")
    silent, worker = await table.worker(), await table.worker()
    await silent.claim(1)
    await table.set_health([silent], silent_for=HOUR)
    await table.set_health([worker], healthy_for=HOUR)
    await table.sql(f"UPDATE tenure_job_workers SET {change}")
    assert await worker.claim() is None
    if first == "beat":
        assert await worker.beat() == (False, 0)
    await worker.join()
    assert await worker.beat() == (True, 0)
    assert ids(await worker.claim()) == ["b"]


# -- open snapshots


@pytest.fixture
async def worker(table, other, mock_clock):
    """A worker that uses floors, because a snapshot keeps many dead index entries. Its clock stands still."""
    worker = await table.worker()
    other.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
    await table.add(*(f"old {number}" for number in range(_floors.MIN_DEAD_ENTRIES + 100)), capacity=LARGE)
    await worker.settle(await worker.claim(LARGE), "succeeded")
    await worker.session.survey()
    return worker


async def add_late(table, name, seconds, **fields):
    """Store a job as if its commit had taken that long."""
    await table.add(name, **fields)
    await table.sql(f"UPDATE tenure_jobs SET at = at - {seconds} WHERE id = '{name}'")


@pytest.mark.parametrize("delay", [0, 1])
async def test_a_late_commit_is_found_by_a_quick_survey_and_a_later_one_by_a_full_survey(
    table, worker, mock_clock, monkeypatch, delay
):
    monkeypatch.setattr(_floors, "LOOK_BACK", HOUR)
    await worker.session.survey()
    await add_late(table, "late", 60, delay=delay)
    await add_late(table, "later", 2 * HOUR, delay=delay)
    assert await worker.claim() == []
    assert (await worker.session.survey()).ready == ["q"]
    assert ids(await worker.claim()) == ["late"]
    mock_clock.jump(_floors.MAX_AGE)
    assert (await worker.session.survey()).ready == ["q"]
    assert ids(await worker.claim()) == ["later"]


@pytest.mark.parametrize("priorities", [2, 30])
async def test_claims_keep_their_order_above_the_floors(table, worker, monkeypatch, priorities):
    monkeypatch.setattr(_floors, "MARGIN", 0.0)
    choose, running = random.Random(priorities), []
    for step in range(50):
        count = choose.randrange(6)
        batch = [new(f"{step} {n}", priority=choose.randint(-priorities, priorities)) for n in range(count)]
        await table.jobs.insert(batch)
        if running and step % 3 == 0:
            await worker.settle([running.pop()], "waiting", failure=Failure() if step % 15 else None)
        if step % 4 == 0:
            assert bool((await worker.session.survey()).ready) == bool(await table.listed(State.READY))
        expected = (await table.listed(State.READY))[: (count := choose.randint(1, 4))]
        running += (claimed := await worker.claim(count))
        assert ids(claimed) == expected


async def test_no_floor_passes_the_jobs_of_a_paused_queue(table, worker, monkeypatch):
    monkeypatch.setattr(_floors, "MARGIN", 0.0)
    await table.add("a")
    for is_paused, expected in (True, []), (False, ["a"]):
        await table.jobs.control.set_paused("q", LARGE, is_paused=is_paused)
        assert ids(await worker.claim()) == expected


async def test_no_floor_passes_the_jobs_that_do_not_fit_into_a_reply(table, worker, monkeypatch):
    limit = str(_worker_routines.MAX_CLAIM_BYTES)
    [(definition,)] = await table.sql(
        "SELECT pg_get_functiondef(oid) FROM pg_proc "
        f"WHERE pronamespace = current_schema()::regnamespace AND prosrc LIKE '%budget := {limit}%'"
    )
    await table.sql(definition.replace(limit, "1000"))
    monkeypatch.setattr(_worker_routines, "MAX_CLAIM_BYTES", 1000)
    monkeypatch.setattr(_floors, "MARGIN", 0.0)
    await table.add("a", "b", arguments=bytes(1000))
    assert [ids(await worker.claim()) for _ in range(2)] == [["a"], ["b"]]


async def test_a_join_discards_the_floors_although_a_survey_is_under_way(table, worker, monkeypatch):
    async def join_before_the_reply(operation, *args, write=table.jobs.write, **options):
        reply = await write(operation, *args, **options)
        if operation == "survey":
            await add_late(table, "rolled back", HOUR)  # like a job whose claim had an unknown outcome
            await worker.join()
        return reply

    monkeypatch.setattr(table.jobs, "write", join_before_the_reply)
    await worker.session.survey()
    assert ids(await worker.claim()) == ["rolled back"]


async def test_a_job_that_another_worker_promotes_long_after_its_time_is_found(table, worker, mock_clock, monkeypatch):
    monkeypatch.setattr(_floors, "LOOK_BACK", 0.0)
    monkeypatch.setattr(_floors, "MARGIN", 0.0)
    await table.add(*map(str, range(1001)), delay=0.001)
    await trio.to_thread.run_sync(time.sleep, 0.005)
    await worker.session.survey()  # It promotes 1,000.
    assert len(await worker.claim(LARGE)) == 1000
    await (await table.worker()).session.survey()
    assert (await worker.session.survey()).ready == ["q"]
    assert ids(await worker.claim()) == ["1000"]


@pytest.mark.parametrize("how", ["returned", "left", "joined", "rescued", "released"])
async def test_a_job_that_another_process_returns_to_an_old_place_is_found_at_once(table, worker, how):
    jobs = await table.other_client()
    first, second, hints = await table.worker(jobs=jobs), await table.worker(jobs=jobs), []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.session.listen, hints.append)
        await until(lambda: hints)
        await add_late(table, "a", HOUR)
        claimed = await (jobs.hold_stored("q", 1, "source", 1) if how == "released" else first.claim())
        assert ids(claimed) == ["a"]
        await worker.session.survey()
        hints.clear()
        if how == "returned":
            await first.settle(claimed, "waiting")
        elif how == "left":
            await first.session.leave({})
        elif how == "joined":
            await first.join()
        elif how == "rescued":
            await table.rescue(second, first)
        else:
            await jobs.release_held(ids(claimed))
        await until(lambda: None in hints)
        assert ids(await worker.claim()) == ["a"]
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("call", ["survey", "join"])
async def test_a_scan_that_takes_longer_than_the_timeout_gets_more_time(table, other, mock_clock, call):
    worker = await table.worker()
    async with trio.open_nursery() as nursery:
        calls = Gate(other, nursery)
        with other.transaction():
            other.execute("LOCK tenure_jobs")
            for _ in range(2):
                await until(lambda: ... not in calls.results)
                await calls.start(worker.join if call == "join" else worker.session.survey)
                await trio.testing.wait_all_tasks_blocked()
                mock_clock.jump(61)
                await trio.to_thread.run_sync(time.sleep, 0.05)
    assert [isinstance(result, OutcomeUnknown) for result in calls.results] == [True, False]


# -- hints


async def test_a_producer_opens_a_window_with_its_second_job_and_a_worker_looks_again_at_its_end(
    table, other, mock_clock
):
    producer, blog = await table.other_client(), await table.other_client("blog")
    worker, hints = await table.worker(("payroll", "last")), []
    await producer.declare([QueueDeclaration(queue, LARGE, None, False) for queue in ("payroll", "last")])
    other.execute("LISTEN tenure_jobs")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.session.listen, hints.append)
        await until(lambda: hints)
        await blog.insert([new("a", "payroll", LARGE)])
        for number, queue in enumerate(["payroll", "payroll", "unserved", "payroll", "last"]):
            await producer.insert([new(str(number), queue, LARGE)])
        await until(lambda: "last" in hints)
        assert hints == [None, "payroll", "payroll", "last"]
        mock_clock.jump(WINDOW)
        await until(lambda: hints[4:])
        await producer.insert([new("after a quiet window", "payroll", LARGE)])
        await until(lambda: hints[5:])
        mock_clock.jump(WINDOW)
        await trio.testing.wait_all_tasks_blocked()
        assert hints[4:] == ["payroll", "payroll"]
        nursery.cancel_scope.cancel()
    payloads = [each.payload for each in other.notifies(timeout=TIMEOUT, stop_after=6)]
    words = [payload.partition("@")[0] for payload in payloads]  # as release 0.3.0 reads them
    assert [words.index(word) for word in words] == [0, 1, 1, 3, 4, 1]
    assert "payroll" not in " ".join(payloads)


# -- cleanup


async def finish(table, count):
    worker = await table.worker()
    await table.add(*(secrets.token_hex(8) for _ in range(count)))
    await worker.settle(await worker.claim(), "succeeded")


async def test_cleanup_works_in_steps_and_passes_locked_rows(table, other, monkeypatch):
    monkeypatch.setattr(_cleanup, "STEP", 2)
    await finish(table, 6)
    await table.age(2 * HOUR)
    with other.transaction():
        locked = other.execute("SELECT id FROM tenure_jobs LIMIT 1 FOR UPDATE").fetchall()
        assert [(await table.jobs.clean_up()).has_more for _ in range(3)] == [True, True, False]
    assert await table.sql("SELECT id FROM tenure_jobs") == locked


async def test_cleanup_goes_on_deleting_the_surplus_between_counts(table, monkeypatch):
    monkeypatch.setattr(_cleanup, "STEP", 3)
    monkeypatch.setattr(_cleanup, "_PAUSE_PER_ENTRY", HOUR)
    monkeypatch.setattr(_values, "MAX_FINISHED", 4)
    await finish(table, 1)
    await table.age(HOUR / 2)
    await finish(table, 6)
    for min_keep, left in (HOUR / 4, 6), (0.0, 4):
        monkeypatch.setattr(_values, "MIN_KEEP_FINISHED", min_keep)
        await table.jobs.clean_up()
        assert await table.sql("SELECT count(*) FROM tenure_jobs") == [(left,)]


async def test_cleanup_works_with_the_largest_max_failed(table):
    await finish(table, 1)
    await table.add_failed("failed")
    await table.jobs.configure("q", max_failed=2**63 - 1)
    await table.age(2 * HOUR)
    await table.jobs.clean_up()
    assert await table.sql("SELECT id FROM tenure_jobs") == [("failed",)]


async def test_cleanup_vacuums_once_after_many_changes(table, other, monkeypatch):
    def statistic(name):
        return other.execute(f"SELECT pg_stat_get_{name}('tenure_jobs'::regclass)").fetchone()[0]

    monkeypatch.setattr(_cleanup, "MIN_CHANGES", 50)
    await table.jobs.clean_up()
    async with open_table(f"{table.url}&application_name=other") as busy:  # A session reports its counts as it ends.
        await finish(busy, 30)
    await until(lambda: statistic("tuples_updated") == 60)
    assert statistic("vacuum_count") == 0
    for _ in range(2):
        await table.jobs.clean_up()
        await until(lambda: statistic("vacuum_count"))
    assert statistic("vacuum_count") == 1


# -- setup


async def test_a_worker_warns_once_if_all_workers_could_exceed_max_connections(table, caplog):
    async def join(jobs, id):
        async with jobs.worker(WorkerDeclaration(id, "host:1", ("q",), 50)) as session:
            for epoch in 1, 2:
                await session.join(epoch, {})
        return [record.getMessage() for record in caplog.records if record.name == "tenure.app"]

    assert await join(table.jobs, 1) == []
    await table.sql(f"UPDATE tenure_job_workers SET beat_at = beat_at - {HOUR}")
    assert await join(table.jobs, 2) == []
    [warning] = await join(await table.other_client("blog"), 3)
    assert "could need 110 connections, but max_connections is 100" in warning


async def insert_blocking(url):
    def insert():
        sender = BlockingPostgres(url, "shop")
        sender.close()
        assert sender.insert(new("a"), time.monotonic() + TIMEOUT)

    await trio.to_thread.run_sync(insert)


async def insert_async(url):
    async with open_store(url) as store:
        assert not await (await open_job_store(store, "shop")).insert([new("a")])


@pytest.mark.parametrize("insert", [insert_async, insert_blocking])
async def test_a_release_adds_its_routines_beside_those_of_another(postgres_url, insert):
    def routines():
        query = "SELECT proname, proowner::regrole::text, prosrc FROM pg_proc WHERE proname LIKE 'tenure_job_%'"
        return sorted(sql(postgres_url, query))

    owner, user = (f"role_{secrets.token_hex(4)}" for _ in range(2))
    sql(postgres_url, f"CREATE ROLE {owner} LOGIN PASSWORD 'test'; CREATE ROLE {user} LOGIN PASSWORD 'test'")
    sql(postgres_url, f"REVOKE CREATE ON SCHEMA public FROM PUBLIC; GRANT CREATE ON SCHEMA public TO {owner}")
    await insert(f"{postgres_url}&user={owner}&password=test")
    sql(postgres_url, f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {user}")
    before, restricted = routines(), f"{postgres_url}&user={user}&password=test"
    [(name, *rest)] = [row for row in before if row[0].startswith("tenure_job_insert_")]
    sql(postgres_url, f"ALTER PROCEDURE {name} RENAME TO tenure_job_insert_earlier")
    with pytest.raises(PermissionRefused, match="run `tenure migrate URL`"):
        await insert(restricted)
    await insert(postgres_url)
    await insert(restricted)
    assert routines() == sorted([*before, ("tenure_job_insert_earlier", *rest)])


async def test_the_job_tables_of_a_later_schema_in_the_search_path_are_not_used(postgres_url):
    sql(postgres_url, "CREATE SCHEMA own")
    async with open_store(f"{postgres_url}&options=-csearch_path=own"):
        await insert_async(postgres_url)
    async with open_store(f"{postgres_url}&options=-csearch_path=own,public") as store:
        assert await open_job_store(store, "shop", create=False) is None


async def test_a_migration_that_drops_the_routines_stops_an_open_store(table):
    worker = await table.worker()
    await table.sql("DROP DOMAIN tenure_job_lock_timeout CASCADE")
    with pytest.raises(StoreUnavailable):  # as during a restore
        await worker.claim()
    await table.sql("UPDATE tenure_job_meta SET format = 99")
    with pytest.raises(NewerFormat):
        await worker.claim()


async def test_an_attempt_can_have_the_fields_of_a_later_release(table):
    await table.add("a")
    await table.sql("""UPDATE tenure_jobs SET attempts = ARRAY['{"error": "e", "later": 1}'::json]""")
    assert [attempt.error for attempt in (await table.jobs.get("q", "a")).attempts] == ["e"]
