"""What is particular to the job table in a SQLite file: fsyncs, locks, signals, clocks and query plans."""

import os
import sqlite3
import sys
import time
from contextlib import closing

import pytest
import trio
import trio.testing

from actors._jobs.table._control import START, Position
from actors._jobs.table._sqlite import _file
from actors._jobs.table._values import SIZE_SAMPLE, Failure, QueueDeclaration, State
from leases import NO_LEASE, NewerFormat
from leases._sql.sqlite._commit_signal import open_inotify
from leases.sqlite._requests import RequestQueue, SqliteRequest
from tests.leases.sqlite._helpers import write_lock

from ._table import HOUR, new, stored
from .test_claims import expect_hint

needs_inotify = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")


@pytest.fixture
def path(tmp_path):
    return tmp_path / "state.db"


@pytest.fixture
def table_url(path):
    return f"sqlite:{path}?timeout=60"


@pytest.mark.parametrize("batch", [2, 60])
@pytest.mark.system
async def test_succeeded_jobs_free_the_space_of_their_arguments(table, batch):
    async def size():
        query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
        return await table.store.run_sql_("test", lambda db: db.execute(query).fetchone()[0])

    worker, before = await table.worker(), await size()
    for first in range(0, 900, batch):
        await table.jobs.insert([new(str(first + n))._replace(arguments=bytes(1000)) for n in range(batch)])
        await worker.settle(await worker.claim(), "succeeded")
    assert await size() - before < 900 * 600


async def selects_of(table, call):
    """Return the number of queries that `call` makes."""
    statements = []
    await table.store.run_sql_("test", lambda db: db.set_trace_callback(statements.append))
    await call
    await table.store.run_sql_("test", lambda db: db.set_trace_callback(None))
    return sum(each.lstrip().startswith("SELECT") for each in statements)


async def test_a_batch_needs_no_json_functions(table):
    await table.store.run_sql_("test", lambda db: db.execute("CREATE TEMP TABLE json_each (hidden)").close())
    assert (await table.jobs.insert_all([new("a"), new("b")])).ids == ["a", "b"]


async def test_a_batch_and_a_page_of_jobs_need_no_query_for_each_job(table):
    assert 0 < await selects_of(table, table.jobs.insert_all([new(str(number)) for number in range(200)])) < 30
    assert 0 < await selects_of(table, table.jobs.control.newest("q", None, 200, START)) < 30


async def test_a_statement_is_not_compiled_again_for_another_limit(table):
    await table.add(*"abcdefghij")
    await table.add("k", "l", priority=-1)
    await table.add("m", "n", priority=-2)
    worker, actions = await table.worker(), []

    def note_compilation(action, *_):  # SQLite calls an authorizer only while it compiles.
        actions.append(action)
        return sqlite3.SQLITE_OK

    await table.store.run_sql_("test", lambda db: db.set_authorizer(note_compilation))
    queries = []
    for limit in (1, 2, 3, 1):
        actions.clear()
        assert len(await table.jobs.control.summaries("q", None, limit, START)) == limit
        assert len(await worker.claim(limit)) == limit
        queries.append(actions.count(sqlite3.SQLITE_SELECT))
    assert queries[0] > 0 == queries[-1]


async def test_only_the_writes_of_workers_skip_the_fsync(table):
    modes = []

    def install(db):
        db.create_function("note", 1, modes.append)
        for name, event in (("a", "INSERT ON tenure_jobs"), ("b", "UPDATE ON tenure_jobs"), ("c", "INSERT ON changes")):
            db.execute(f"CREATE TEMP TRIGGER {name} AFTER {event} BEGIN SELECT note(0); END")

    async def mode_of(call):
        await call
        assert modes
        modes.clear()
        return await table.store.run_sql_("test", lambda db: db.execute("PRAGMA synchronous").fetchone()[0])

    await table.add(*"tuvwxyz")
    await table.add_failed("failed")
    worker = await table.worker()
    await table.store.run_sql_("test", install, write=True)
    for call in (
        lambda: table.add("b"),
        lambda: table.add("c", "d"),
        lambda: table.jobs.insert_all([new("e"), new("f")]),
        lambda: table.store.put("key", b"", lease=NO_LEASE),
        lambda: table.jobs.hold([stored("held", 1.0)], 100, "source", 1),
        lambda: table.jobs.release_held(["held"]),
        lambda: table.jobs.retry("q"),
    ):
        assert await mode_of(worker.claim(1)) == 1  # NORMAL
        assert await mode_of(call()) == 2  # FULL


async def test_a_durable_write_never_joins_a_transaction_without_an_fsync():
    queue = RequestQueue()
    requests = [SqliteRequest("write", "test", id, is_durable=is_durable) for is_durable in (False, True, False)]
    for request in requests:
        queue.submit(request)
    assert queue.take("write", is_durable=False) == requests[:1]
    assert queue.has_durable_write()
    assert queue.take("write") == requests[1:]


async def test_idle_calls_do_not_need_the_write_lock(table, path):
    queues = [QueueDeclaration("q", 100, None, True)]
    await table.jobs.declare(queues)
    await table.add("a")
    await table.add("later", delay=HOUR)
    worker = await table.worker()
    with write_lock(path):
        await table.jobs.declare(queues)
        assert (await worker.session.survey()).ready == ["q"]
        assert (await (await table.other_client()).queues())[0].waiting == 1


async def test_a_migration_by_a_newer_release_stops_an_open_store(table):
    await table.add("a")
    worker = await table.worker()
    await table.sql("UPDATE tenure_job_meta SET format = format + 1")
    for call in lambda: table.add("b"), worker.claim, worker.session.survey:
        with pytest.raises(NewerFormat):
            await call()
    assert await table.sql("SELECT id, state FROM tenure_jobs") == [("a", State.READY)]


@needs_inotify
async def test_only_new_work_signals_workers_and_no_job_wakes_a_watch(table, path):
    workers, watches = _file.open_receiver(path), open_inotify(bytes(path) + b"-shm", 1)
    try:
        await table.add("a", "b")
        worker = await table.worker()
        assert [_file.take_signals(each) for each in (workers, watches)] == [True, False]
        await worker.session.survey()
        await worker.settle(await worker.claim(), "succeeded")
        await worker.beat()
        await table.jobs.clean_up()
        await table.store.put("key", b"", lease=NO_LEASE)
        assert [_file.take_signals(each) for each in (workers, watches)] == [False, True]
    finally:
        os.close(workers)
        os.close(watches)


@needs_inotify
async def test_an_own_insert_names_its_queue_and_does_not_swallow_an_earlier_signal(table, path):
    worker, hints = await table.worker(), []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.session.listen, hints.append)
        await trio.testing.wait_all_tasks_blocked()
        await table.add("a")
        await trio.testing.wait_all_tasks_blocked()
        assert hints == [None, "q"]
        _file.send_signal(path)
        table.jobs._executor.send(["r"])
        assert hints[2:] == ["r", None]
        nursery.cancel_scope.cancel()


async def test_workers_get_hints_without_inotify(table, monkeypatch):
    def refuse(path):
        raise OSError("too many open files")

    monkeypatch.setattr(_file, "open_receiver", refuse)
    listener = await table.worker(jobs=await table.other_client())
    async with expect_hint(listener):
        await table.add("a")


@pytest.mark.parametrize("jump", [-HOUR, HOUR])
async def test_setting_the_time_takes_no_worker_for_dead(table, monkeypatch, jump):
    await table.add("a")
    worker, other = await table.worker(), await table.worker()
    await worker.claim()
    await table.set_health([worker, other], healthy_for=HOUR)
    monkeypatch.setattr(time, "time", lambda real=time.time: real() + jump)
    assert (await other.beat()).rescued == 0
    assert await table.listed(State.RUNNING) == ["a"]


@pytest.mark.parametrize("change", ["boot_id = 'earlier'", "beat = beat + 1e9"])
async def test_a_worker_from_before_a_reboot_is_dead_even_without_presence_locks(table, change):
    await table.add("a")
    earlier, rescuer = await table.worker(), await table.worker()
    await earlier.claim()
    await table.sql(f"UPDATE tenure_job_workers SET presence = '', {change} WHERE id = {earlier.id}")
    assert [each.id for each in (await table.record()).workers] == [rescuer.id]
    assert await table.rescue(rescuer) == 1


@pytest.mark.parametrize("state", [None, "succeeded"])
@pytest.mark.parametrize("own", [[], [1], [2500], [4999], [4999, 4998]], ids=str)
async def test_a_listing_reads_no_more_succeeded_jobs_of_other_queues_than_one_query(table, path, state, own):
    await table.jobs.declare([QueueDeclaration(name, 10**6, None, True) for name in ("q", "other")])
    queues, steps = await table.jobs.queue_ids(), []
    jobs = [(str(at), queues["q" if at in own else "other"], at) for at in range(1, 5000)]
    with closing(sqlite3.connect(path)) as db, db:
        db.executemany(
            "INSERT INTO tenure_jobs (app, id, queue, state, rank, at, enqueued_at, scheduled_at, arguments) "
            f"VALUES ('shop', ?, ?, {State.SUCCEEDED.value}, 0, ?, 1, 1, x'')",
            jobs,
        )
    await table.store.run_sql_("test", lambda db: db.set_progress_handler(lambda: steps.append(None), 10))
    await table.jobs.control.newest("q", state, 2, START)
    in_one_query = len(steps)
    assert [job.at for job in await table.jobs.control.summaries("q", state, 2, START)] == own
    assert 0 < len(steps) - in_one_query < in_one_query + 100


async def test_no_call_reads_the_jobs_that_it_does_not_need(table, path):
    """Count SQLite's instructions, which do not depend on the machine's load."""
    worker, steps = await table.worker(), [0]
    await table.jobs.declare([QueueDeclaration(name, 10**6, None, True) for name in ("q", "other", "locked")])

    def count():
        steps[0] += 1

    async def costs(round):
        async def cost(call):
            steps[0] = 0
            result = await call
            found.append(steps[0])
            return result

        found = []
        await table.store.run_sql_("test", lambda db: db.set_progress_handler(count, 10))
        await cost(table.add(f"a{round}"))
        await cost(table.add(f"b{round}", f"c{round}", f"d{round}"))
        await cost(worker.session.survey())
        claimed = await cost(worker.claim(4))
        await cost(worker.join(claimed))
        await cost(worker.settle(claimed[:1], "succeeded"))
        await cost(worker.settle(claimed[1:2], "waiting", delay=1e-9, failure=Failure()))
        await cost(worker.session.survey())
        await cost(worker.settle(claimed[2:3], "failed"))
        await cost(worker.beat())
        await cost(table.rescue(await table.worker(), worker))
        await cost(worker.session.leave({}))
        await cost(table.jobs.queues())
        await cost(table.jobs.get("q", "missing"))
        await cost(table.jobs.queue_of_failed("missing"))
        await cost(table.jobs.page("q", State.FAILED, 1, stored("x", 1e9)))
        await cost(table.jobs.page("other", State.READY, 1, stored("x", 1e9)))
        await cost(table.jobs.held())
        await cost(table.jobs.drop_held("source", 1))
        await cost(table.jobs.control.retry("q", claimed[2].id))
        await cost(table.jobs.clean_up())
        await worker.join()
        await worker.settle(await worker.claim(), "succeeded")
        await cost(table.add(f"e{round}", lock_key="busy"))
        await cost(table.add(f"f{round}", f"g{round}", lock_key="delayed"))
        await cost(table.jobs.insert_all([new(f"h{round}", unique_key="u"), new(f"i{round}", unique_key="u")]))
        await cost(worker.settle(await worker.claim(), "succeeded"))
        await cost(worker.settle(await worker.claim(), "failed"))
        await cost(worker.settle(await worker.claim(queue="locked"), "succeeded"))
        for queue in "q", "other", "locked":
            for state in "waiting", "scheduled", "running", "failed", "cancelled":
                await cost(table.jobs.control.summaries(queue, state, 2, START))
                await cost(table.jobs.control.summaries(queue, state, 2, Position(1000, 1000, "")))
        await cost(table.jobs.control.summaries("q", None, 2, START))
        await cost(table.jobs.control.newest(None, None, 2, START))
        await cost(table.jobs.control.newest("missing", None, 2, START))
        return found

    def add_ballast(numbers):
        with closing(sqlite3.connect(path)) as db, db:
            for kind, (queue, state, at, key) in enumerate(ballast):
                db.executemany(
                    "INSERT INTO tenure_jobs "
                    "(app, id, queue, state, rank, at, lock_key, enqueued_at, scheduled_at, arguments) "
                    "VALUES ('shop', ?, ?, ?, 0, ?, ?, 1, 1, x'')",
                    [(f"{kind}-{number}", queues[queue], state, at + number, key) for number in numbers],
                )

    await table.add("holder", queue="locked", lock_key="busy")
    queues = await table.jobs.queue_ids()
    ballast = [
        ("other", State.READY, 1, None),
        ("q", State.SCHEDULED, 4e9, "delayed"),
        ("q", State.FAILED, 1, "busy"),
        ("q", State.SUCCEEDED, time.time() + HOUR, "busy"),
        ("locked", State.BLOCKED, 1, "busy"),
    ]
    few = await costs(1)
    add_ballast(range(2 * SIZE_SAMPLE))
    many = await costs(2)
    add_ballast(range(2 * SIZE_SAMPLE, 4 * SIZE_SAMPLE))
    more = await costs(3)
    few[12], many[12] = many[12], more[12]  # `queues` alone reads a sample, for the size, so it levels off later.
    assert [place for place, (a, b) in enumerate(zip(few, many, strict=True)) if b > a + 100] == [], (few, many)
