"""Blocking reserves, on one owner or across several.

A single owner assigns a job to a waiting session directly. With several owners, that could assign two jobs for one
reserve, so owners only offer jobs. The session claims one offer and then withdraws from every owner, which requeues the
other offered jobs.
"""

from __future__ import annotations

from math import inf
from typing import final

import attrs
import trio

from actors.tubes import _replies as protocol
from actors.tubes._owner._messages import (
    AddWaiter,
    ClaimJob,
    FindBest,
    JobRank,
    Offered,
    OwnerLost,
    RemoveWaiter,
    Served,
    SessionEvent,
)
from transport._beanstalk import Command, ReserveWithTimeout

lazy from ._connection import ClientConnection
lazy from ._connection_counters import ConnectionCounters
lazy from ._owner_client import OwnerClient
lazy from ._router import CommandRouter
lazy from ._session_task import SessionTask, Steps


def deadline_of(command: Command) -> float:
    """Return the deadline of a reserve command on the Trio clock."""
    return trio.current_time() + command.timeout if isinstance(command, ReserveWithTimeout) else inf


@final
@attrs.define(eq=False)
class ReserveCoordinator:
    """The reserve logic of one session. A client hangup is treated as a timeout."""

    _task: SessionTask
    _owners: OwnerClient
    _router: CommandRouter
    _wire: ClientConnection
    _number: int = attrs.field(default=0, init=False)

    def wait_on_owner(self, slot: int, generation: int, command: Command, deadline: float) -> Steps[bytes]:
        """Return the reply to a reserve that is already waiting on incarnation `generation` of a single owner."""
        while True:
            event = yield from self._event(deadline)
            if event is None:
                if (yield from self._owners.ask(slot, RemoveWaiter())).is_waiting:
                    return protocol.TIMED_OUT
                event = yield from self._task.next_event()  # a job or an owner crash raced with the timeout
            if isinstance(event, Served):
                return event.reply
            if isinstance(event, OwnerLost) and event.slot == slot and event.generation >= generation:
                self._owners.forget(slot, generation)
                answer = yield from self._owners.execute(slot, [command])
                if not answer.is_waiting:
                    return answer.replies[0]
                generation = answer.generation

    def reserve_across_owners(self, deadline: float, counters: ConnectionCounters) -> Steps[bytes]:
        """Return the reply to a reserve whose watched tubes or held jobs span several owners.

        The session counts as waiting only once it is registered with all of them.
        """
        while True:
            is_last = self._wire.has_hung_up or trio.current_time() >= deadline
            reply = yield from self._take_best(nowait=is_last)
            if reply is None:
                reply = protocol.TIMED_OUT if is_last else (yield from self._wait_for_offer(deadline, counters))
            if reply is not None:
                return reply
            if not is_last and self._wire.has_hung_up:
                return protocol.TIMED_OUT  # do not retry: a disconnected client must not reserve a new job

    def _take_best(self, *, nowait: bool) -> Steps[bytes | None]:
        """Reserve the best ready job of all owners, retrying after a lost race. Return None if the caller must wait."""
        while True:
            best: tuple[JobRank, int] | None = None
            is_deadline_soon = False
            for slot in sorted(self._router.reserve_slots()):
                answer = yield from self._owners.ask(slot, FindBest(nowait))
                is_deadline_soon = is_deadline_soon or answer.is_deadline_soon
                if not answer.holds:
                    self._router.holding.discard(slot)
                if answer.job_rank is not None and (best is None or answer.job_rank < best[0]):
                    best = answer.job_rank, slot
            if best is None:
                return protocol.DEADLINE_SOON if is_deadline_soon else None
            reply = yield from self._claim(best[1], best[0])
            if reply is not None:
                return reply

    def _claim(self, slot: int, job_rank: JobRank) -> Steps[bytes | None]:
        answer = yield from self._owners.ask(slot, ClaimJob(job_rank))
        if not answer.replies:
            return None
        self._router.found(slot, holds=True)
        return answer.replies[0]

    def _wait_for_offer(self, deadline: float, counters: ConnectionCounters) -> Steps[bytes | None]:
        """Wait on all relevant owners and claim the first offer. Return None if the caller must search again."""
        self._number += 1
        reserve_slots = sorted(self._router.reserve_slots())
        for slot in reserve_slots:
            yield from self._owners.ask(slot, AddWaiter(self._number))
        counters.waiting += 1
        try:
            event = yield from self._event(deadline)
            while isinstance(event, Offered) and event.number != self._number:
                event = yield from self._event(deadline)
        finally:
            counters.waiting -= 1
        reply = None
        if isinstance(event, OwnerLost):
            self._owners.forget(event.slot, event.generation)
        elif isinstance(event, Offered) and event.job_rank is not None:
            reply = yield from self._claim(event.slot, event.job_rank)
        for slot in reserve_slots:
            yield from self._owners.ask(slot, RemoveWaiter())
        return reply

    def _event(self, deadline: float) -> Steps[SessionEvent | None]:
        """Return the next event, or None on timeout or hangup."""
        return None if self._wire.has_hung_up else (yield from self._task.next_event(deadline))
