"""Hold back the jobs of a web framework's transactions that the store cannot join.

Invariants:
- A held job is durable. It is stored at once with a delay of `HOLD_TIME`, so after a crash it starts by itself.
- Nothing deletes it. After a rollback it runs too, as in releases that held nothing.

Design: The jobs of one thread are released together, in order, when none of their transactions is open. A commit
reports that. A rollback does not, so the thread's next enqueue and the end of a request look too. A caller that may be
waiting for a held job releases them early.

Rejected:
- Enqueueing after the commit. A crash would lose the job, and the block could neither use its id nor catch its error.
"""

from __future__ import annotations

import time
from collections import Counter
from contextvars import ContextVar
from functools import partial
from itertools import groupby
from threading import get_ident
from typing import TYPE_CHECKING, Final, NamedTuple, final

import msgspec

from actors._errors import ActorError
from actors.app._framework import Framework
from actors.app._info import stored_id
from leases import LeasesError
from leases._jobs._control import Release, run_blocking
from lifecycle._util._environment import wall_time
from lifecycle._util._logs import get_logger
from lifecycle._util._struct import replace

from ._base import BLOCKING

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from actors.app._framework import Block
    from actors.app._queues import JobRequest
    from leases._jobs._control import JobControl

    from ._base import Caller
    from ._route import Route

HOLD_TIME: Final = 20.0
"""Seconds. It is below `ENQUEUE_TIMEOUT`, so that a queue that is full of held jobs fails no enqueue."""
_STEP: Final = 1000

_log = get_logger("tenure.app")


class _Held(NamedTuple):
    route: Route
    job: Release
    expires: float
    is_committed: bool
    """False if it has joined one of the transactions, so that only their end can release it."""


@final
class _Hold:
    """The held jobs of one thread, by id and in order, and the transactions that they wait for."""

    def __init__(self) -> None:
        self.thread = get_ident()
        self.blocks: set[Block] = set()
        self.jobs: dict[str, _Held] = {}
        self.counts = Counter[str]()
        """The jobs of each queue since the last release."""

    def release_if_ended(self) -> None:
        if self.jobs and not any(each.in_atomic_block for each in self.blocks):
            self.blocks.clear()
            run_blocking(self.release, BLOCKING, [*self.jobs.values()])

    def on_commit(self, id: str) -> None:
        if (held := self.jobs.get(id)) is not None and held.expires < time.monotonic():
            text = "Job %s may have started before its transaction committed, because that took over %g s."
            _log.warning(text, held.job.queue, HOLD_TIME)
        self.release_if_ended()

    async def release_early(self, caller: Caller) -> None:
        await self.release(caller, [each for each in self.jobs.values() if each.is_committed])

    async def release(self, caller: Caller, held: Sequence[_Held]) -> None:
        self.counts.clear()
        for each in held:
            self.jobs.pop(each.job.id, None)
        now = time.monotonic()
        for route, group in groupby(held, lambda each: each.route):
            jobs = [each.job for each in group if each.expires > now]
            try:
                for start in range(0, len(jobs), _STEP):
                    await caller.run(route.client(), "enqueue()", partial(_release, jobs[start : start + _STEP]))
            except (ActorError, LeasesError, RuntimeError) as error:  # The last means that an embedded app has stopped.
                text = "The jobs of a transaction will start up to %g s late, because app %s cannot release them: %s"
                _log.warning(text, HOLD_TIME, route.registry.name, error)


_HOLD: Final = ContextVar[_Hold | None]("tenure_held_jobs", default=None)
"""An event loop that the thread runs inherits it."""


def enqueue_held(
    route: Route,
    requests: Sequence[JobRequest],
    blocks: Sequence[Block],
    enqueue: Callable[[Sequence[JobRequest]], list[str]],
    joined: object,
) -> list[str]:
    """Store jobs so that they wait for the end of `blocks`, and return their ids.

    `enqueue` stores them in the transaction of the block `joined`, unless that is None.
    """
    if (hold := _HOLD.get()) is None or hold.thread != get_ident():
        _HOLD.set(hold := _Hold())
        Framework.current.call_after_requests(release_ended)
    counts = Counter(each.channel for each in requests)
    if any(hold.counts[queue] + count > route.registry.capacity(queue) for queue, count in counts.items()):
        run_blocking(hold.release_early, BLOCKING)  # Otherwise no worker could make room.
    now, expires = wall_time(), time.monotonic() + HOLD_TIME
    stored = [each if each.delay >= HOLD_TIME else _delayed(each, now) for each in requests]
    ids = enqueue(stored)
    for request, copy, id in zip(requests, stored, ids, strict=True):
        if id != request.id:
            for block in () if id in hold.jobs else blocks:
                if block is not joined:  # That transaction locks the duplicate itself.
                    block.on_commit(partial(_repeat_if_started, route, request, id))
        elif copy is not request:
            due = None if request.due is msgspec.UNSET else request.due
            hold.jobs[id] = _Held(route, Release(id, request.channel, request.delay, due), expires, joined is None)
            hold.counts[request.channel] += 1
    hold.blocks.update(blocks)
    for block in blocks:
        block.on_commit(partial(hold.on_commit, ids[0]))
    return ids


def release_ended(**_: object) -> None:
    """Release this thread's jobs if their transactions have ended, even if no commit has reported that."""
    if (hold := _HOLD.get()) is not None and hold.thread == get_ident():
        hold.release_if_ended()


async def release_for_reader(caller: Caller, id: object) -> None:
    """Release the caller's jobs, for which it may be waiting, unless it only looks at the `id` of another job."""
    if (hold := _HOLD.get()) is not None and hold.jobs and (not isinstance(id, str) or stored_id(id) in hold.jobs):
        await hold.release_early(caller)


def _delayed(request: JobRequest, now: float) -> JobRequest:
    """Return a copy that is due after `HOLD_TIME`, but still reports the time for which it was meant."""
    return replace(request, at=request.at or now + request.delay, due=msgspec.UNSET, held_for=HOLD_TIME)


async def _release(jobs: Sequence[Release], control: JobControl) -> None:
    await control.release(jobs)


def _repeat_if_started(route: Route, request: JobRequest, duplicate: str) -> None:
    """After a commit, store a unique job after all if the one that stood for it has started too early to see that."""
    try:
        found = route.run_blocking("enqueue", lambda control: control.find(duplicate, with_arguments=False))
        if found is None or found.state not in ("scheduled", "waiting", "cancelled"):
            route.enqueue_blocking("enqueue", [request], None, is_batch=True)
    except (ActorError, LeasesError, RuntimeError) as error:
        _log.warning("Job %s %s may have started before a transaction committed: %s", request.channel, duplicate, error)
