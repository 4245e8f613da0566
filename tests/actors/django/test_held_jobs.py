"""A job that cannot join an `atomic` block is stored at once, and waits for the block's end."""

from textwrap import dedent, indent

import pytest

from .conftest import database_settings

PRELUDE = """
import asyncio, contextvars, os, threading, time, trio
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from asgiref.sync import async_to_sync
from django.core.signals import request_finished
from django.db import connections, transaction
from actors.app import App
from shop import jobs, tasks

app, runs = App("held"), []
atomic = transaction.atomic

@app.job(keep_result=60)
def note(label: str = "") -> str:
    runs.append(label)
    return label

@app.job(capacity=2)
def small() -> None: ...

def elsewhere(function, *args):
    found = []
    thread = threading.Thread(target=lambda: found.append(function(*args)))
    thread.start()
    thread.join()
    return found[0]

def is_held(id, job=note):
    return elsewhere(job.get_sync, id).state == "scheduled"
"""

WITHOUT_A_WORKER = """
# Only the outermost commit releases it, whatever the callbacks before it do.
with suppress(ZeroDivisionError), atomic():
    transaction.on_commit(lambda: note.enqueue_sync("callback"))
    transaction.on_commit(lambda: 1 / 0)
    with atomic():
        first = note.enqueue_sync("first")
    task = tasks.echo.enqueue()
    batch = app.enqueue_many_sync([note.prepare("second"), note.prepare("third")])
    assert all(map(is_held, [first, *batch]))
    assert elsewhere(jobs.app._route.find_blocking, "get", task.id).state == "scheduled"
assert [each.arguments["label"] for each in note.list_sync("waiting")] == ["callback", "third", "second", "first"]
assert elsewhere(jobs.app._route.find_blocking, "get", task.id).state == "waiting"

# A commit whose hook was dropped releases it.
with suppress(ZeroDivisionError), atomic():
    transaction.on_commit(lambda: 1 / 0)
    id = note.enqueue_sync()
assert not is_held(id)

# Looking at another job, or cancelling one, releases nothing.
with atomic():
    id, cancelled = note.enqueue_sync(), note.enqueue_sync()
    assert note.get_sync(first) and note.cancel_sync(cancelled) and is_held(id)
assert (is_held(id), note.get_sync(cancelled).state) == (False, "cancelled")

# A caller that may be waiting does.
for look in note.get_sync, async_to_sync(note.get), lambda id: trio.run(note.get, id), lambda id: note.list_sync()[0]:
    with atomic():
        id = note.enqueue_sync()
        assert look(id).state == "waiting"

# Its own delay or time stays, also for ties.
at = datetime.now(UTC) + timedelta(seconds=15)
with atomic():
    delayed, far = note.options(delay=15).enqueue_sync(), note.options(delay=600).enqueue_sync()
    ties = [note.options(at=at).enqueue_sync() for _ in range(2)]
    past = note.options(at=at - timedelta(days=1)).enqueue_sync()
with atomic():
    ties.append(note.options(at=at).enqueue_sync())
ties.append(note.options(at=at).enqueue_sync())
due = lambda id: app._route.find_blocking("get", id).job
assert round(due(delayed).at - due(delayed).enqueued_at, 3) == 15 and is_held(far) and not is_held(past)
times = [due(each).at - at.timestamp() for each in ties]
assert 0 <= times[0] < times[1] < times[2] < times[3] < 0.001, times

# Merged calls share one copy, and leave no second job.
waiting, count = note.options(unique="u").enqueue_sync("first"), len(note.list_sync())
for ending in "commit", "rollback", "failing hook":
    with suppress(ZeroDivisionError), atomic():
        transaction.on_commit(lambda: 1 / (ending == "commit"))
        assert {note.options(unique="u").enqueue_sync("again") for _ in range(30)} == {waiting}
        assert len(elsewhere(note.list_sync)) == count + 1
        transaction.set_rollback(ending == "rollback")
    assert len(note.list_sync()) == count

# If nothing reports the end of the block, the end of the request does.
with atomic():
    id = note.enqueue_sync()
    del connections["default"].set_autocommit
    transaction.set_rollback(True)
assert is_held(id)
contextvars.Context().run(request_finished.send, None)  # as under ASGI
assert note.get_sync(id) is None

# A commit is reported although the store is not there.
with atomic():
    id = note.enqueue_sync()
    os.environ["TENURE_STORE"], url = "embedded:", os.environ["TENURE_STORE"]
os.environ["TENURE_STORE"] = url
assert is_held(id)
"""

ROLLBACKS = """
from django.db import IntegrityError, OperationalError, connection

def states(*ids):
    return [found and found.state for found in map(note.get_sync, ids)]

# A commit whose outcome is unknown keeps the job.
def commit_and_fail(commit=connection._commit):
    commit()
    raise OperationalError("the connection was lost")

connection._commit = commit_and_fail
with suppress(OperationalError), atomic():
    id = note.enqueue_sync()
del connection._commit
assert states(id) == ["waiting"]

# A rollback deletes every kind of job, except one that other transactions may share.
with atomic():
    ids = [note.options(**options).enqueue_sync() for options in ({}, {"delay": 5}, {"delay": 600}, {"lock": "k"})]
    ids += app.enqueue_many_sync([note.prepare(), note.prepare()])
    shared = note.options(unique="u").enqueue_sync()
    transaction.set_rollback(True)
assert states(*ids, shared) == [None] * 6 + ["waiting"]
assert states(note.options(lock="k").enqueue_sync()) == ["waiting"]
with atomic():
    id = note.options(delay=600).enqueue_sync()
    transaction.set_rollback(True)
assert states(id) == [None]

# A savepoint deletes only its own.
with atomic():
    before = note.enqueue_sync()
    with suppress(ZeroDivisionError), atomic():
        inner = note.enqueue_sync()
        1 / 0
    after = note.options(delay=600).enqueue_sync()
assert states(before, inner, after) == ["waiting", None, "scheduled"]

# So does one without a block, whose `on_commit` hooks Django keeps.
with atomic():
    before = note.enqueue_sync()
    savepoint = transaction.savepoint()
    inner = note.enqueue_sync()
    transaction.on_commit(lambda: runs.append("hook"))
    transaction.savepoint_rollback(savepoint)
    after = note.enqueue_sync()
assert states(before, inner, after) == ["waiting", None, "waiting"] and runs == ["hook"]

def first_enqueue_of_a_connection():
    with atomic():
        savepoint = transaction.savepoint()
        id = note.enqueue_sync()
        transaction.savepoint_rollback(savepoint)
    connections.close_all()
    return id

assert states(elsewhere(first_enqueue_of_a_connection)) == [None]

# A deferred constraint that fails at the commit is a rollback.
cursor = connection.cursor()
cursor.execute("CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree (id) DEFERRABLE INITIALLY DEFERRED)")
with suppress(IntegrityError), atomic():
    id = note.enqueue_sync()
    cursor.execute("INSERT INTO tree VALUES (1, 2)")
assert states(id) == [None]
"""

RENEWALS = """
from actors._jobs.client import _holds

_holds.RENEWAL_INTERVAL, _holds.RENEW_WITHIN = 0.02, 19.9
row = lambda id: elsewhere(app._route.find_blocking, "get", id).job
renewers = lambda: [each for each in threading.enumerate() if each.name == "tenure held jobs"]

def enqueue_and_wait_for_renewals():
    ids = [note.options(**options).enqueue_sync() for options in ({}, {"lock": "k"}, {"delay": 19}, {"delay": 20.1})]
    first = [*map(row, ids)]
    while any(row(each.id).at < each.at + 0.3 for each in first):
        time.sleep(0.02)
    assert all(map(is_held, ids))
    return first

# A commit gives each job its own time.
with atomic():
    far = row(note.options(delay=600).enqueue_sync())
    first = enqueue_and_wait_for_renewals()
for thread in renewers():
    thread.join()
assert [is_held(each.id) for each in first] == [False, False, True, True]
assert all(abs(row(each.id).at - each.scheduled_at) < 0.01 for each in (*first[2:], far))

# A rollback deletes them.
with atomic():
    first = enqueue_and_wait_for_renewals()
    transaction.set_rollback(True)
assert not any(note.get_sync(each.id) for each in first)

# A thread that has ended cannot commit.
def abandon():
    atomic().__enter__()
    note.enqueue_sync()

elsewhere(abandon)
for thread in renewers():
    thread.join()
"""

WITH_A_WORKER = """
# Jobs keep their order behind a lock key, and a commit wakes the workers.
before = note.options(lock="k").enqueue_sync("a")
note.result_sync(before)
with atomic():
    ids = [note.options(lock="k").enqueue_sync(label) for label in "bcd"]
    time.sleep(0.3)
    assert runs == ["a"]
note.result_sync(note.options(lock="k").enqueue_sync("e"), timeout=10)
assert runs == [*"abcde"]

# A later transaction does not overtake one that is still running its commit hooks.
def revoke():
    with atomic():
        ids.append(note.options(lock="k").enqueue_sync("revoke"))
    connections.close_all()

for unique in None, "u":
    runs.clear()
    note.pause_sync()
    early = note.options(lock="k", unique=unique).enqueue_sync("early")
    with atomic():
        transaction.on_commit(lambda: (elsewhere(revoke), time.sleep(0.5)))
        note.options(lock="k", unique=unique).enqueue_sync("grant")
        note.resume_sync()
        elsewhere(note.result_sync, early)
    note.result_sync(ids[-1], timeout=10)
    assert runs == ["early", "grant", "revoke"], runs

# Overlapping blocks whose job starts too early share one more run.
runs.clear()
note.pause_sync()
early, barrier = note.options(lock="k", unique="u").enqueue_sync("early"), threading.Barrier(5)

def merge():
    with atomic(using="memory"):
        assert note.options(lock="k", unique="u").enqueue_sync("again") == early
        barrier.wait()
        barrier.wait()
    connections.close_all()

threads = [threading.Thread(target=merge) for _ in range(4)]
for thread in threads:
    thread.start()
barrier.wait()
note.resume_sync()
note.result_sync(early)
note.pause_sync()
barrier.wait()
for thread in threads:
    thread.join()
note.resume_sync()
note.result_sync(note.options(lock="k").enqueue_sync("last"), timeout=10)
assert runs == ["early", "again", "last"], runs

# The block can wait for a result, and for room.
with atomic():
    assert note.result_sync(note.enqueue_sync("x"), timeout=10) == "x"
    assert asyncio.run(note.result(note.enqueue_sync("y"), timeout=10)) == "y"
    began = time.monotonic()
    for _ in range(7):
        small.enqueue_sync()
    assert time.monotonic() - began < 19

# Some run of a unique job follows the commit.
runs.clear()
with atomic():
    assert note.options(unique="u").enqueue_sync("once") == (id := note.options(unique="u").enqueue_sync("once"))
note.result_sync(id, timeout=10)
note.pause_sync()
early = note.options(unique="u").enqueue_sync("early")
with atomic():
    assert note.options(unique="u").enqueue_sync("late") == early
    note.resume_sync()
    elsewhere(note.result_sync, early)
note.result_sync(note.list_sync()[0].id, timeout=10)
assert runs == ["once", "early", "late"]
"""


@pytest.fixture
def apart(project, request):
    """A project whose store is not in its database."""
    if project.url:
        project.variables["TENURE_STORE"] = request.getfixturevalue("postgres").create_database()
    return project


def run(project, code, *, with_worker=False, status=0):
    if with_worker:
        opening = "with start_blocking_portal('trio') as portal, portal.wrap_async_context_manager(app.open()):"
        code = f"from anyio.from_thread import start_blocking_portal\n{opening}{indent(code, '    ')}"
    return project.manage("shell", "--no-imports", "-c", f"exec({PRELUDE + code!r}, {{}})", status=status)


def test_a_job_waits_for_the_end_of_its_block(apart):
    run(apart, WITHOUT_A_WORKER)


def test_a_rollback_deletes_the_jobs_of_its_block(apart):
    run(apart, ROLLBACKS)


def test_a_hold_is_renewed_until_its_block_ends(apart):
    run(apart, RENEWALS)


@pytest.mark.system
@pytest.mark.smoke
def test_programs_that_wait_for_their_jobs_keep_working(apart):
    apart.settings["DATABASES"]["memory"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
    run(apart, WITH_A_WORKER, with_worker=True)


@pytest.mark.system
@pytest.mark.smoke
def test_an_operator_cannot_start_a_held_job_before_the_commit(apart):
    code = """
        import io
        from contextlib import redirect_stderr, redirect_stdout
        from django.core.management import execute_from_command_line

        def command(*arguments):
            with redirect_stdout(output := io.StringIO()), redirect_stderr(output), suppress(SystemExit):
                execute_from_command_line(["manage.py", "tenure_jobs", *arguments])
            return output.getvalue()

        retry = lambda target: elsewhere(command, "--retry", target)  # A command closes its thread's connections.
        state = lambda task: elsewhere(jobs.app._route.find_blocking, "get", task.id).state
        after = lambda seconds: tasks.echo.using(run_after=datetime.now(UTC) + timedelta(seconds=seconds)).enqueue()
        ordinary = [after(20), after(3600)]
        with atomic():
            held = [tasks.echo.enqueue(), after(19)]
            assert "Made 2 jobs due now" in (text := retry("scheduled")), text
            assert "is waiting for its transaction" in (text := retry(held[0].id)), text
            assert [*map(state, ordinary + held)] == ["waiting", "waiting", "scheduled", "scheduled"]
        assert state(held[0]) == "waiting"
        assert "Made 1 job due now" in (text := retry("scheduled")), text
    """
    run(apart, dedent(code))


@pytest.mark.system
def test_a_job_waits_for_the_blocks_of_every_alias(project, request):
    other = {"ENGINE": "django.db.backends.sqlite3", "NAME": "other.sqlite3"}
    if project.url:
        other = database_settings(request.getfixturevalue("postgres").create_database())
    project.settings["DATABASES"]["other"] = other
    code = """
        with atomic(using="other"):
            id = note.enqueue_sync()
            assert is_held(id)
        assert not is_held(id)
        for outer, inner in ("other", "default"), ("default", "other"):
            with atomic(using=outer):
                with atomic(using=inner):
                    id = note.enqueue_sync()
                found = elsewhere(note.get_sync, id)
                assert found is None or found.state == "scheduled"
            assert not is_held(id)
    """
    run(project, dedent(code))

    unique = """
        note.pause_sync()
        early = note.options(unique="u").enqueue_sync("early")
        with atomic(using="other"):
            with atomic():
                assert note.options(unique="u").enqueue_sync("late") == early
            note.resume_sync()
            elsewhere(note.result_sync, early)
        note.result_sync(note.list_sync()[0].id, timeout=10)
        assert [each for each in runs if each] == ["early", "late"]
    """
    run(project, dedent(unique), with_worker=True)


@pytest.mark.system
def test_a_job_runs_although_its_process_dies_at_the_commit(apart):
    code = """
        note.options(unique="u").enqueue_sync("early")
        with atomic():
            transaction.on_commit(lambda: os.kill(os.getpid(), 9))
            note.enqueue_sync("kept")
            note.options(unique="u").enqueue_sync("merged")
    """
    run(apart, dedent(code), status=-9)
    check = "\nprint(*sorted(note.result_sync(job.id, timeout=60) for job in note.list_sync()))"
    assert run(apart, check, with_worker=True) == "early kept merged\n"


def test_a_block_can_cancel_its_own_job_in_any_database(project):
    code = """
        for options in {}, {"lock": "k", "unique": "u"}, {"delay": 60}:
            with atomic():
                id = note.options(**options).enqueue_sync()
                assert (note.cancel_sync(id), note.cancel_sync(id), small.cancel_sync(id)) == (True, False, False)
            assert note.get_sync(id).state == "cancelled"
        with atomic():  # A job that others can see needs no query on this connection.
            transaction.set_rollback(True)
            assert not note.cancel_sync(id)
    """
    run(project, dedent(code))
