"""Restart and expire one actor of a `PerKey`.

Design: It is a `ChildSupervisor`, but not an actor. A child without siblings needs no decisions in order, so each is
made at once, in the child's own task.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any, final

import attrs
import trio

from actors._errors import ActorStopped, ChildEnded
from actors._model.core._deadlock import BlockingWaits, TrackedWait, stop_edges
from actors._model.core._losses import KEY_NOT_RESTARTED, POLLER_NOT_RESTARTED
from actors._model.core._recovery import decide, failed_in_handler, inherit_failures, keep_failed, recovery_of, restart
from actors._model.core._runner._task import run
from actors._model.mailbox._envelopes import is_loss, timer_of
from actors._model.stopping._work import has_follow_ups
from actors._model.supervision._drain import plan_restart_in_drain
from actors._model.supervision._policy import (
    Decision,
    GiveUp,
    Restart,
    RestartKind,
    Resume,
    Strategy,
    SupervisionPolicy,
)
from lifecycle import TaskHandle
from lifecycle._util._text import counted
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._cell_state import SupervisorDecision
lazy from actors._model.core._context import ActorContext
lazy from actors._model.core._message import Exit
lazy from actors._model.core._ref import Ref
lazy from actors._model.core._timer_queue import TimerEntry

from ._backlog import pass_on_backlog
from ._losses import postpone_losses
lazy from ._table import KeyTable


@final
@attrs.define(eq=False, repr=False, weakref_slot=False)
class KeySupervisor:
    """The supervisor of one actor, which is a transient child with a restart limit of its own."""

    _table: KeyTable
    _key: object
    cell: Cell = attrs.field(init=False)
    ref: Ref[Any] = attrs.field(init=False)
    _previous: KeySupervisor | None = None
    _policy: SupervisionPolicy | None = None
    """Created at the first failure, to save memory."""
    _expiry: TimerEntry[Callable[[], None]] | None = None
    _restart: TimerEntry[Callable[[], None]] | None = None
    _handled_at_start: int = 0
    is_poller: bool = False
    """Whether it is meant to run until it is stopped, although no message may come to start its key again."""
    has_shared_ref: bool = False
    """Whether `start_soon` has returned its ref. One that the actor gives out itself must not revive the key."""
    used_at: float = inf
    """The time of the last message, or `inf` if the last check has found the actor busy."""

    def adopt(self, cell: Cell, previous: KeySupervisor | None) -> None:
        """Supervise `cell`, whose task has not run yet. `previous` is the key's actor that is still stopping."""
        self.cell = cell
        self.ref = cell.ref
        self._previous = previous
        cell.instance = "discarded"  # No spawner waits, so a failed first start is treated like a failed restart.
        if previous is not None:
            previous.cell.end("drain")  # If it has stopped itself, a crash must not reopen its mailbox.
            previous.cell.awaited += 1  # Already now, because the first sender checks for a deadlock at once.
            cell.waits = BlockingWaits()  # Its hook or its children may be waiting for a sender of the new actor.
            cell.waits.tracked = {TrackedWait(lambda: stop_edges(previous.cell)): None}
        if self._table.settings.idle_timeout < inf:
            self._expiry = cell.system.timers.call_after(self._table.settings.idle_timeout, self._expire_if_idle)

    async def run_after_predecessor(self, cell: Cell) -> None:
        """Run the actor once the previous one has terminated. A deadline that cancels this task also ends that one."""
        assert self._previous is not None
        with trio.CancelScope(shield=True):
            await self._previous.cell.wait_ended()
        if _has_failed(self._previous.cell):
            inherit_failures(cell, self._previous.cell)
        self._previous = cell.waits = None
        await run(cell)

    def stop_predecessors(self) -> None:
        """Discard the backlog of the key's earlier actors, for which this one is waiting."""
        earlier = self._previous
        while earlier is not None:
            earlier.cell.check_thread()
            earlier.cell.end("stop")
            earlier = earlier._previous

    def _expire_if_idle(self) -> None:
        cell, now, timeout = self.cell, trio.current_time(), self._table.settings.idle_timeout
        if cell.exit is not None or cell.ending == "kill" or self._table.parent.context.stopping:
            return
        is_busy = any(map(_has_work, cell.subtree()))
        # Nothing reports the end of the work, so the timeout counts from the first check that finds none.
        self.used_at = inf if is_busy else min(self.used_at, now)
        if self.used_at + timeout <= now:
            if self.has_shared_ref:
                cell.mailbox.forward = partial(self._table.forward, self._key)
            cell.end("drain")
        else:
            self._expiry = cell.system.timers.add(min(self.used_at, now) + timeout, self._expire_if_idle)

    # -- see `ChildSupervisor`

    restarts_for_messages_ = True
    is_in_use_ = False

    @property
    def is_draining_(self) -> bool:
        return self._table.parent.is_draining or self._table.parent.mailbox.is_gated

    @property
    def strategy(self) -> Strategy:
        return self._table.settings.strategy

    @property
    def context(self) -> ActorContext[Any]:
        return self._table.parent.context

    def timeout_of_(self, cell: Cell) -> None:
        return None

    def restart_of(self, cell: Cell) -> RestartKind:
        return "transient"

    def may_resume(self, cell: Cell, exit_: Exit) -> bool:
        cause, strategy = exit_.cause, self.strategy
        return isinstance(cause, Exception) and strategy.directive(cause) == "resume" and cell.body.can_resume(cell)

    def child_stops_itself_(self, cell: Cell) -> None:
        if cell.ending in (None, "drain") and not self._table.parent.mailbox.closed:
            pass_on_backlog(cell, self._successor)

    def _successor(self) -> Cell:
        """Return the actor that follows this one, whose mailbox is closed. Start it if there is none."""
        self._table.recipient(self._key, None)
        later = self._table.latest[self._key]
        while later._previous is not None and later._previous is not self:
            later = later._previous
        return later.cell

    def child_ready(self, cell: Cell) -> None:
        self._handled_at_start = cell.handled
        if self._policy is not None:
            self._policy.started(cell.name, trio.current_time())

    def child_down(self, cell: Cell, exit_: Exit) -> None:
        decision = self._decide(cell, exit_, is_draining=False)
        cell.supervision = "decided"
        recovery = recovery_of(cell)
        if decision == "restart" and recovery.restart_at > trio.current_time():
            cause = recovery.cause or ChildEnded(cell.name)
            self._restart = cell.system.timers.add(recovery.restart_at, lambda: restart(cell, cause))
            decision = "clear"
        decide(cell, decision)

    def while_draining(self, cell: Cell, exit_: Exit) -> SupervisorDecision:
        needs_actor = cell.backlog() > 0 or self.may_resume(cell, exit_)
        decision = self._decide(cell, exit_, is_draining=True) if needs_actor else "forget"
        if decision != "forget":
            return decision
        cell.supervision = "decided"  # Messages that are left still make the report unhealthy.
        return "end"

    async def wait_to_restart_(self, cell: Cell) -> None:
        await trio.sleep_until(recovery_of(cell).restart_at)

    def child_gone(self, cell: Cell) -> None:
        for timer in filter(None, (self._expiry, self._restart)):
            cell.system.timers.cancel(timer)
        self._expiry = self._restart = None
        postpone_losses(cell, self._table.parent)
        if self._table.latest.get(self._key) is self:
            del self._table.latest[self._key]
            if _has_failed(cell):
                keep_failed(self._table.parent, self._key, cell)

    # -- decisions

    def _decide(self, cell: Cell, exit_: Exit, *, is_draining: bool) -> SupervisorDecision:
        """Return "restart", "resume" or "forget", and record the time and the cause of a restart."""
        recovery = recovery_of(cell)
        failure = exit_.cause if isinstance(exit_.cause, Exception) else None
        recovery.cause, recovery.restart_at = failure or ChildEnded(cell.name), -inf
        if failure is None:  # The actor has ended by itself.
            has_new_messages = cell.mailbox.depth > 0 and cell.backlog() > 0  # A stash alone needs no new actor.
            if not has_new_messages:
                return "forget"
            if cell.handled > self._handled_at_start:  # Without progress, only the restart limit ends the loop.
                return "restart"

        decision = self._consult_policy(cell, failure, is_draining=is_draining)
        if isinstance(decision, Resume):
            return "resume"
        if not isinstance(decision, Restart):
            self._give_up(cell, exit_, is_at_limit=isinstance(decision, GiveUp))
            return "forget"
        if is_draining:
            plan_restart_in_drain(cell, decision, self.strategy)
        else:
            recovery.restart_at = trio.current_time() + decision.delay
        return "restart"

    def _consult_policy(self, cell: Cell, failure: Exception | None, *, is_draining: bool) -> Decision:
        now, settings = trio.current_time(), self._table.settings
        if self._policy is None:
            self._policy = SupervisionPolicy(settings.strategy, cell.system.random)
            self._policy.add(cell.name, "permanent")
            if cell.has_instance:
                self._policy.started(cell.name, now)
        # A drain has to end, so the limit applies to it (`test_drain_ends_a_poller_that_cannot_start`).
        self._policy.strategy = settings.poller_strategy if self.is_poller and not is_draining else settings.strategy
        return self._policy.ended(
            cell.name,
            failure,
            now,
            resumable=cell.body.can_resume(cell),
            alone=is_draining,
            was_handling=failed_in_handler(cell),
        )

    def _give_up(self, cell: Cell, exit_: Exit, *, is_at_limit: bool) -> None:
        """Report what the actor leaves behind, at its restart limit or after the directive "stop"."""
        if is_at_limit:
            text = (
                "exceeded its restart limit (%d in %g s), and stops with %s. The next message for its key starts a new"
                " actor."
            )
            unprocessed = counted(cell.backlog(), "unprocessed message")
            cell.system.log_(cell, logging.ERROR, text, self.strategy.max_restarts, self.strategy.within, unprocessed)
        if not (cell.is_draining or self.is_draining_):  # The termination reports what a drain leaves.
            if lost := sum(is_loss(item) and item[2] is None for item in cell.unread()):  # An ask gets an error.
                cell.system.losses.record(cell, KEY_NOT_RESTARTED, lost)
            if is_at_limit and self.is_poller:
                cell.system.losses.record(cell, POLLER_NOT_RESTARTED)
        for _, _, ask in cell.undelivered():  # The termination would fail them before it has an exit to show.
            if ask is not None:
                ask.fail(ActorStopped(cell.path, exit_))


def _has_failed(cell: Cell) -> bool:
    return cell.exit is not None and cell.exit.failed


def _has_work(cell: Cell) -> bool:
    """Return whether the actor starts, or has a message, a deferred reply, a follow-up or a `start_service` task."""
    is_handling = any(timer_of(item) is None for item in cell.handling())
    owes_reply = cell.deferred is not None and cell.deferred.owes_reply
    tasks = () if cell.child_group is None else cell.child_group.scan_tasks()
    has_service = any(type(task) is TaskHandle and task.kind == "service" for task in tasks)
    has_task = has_service or has_follow_ups(cell)
    return cell.state == "starting" or is_handling or owes_reply or has_task or cell.backlog() > 0
