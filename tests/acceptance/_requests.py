"""Carry out the steps of a `Request` in a process of the `App`, and record them."""

import time
from math import inf

import trio

from tests.acceptance._database import update, write_rows
from tests.acceptance._django_blocks import atomic
from tests.acceptance._events import Completed, Controlled, Invoked, Pending, Returned


async def serve(request, service, runtime, database):
    """`service` is the `AppService`."""
    if request.is_transaction:
        transaction = _Transaction(service, runtime, database)
        # A wait for a thread would look like a stall.
        error = await trio.to_thread.run_sync(transaction.run, request.steps, limiter=trio.CapacityLimiter(inf))
        runtime.record(Completed, request.id, error)
        return
    if request.is_django_block:
        await trio.to_thread.run_sync(_run_block, request.steps, service, runtime, limiter=trio.CapacityLimiter(inf))
        runtime.record(Completed, request.id)
        return
    last = None
    for step in request.steps:
        if step.kind == "enqueue":
            last = step.works[-1].target, await _enqueue(step.works, service, runtime)
        elif step.kind == "sleep":
            await trio.sleep(step.seconds)
        elif step.kind != "cancel":
            await _control(step.kind, service, runtime, step.target)
        elif last[1] is not None:
            await _control(step.kind, service, runtime, *last)
    runtime.record(Completed, request.id)


def _invoke(works, runtime):
    numbers = [next(runtime.numbers) for _ in works]
    for number, work in zip(numbers, works, strict=True):
        runtime.record(Invoked, number, work)
    return numbers


def _describe(error):
    return f"{type(error).__name__}: {error}".partition("\n")[0]


async def _enqueue(works, service, runtime):
    """Return the ID of the last job, or None after an error."""
    numbers = _invoke(works, runtime)
    try:
        outcome, ids, text = "ok", await service.enqueue(works), ""
    except Exception as error:
        outcome, ids, text = "fail" if service.is_rejection(error) else "unknown", [None] * len(works), _describe(error)
    for number, id in zip(numbers, ids, strict=True):
        runtime.record(Returned, number, outcome, id, text)
    return ids[-1]


def _run_block(steps, service, runtime):
    """A held job is stored at once, so its call is recorded like an ordinary one, unless the block rolls back."""
    rolls_back, undone = any(step.kind == "rollback" for step in steps), {}
    with atomic() as take:
        for step in steps:
            if step.kind != "enqueue":
                take(step)
                continue
            numbers = _invoke(step.works, runtime)
            for number, work, id in zip(numbers, step.works, service.enqueue_sync(step.works, None), strict=True):
                if rolls_back:
                    undone[number] = "unknown" if work.unique else "fail"  # A rollback keeps a unique job.
                else:
                    runtime.record(Returned, number, "ok", id, "")
    for number, outcome in undone.items():
        runtime.record(Returned, number, outcome, None, "rolled back")


async def _control(kind, service, runtime, target, *job_id):
    since = time.monotonic()
    try:
        result = {"reply": await getattr(service.jobs[target], kind)(*job_id)}
    except Exception as error:
        result = {"error": _describe(error)}
    runtime.record(Controlled, kind, since, target, *job_id, **result)


class _Transaction:
    def __init__(self, service, runtime, database):
        self._service, self._runtime, self._database = service, runtime, database
        self._calls = [{}]
        """The job ID of each call, by its number: those before the first savepoint, and those after each."""

    def run(self, steps):
        """Block until the transaction has ended, and return the error that aborted it, if any."""
        connection = self._database.acquire()
        try:
            connection.execute("BEGIN")
            for step in steps:
                self._take(step, connection)
            connection.commit()
        except Exception as error:
            connection.close()
            self._end(self._calls, "fail", _describe(error))
            return _describe(error)
        self._end(self._calls, "ok")
        self._database.release(connection)
        return ""

    def _take(self, step, connection):
        match step.kind:
            case "enqueue":
                numbers = _invoke(step.works, self._runtime)
                self._calls[-1] |= dict.fromkeys(numbers)
                ids = self._service.enqueue_sync(step.works, connection)
                for number, id in zip(numbers, ids, strict=True):
                    self._calls[-1][number] = id
                    self._runtime.record(Pending, number, id)
                write_rows(connection, ids, step.works)
            case "sleep":
                time.sleep(step.seconds)
            case "update":
                update(connection, step.row)
            case "savepoint":
                connection.execute("SAVEPOINT step")
                self._calls.append({})
            case "rollback to savepoint":
                connection.execute("ROLLBACK TO SAVEPOINT step; RELEASE SAVEPOINT step")
                self._end([self._calls.pop()], "fail", "rolled back")
            case "rollback":
                connection.rollback()
                self._end(self._calls, "fail", "rolled back")
                self._calls = [{}]

    def _end(self, groups, outcome, error=""):
        for number, id in (each for calls in groups for each in calls.items()):
            self._runtime.record(Returned, number, outcome, id if outcome == "ok" else None, error)
