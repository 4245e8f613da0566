"""Hold back the jobs of a web framework's transactions that the store cannot join.

Invariants:
- A held job is durable. It is stored at once with a delay of `HOLD_TIME`, so after a crash it starts by itself.
- While one of its transactions is open, a thread renews that delay. A job with a longer delay of its own is held from
  the time at which it would otherwise become due.
- It is deleted once all its transactions are known to have rolled it back, unless it has a unique key, because the
  call of another transaction may have been merged into it.
- It has its place behind its lock key from the enqueue; see `actors._jobs.table._commit_waits`.

Design: The jobs of one thread are released together, in order, when none of their transactions is open. The framework
reports that. In case it does not, the thread's next enqueue and the end of a request look too. A caller that may be
waiting for a held job releases them early.

A unique call that is merged into another job cannot hold that one. So one held copy without the unique key stands in
for all calls that are merged into that job, and runs after a crash. Otherwise it is deleted at the end, and if the job
has started, the call is enqueued again. With a lock key, it then gets the place of the copy.

Rejected:
- Enqueueing after the commit. A crash would lose the job, and the block could neither use its id nor catch its error.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from itertools import batched, groupby
from typing import Final, final

import msgspec

from actors._errors import ActorError
from actors._jobs._framework import Block, CommitHook, Framework
from actors._jobs._info import stored_id
from actors._jobs._queues import HOLD_TIME, JobRequest, is_held
from actors._jobs.table._blocking import signals_blocked
from actors._jobs.table._commit_waits import wait_delay
from actors._jobs.table._control import JobControl, JobDetails, Release, run_blocking
from leases import LeasesError
from lifecycle._util._environment import id_random, wall_time
from lifecycle._util._logs import get_logger
from lifecycle._util._struct import Struct, replace

from ._base import BLOCKING, Caller
lazy from ._route import Route

_STEP: Final = 1000
RENEWAL_INTERVAL: Final = 2.0
RENEW_WITHIN: Final = 14.0
"""A job is renewed when it is due within this many seconds, which leaves time for several tries."""
_ERRORS: Final = ActorError, LeasesError, RuntimeError  # The last means that an app in memory has stopped.

_log = get_logger("tenure.app")


class _Held(Struct, eq=False):
    route: Route
    job: Release
    expires: float
    may_start_early: bool
    """False for a copy, and for a job that has joined one of the transactions."""
    merged: tuple[JobRequest, str] | None = None
    """For a copy, the call and the id of the job that it was merged into."""
    hooks: list[CommitHook] | None = None
    """Those of the calls that it stands for, or None if a rollback must not delete it."""
    is_renewed: bool = False
    outcome: _Held | None = None
    """Its release or deletion, once that is decided."""

    @property
    def is_rolled_back(self) -> bool:
        return self.hooks is not None and not any(each.may_have_committed for each in self.hooks)

    def deletion(self) -> _Held:
        self.outcome = replace(self, job=self.job._replace(delay=None, due=None), merged=None)
        return self.outcome


@final
class _Hold:
    """The held jobs of one thread, by id and in order, and the transactions that they wait for."""

    def __init__(self) -> None:
        self.thread = threading.get_ident()
        self.blocks: set[Block] = set()
        self.jobs: dict[str, _Held] = {}
        self.counts = Counter[str]()
        """The jobs of each queue since the last release."""
        self.copies: dict[tuple[Route, str], _Held] = {}
        """The latest copy for the id of each job that calls were merged into."""
        self.delayed: list[_Held] = []
        """The jobs whose own delay exceeds the hold. A rollback deletes them, and a renewed one needs a release."""
        self._renewer: threading.Thread | None = None
        self._ended = threading.Event()

    def release_if_ended(self, *, has_just_ended: bool = False) -> None:
        if (self.jobs or self.delayed) and not any(each.in_atomic_block for each in self.blocks):
            held = [each.deletion() if each.is_rolled_back else each for each in self.jobs.values()]
            for each in self.delayed:
                each.outcome = each.deletion() if each.is_rolled_back else each
                if each.is_rolled_back or each.is_renewed:
                    held.append(each.outcome)
            self._ended.set()
            self.jobs, self.blocks, self.copies, self.delayed = {}, set(), {}, []
            run_blocking(self.release, BLOCKING, [each for each in held if each.merged is None])
            # Long after the end, a copy has run by itself.
            copies = [each for each in held if each.merged and (has_just_ended or each.expires > time.monotonic())]
            run_blocking(self.release, BLOCKING, [each for copy in copies for each in _resolve_copy(copy)])

    def keep_renewing(self) -> None:
        """Renew the jobs until the transactions end. Their own thread may be busy for all that time."""
        if self._renewer is not None and self._renewer.is_alive() and not self._ended.is_set():
            return
        self._ended = threading.Event()
        arguments = threading.current_thread(), self._ended
        self._renewer = threading.Thread(target=self._renew_until, args=arguments, name="tenure held jobs", daemon=True)
        with suppress(RuntimeError), signals_blocked():  # Without a thread, `on_commit` warns of a late commit.
            self._renewer.start()

    def _renew_until(self, owner: threading.Thread, ended: threading.Event) -> None:
        while not ended.wait(RENEWAL_INTERVAL):
            if not (owner.is_alive() and any(each.in_atomic_block for each in [*self.blocks])):
                return
            now = time.monotonic()
            held = [each for each in [*self.jobs.values(), *self.delayed] if now < each.expires < now + RENEW_WITHIN]
            for route, group in groupby(held, lambda each: each.route):
                for step in batched(group, _STEP, strict=False):
                    with suppress(*_ERRORS):  # The next round tries again.
                        _renew(route, step)

    def add_merged_call(
        self, route: Route, request: JobRequest, id: str, hook: CommitHook, *, now: float, expires: float
    ) -> None:
        """Make sure that a held copy stands for a call that was merged into the job `id`."""
        copy = self.copies.get((route, id))
        if copy is None or copy.expires < time.monotonic():
            release = Release(_store_copy(route, request, now), request.channel, None, None)
            if copy is not None:
                self.jobs.pop(copy.job.id, None)
            copy = _Held(route, release, expires, False, (request, id), [] if copy is None else copy.hooks)
            self.jobs[release.id] = self.copies[route, id] = copy
        assert copy.hooks is not None
        copy.hooks.append(hook)

    def on_commit(self, id: str) -> None:
        if (held := self.jobs.get(id)) is not None and held.expires < time.monotonic():
            text = "Job %s may have started before its transaction committed, because its hold of %g s has expired."
            _log.warning(text, held.job.queue, HOLD_TIME)
        self.release_if_ended(has_just_ended=True)

    async def release_early(self, caller: Caller) -> None:
        await self.release(caller, [each for each in self.jobs.values() if each.may_start_early])

    async def release(self, caller: Caller, held: Sequence[_Held]) -> None:
        self.counts.clear()
        for each in held:
            self.jobs.pop(each.job.id, None)
            each.outcome = each
        now = time.monotonic()
        for route, group in groupby(held, lambda each: each.route):
            jobs = [each.job for each in group if each.expires > now]
            try:
                for start in range(0, len(jobs), _STEP):
                    await caller.run(route.client(), "enqueue()", partial(_release, jobs[start : start + _STEP]))
            except _ERRORS as error:
                text = "App %s cannot release a transaction's jobs, so they start in %g s, even after a rollback: %s"
                _log.warning(text, route.registry.name, HOLD_TIME, error)


_HOLD: Final = ContextVar[_Hold | None]("tenure_held_jobs", default=None)
"""An event loop that the thread runs inherits it."""
_last: Final = threading.local()
"""Under ASGI, a request ends in the same thread, but in another context."""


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
    if (hold := _HOLD.get()) is None or hold.thread != threading.get_ident():
        _HOLD.set(hold := _Hold())
        Framework.current.call_after_requests(release_ended)
    _last.hold = hold
    counts = Counter(each.channel for each in requests)
    if any(hold.counts[queue] + count > route.registry.capacity(queue) for queue, count in counts.items()):
        run_blocking(hold.release_early, BLOCKING)  # Otherwise no worker could make room.
    now, expires = wall_time(), time.monotonic() + HOLD_TIME
    stored = [each if each.delay >= HOLD_TIME else _delayed(each, now) for each in requests]
    ids = enqueue(stored)
    hook = CommitHook(partial(hold.on_commit, ids[0]))
    for request, copy, id in zip(requests, stored, ids, strict=True):
        due = expires + max(0.0, request.delay - HOLD_TIME)
        hooks = None if request.unique else [hook]
        if id != request.id:
            if id not in hold.jobs:
                hold.add_merged_call(route, request, id, hook, now=now, expires=due)
        elif copy is not request:
            hold.jobs[id] = _Held(route, _release_of(id, request), due, joined is None, hooks=hooks)
            hold.counts[request.channel] += 1
        else:
            hold.delayed.append(_Held(route, _release_of(id, request), due, False, hooks=hooks))
    hold.blocks.update(blocks)
    hold.keep_renewing()
    for block in blocks:
        block.on_commit(hook)
        Framework.current.call_after_transactions(block, partial(release_ended, has_just_ended=True))
    return ids


def release_ended(*, has_just_ended: bool = False, **_: object) -> None:
    """Release this thread's jobs if their transactions have ended, even if no commit has reported that."""
    hold: _Hold | None = _HOLD.get() or getattr(_last, "hold", None)
    if hold is not None and hold.thread == threading.get_ident():
        hold.release_if_ended(has_just_ended=has_just_ended)


async def release_for_reader(caller: Caller, id: object) -> None:
    """Release the caller's jobs, for which it may be waiting, unless it only looks at the `id` of another job."""
    if (hold := _HOLD.get()) is not None and hold.jobs and (not isinstance(id, str) or stored_id(id) in hold.jobs):
        await hold.release_early(caller)


def _delayed(request: JobRequest, now: float) -> JobRequest:
    """Return a copy that is due after `HOLD_TIME`, but still reports the time for which it was meant."""
    return replace(request, at=request.at or now + request.delay, due=msgspec.UNSET, held_for=wait_delay(request.delay))


def _release_of(id: str, request: JobRequest) -> Release:
    due = None if request.due is msgspec.UNSET or request.delay <= 0 else request.due
    return Release(id, request.channel, request.delay, due)


async def _release(jobs: Sequence[Release], control: JobControl) -> None:
    await control.release(jobs)


def _renew(route: Route, held: Sequence[_Held]) -> None:
    """Renew jobs without a lock, which an event loop that releases them early could not wait for."""
    ids, expires = [each.job.id for each in held], time.monotonic() + HOLD_TIME
    for each in held:
        each.is_renewed = True  # The outcome of the call may stay unknown.
    dues = route.run_blocking("enqueue", lambda control: control.renew(ids))
    renewed = [each for each in held if each.job.id in dues]
    for each in renewed:
        each.job, each.expires = each.job._replace(due=dues[each.job.id]), expires
    # A release that has come first must be repeated, or its job would wait for `HOLD_TIME`.
    if overtaken := [each.outcome.job for each in renewed if each.outcome is not None]:
        route.run_blocking("enqueue", partial(_release, overtaken))


def _store_copy(route: Route, request: JobRequest, now: float) -> str:
    """Return the id of a held copy of a unique call. Like that call, it does not wait for room."""
    id, client = f"{request.id[:-13]}{id_random().getrandbits(52):013x}", route.client()
    copy = replace(_delayed(request, now), id=id, unique=msgspec.UNSET)
    with suppress(*_ERRORS):
        client.call_blocking(partial(client.insert_request, copy.row(route.registry, now), HOLD_TIME))
    return id


def _resolve_copy(copy: _Held) -> list[_Held]:
    """Make sure that a run follows the merged call, and return what to release or delete."""
    assert copy.merged is not None
    route, (request, duplicate) = copy.route, copy.merged

    def find(id: str) -> JobDetails | None:
        return route.run_blocking("enqueue", lambda control: control.find(id, prefix=0))

    try:
        found = find(duplicate)
        if found is not None and found.state in ("scheduled", "waiting", "cancelled"):
            return [copy]
        if not (request.lock and (place := find(copy.job.id)) is not None and is_held(place)):
            route.enqueue_blocking("enqueue", [request], None, is_batch=True)
        elif route.enqueue_blocking("enqueue", [_delayed(request, wall_time())], None, is_batch=True) == [request.id]:
            due = place.job.enqueued_at + request.delay if copy.job.due is None else copy.job.due
            release = Release(request.id, request.channel, request.delay, due)
            return [_Held(route, release, time.monotonic() + HOLD_TIME, False), copy]
    except _ERRORS as error:
        _log.warning("Job %s may run once more, because the store cannot confirm its call: %s", request.channel, error)
        return []
    return [copy]
