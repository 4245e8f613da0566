"""The supervisor actor, which executes the decisions of `SupervisionPolicy`.

Invariants:

- A child that goes down waits for the decision in its own task. It keeps its ref and mailbox, and a busy supervisor can
  delay a restart but never miss one.
- Each exit is decided at most once. A `ChildDown` carries the child's generation, and is ignored if a group restart has
  dealt with that child in the meantime.
- A group restart halts the siblings in reverse start order. It then starts each child only after the previous one is
  ready, or its failed start has been decided.
- A restart of the supervisor itself is a group restart of its children: the old instance halts them, and the new one
  adopts and starts them. Only a child that exceeded the restart limit is replaced, so that a mailbox full of messages
  that crash it cannot fail every supervisor above.
- A child whose failure is escalated stays down, and restarts or resumes with its supervisor. A supervisor that has
  exceeded its restart limit cannot resume, because only a restart replaces the child.

Design: The supervisor is an ordinary actor, so it nests under another supervisor, and escalation is just its own crash.
Its mailbox serializes the decisions. The policy has no I/O and no clock, so it can be tested on its own; this module
only waits and signals, through `core._recovery`. `stopping` has the order and timeouts of a shutdown.

A supervisor that is stopping handles no messages, yet a child that crashes during a drain still has accepted messages
to process. That child consults the policy from its own task (`while_draining`) and restarts without its siblings.

Rejected:

- Respawning a failed child. Refs, watches and group memberships would point to a terminated actor, and its queued
  messages would be lost.
- Redelivering the message that caused the crash. It would often repeat the crash until the restart limit is reached.
- Sleeping through a backoff in the handler. The exits of other children would wait behind it, so a timer posts
  `RestartDue` instead.
"""

import logging
import weakref
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from contextvars import copy_context
from math import inf
from typing import Any, ClassVar, final

import attrs
import trio

from actors._errors import ChildEnded, RestartLimitExceeded, RestartOrdered, StartFailed, combine_failures
from actors._model.core._actor import Actor
from actors._model.core._body import body_of
from actors._model.core._cell import Cell
from actors._model.core._deadlock import TrackedWait, waiting_for_cleanup
from actors._model.core._handlers import handles
from actors._model.core._message import Exit
from actors._model.core._namespace import children_of
from actors._model.core._recovery import (
    decide,
    failed_in_handler,
    halt,
    halt_now,
    inherit_failures,
    is_starting,
    recovery_of,
    restart,
    wait_halted,
    wait_restarted,
)
from actors._model.core._runner._task import start_task
from actors._model.core._start import await_ready, new_cell, start_child_now
from actors._model.core._timer_queue import TimerEntry
from actors._model.mailbox._envelopes import needs_processing
from actors._model.stopping._children import ChildShutdown, log_timeout
from actors._model.stopping._ranks import StopRank
lazy from actors._model.core._cell_state import SupervisorDecision
lazy from actors._model.core._ref import Ref
lazy from lifecycle import StopMode, TaskHandle

from ._child import AnyChild, check_arguments, match_children
from ._drain import plan_restart_in_drain
from ._policy import (
    Decision,
    Directive,
    Escalate,
    GiveUp,
    RemoveChild,
    Restart,
    RestartKind,
    Resume,
    Strategy,
    SupervisionPolicy,
)

EXPIRY_SLACK = 0.001
"""Seconds added to the end of the restart window, so that rounding cannot make the expiry timer fire early."""


@attrs.frozen(eq=False)
class ChildDown:
    """Notification that a child's incarnation has ended and needs a decision."""

    cell: Cell
    generation: int
    exit: Exit


@attrs.define(eq=False)
class RestartDue:
    """A scheduled restart, posted when its backoff is over."""

    cells: dict[Cell, None]
    """In start order. A child is removed when it stops or a later restart includes it."""
    cause: Exception
    is_group: bool
    timer: TimerEntry[Callable[[], None]] | None = None


@attrs.frozen(eq=False)
class RestartWanted:
    """A request to restart a child manually, such as from the dashboard."""

    cell: Cell


@final
class Supervisor(Actor[ChildDown | RestartDue | RestartWanted]):
    """An actor that starts its children in order, restarts them by `strategy`, and stops them in reverse order.

    Create one with `supervise`, or nest one with `Child(Supervisor, one_for_all(), Child(...), name="db")`. It fails
    with `RestartLimitExceeded` at the restart limit, or with a child's exception when it escalates. When a nested
    supervisor restarts, so do its children, which keep their refs and mailboxes. Temporary children terminate instead.
    So does a child that exceeded the restart limit, which is replaced.

    Outside a shutdown, the supervisor cancels a child that takes too long to stop. It waits 5 s in a `stop`, and in a
    restart by `one_for_all` or `rest_for_one`. In a `drain`, it waits up to `shutdown_within` for each running handler,
    and otherwise until 5 s pass without progress. The drain of a pool has no limit. `Child(shutdown=)` replaces these
    times.

    Raises `InvalidSetting` if `strategy` is not a `Strategy` or a child is not a `Child`.

    Example::

        async def worker(inbox: Inbox[str]) -> None:
            async for msg in inbox:
                print(msg)

        reader, writer = Child(worker, name="reader"), Child(worker, name="writer")
        await system.supervise(one_for_one(), Child(Supervisor, one_for_all(), reader, writer, name="db"))
        assert system.find("/db/writer", worker).alive
    """

    interrupt_on_stop_: ClassVar[bool] = True
    restarts_for_messages_: bool = False
    """Whether a child that has ended by itself restarts exactly if messages are waiting, as the actor of a key does."""

    def __init__(self, strategy: Strategy, *children: AnyChild) -> None:
        check_arguments(strategy, children)
        self.strategy = strategy
        self._specs = children
        self._children: dict[Cell, AnyChild] = {}
        self._declared: dict[Cell, int] = {}
        """The index in `_specs` of each live child that was not added later."""
        self.before_stop_: Callable[[], Awaitable[None]] | None = None
        self.is_in_use_: bool = False
        """Whether `before_stop_` is waiting for users of the children, whose calls may bypass the mailboxes."""
        self.on_child_gone_: Callable[[AnyChild], None] | None = None
        self.pool_: Ref[Any] | None = None
        """The pool whose members are the children."""
        self.outlasts_: StopRank = StopRank.APPLICATION
        self.is_draining_: bool = False
        """Whether the supervisor is draining its children, which then carry out their own restarts."""
        self._scheduled: dict[Cell, RestartDue] = {}
        self._manual_restarts: dict[Cell, TaskHandle[object]] = {}
        self._expiry_scheduled = False
        # In a group restart: the children still to be started, with the cause, and the one that failed to start.
        self._pending_starts: OrderedDict[Cell, Exception] = OrderedDict()
        self._failed_start: Cell | None = None
        # After a failure of the supervisor: the children that wait for the decision above, and whether one was removed.
        self._escalated: set[Cell] = set()
        self._has_given_up = False
        # In a restart of the supervisor: when its children must be down.
        self._halt_by = inf

    async def started(self) -> None:
        own = self.context.cell_
        namespace = children_of(own)
        previous, namespace.supervisor = namespace.supervisor, self
        self._policy = SupervisionPolicy(self.strategy, own.system.random)
        self._shutdown = ChildShutdown(own, self._children)
        if previous is not None:
            await self._restart_children(previous)
            return
        try:
            for index in range(len(self._specs)):
                await self._start_declared(index)
        except BaseException:
            with self.context.cleanup():
                await self.end_children_(own.ending or "stop")  # noqa: ASYNC102 (shielded by cleanup())
            raise

    @trio.lowlevel.enable_ki_protection
    async def _start_declared(self, index: int) -> None:
        cell = self._register(self._specs[index])
        self._declared[cell] = index
        to_replace, slot = {} if self.context.cell_.recovery is None else self._to_replace(), self._slot(index)
        if slot in to_replace:
            inherit_failures(cell, to_replace[slot])
        to_replace[slot] = cell  # in case its start fails
        start_child_now(cell, copy_context())
        await await_ready(cell)
        del to_replace[slot]

    def _to_replace(self) -> dict[str | int, Cell]:
        recovery = recovery_of(self.context.cell_)
        if recovery.to_replace is None:
            recovery.to_replace = {}
        return recovery.to_replace

    def _slot(self, index: int) -> str | int:
        """Return what a declared child has in common with its replacement. A generated name is never reused."""
        return self._specs[index].name or index

    @property
    def children(self) -> tuple[tuple[Cell, AnyChild], ...]:
        """The live children, in start order."""
        return tuple(self._children.items())

    @property
    def has_children_(self) -> bool:
        """Whether any child is alive."""
        return bool(self._children)

    @trio.lowlevel.enable_ki_protection
    async def start_child(self, spec: AnyChild) -> Ref[Any]:
        """Add a child at the end of the start order, and return its ref when it is ready. Raises `StartFailed`."""
        check_arguments(self.strategy, (spec,))
        cell = self._register(spec)
        start_child_now(cell, copy_context())
        await await_ready(cell)
        return cell.ref

    @trio.lowlevel.enable_ki_protection
    def add_child_(self, spec: AnyChild) -> Cell:
        """Add and start a child without waiting until it is ready."""
        cell = self._register(spec)
        start_task(cell)
        return cell

    def _register(self, spec: AnyChild) -> Cell:
        namespace = children_of(self.context.cell_)
        transparent = spec.name is None and spec.body is Supervisor
        cell = new_cell(namespace, spec.body, spec.args, spec.name, spec.mailbox, spec.inline, self, transparent)
        namespace.add(cell)
        self._append(cell, spec)
        if spec.remote_supervisor_ is not None:
            spec.remote_supervisor_.attach(cell)
        return cell

    def _append(self, cell: Cell, spec: AnyChild) -> None:
        self._children[cell] = spec
        cell.is_temporary = spec.restart == "temporary" and not spec.is_restarted_elsewhere_
        self._policy.add(cell.name, spec.restart)

    # -- restarts of the supervisor itself

    async def halt_children_(self, cause: BaseException | None) -> None:
        """Halt the children in reverse start order, and terminate the temporary ones. A request to stop ends this."""
        own = self.context.cell_
        cells = [*reversed(self._children)]
        for cell in cells:
            self._unschedule(cell)
        if own.ending is None:
            self._escalated.clear()
            kept = {cell.name for cell in cells if self._children[cell].restart != "temporary"}
            with trio.CancelScope() as own.scope:
                await self._terminate([cell for cell in cells if self.is_independent_(cell) and cell.name not in kept])
                await self._halt(cells, kept, cause if isinstance(cause, Exception) else ChildEnded(own.name))
            own.scope = None

    async def _restart_children(self, previous: Supervisor) -> None:
        """Adopt the halted children of the previous instance and restart them in order. Start the missing ones."""
        cause = recovery_of(self.context.cell_).cause or ChildEnded(self.context.name)
        obsolete = self._adopt(previous)
        await self._halt(obsolete, set(), cause)
        adopted = dict(self._children)
        declared = {index: cell for cell, index in self._declared.items()}
        for index in range(len(self._specs)):
            cell = declared.get(index)
            if cell is not None and cell.exit is None:
                del adopted[cell]
                await self._restart_adopted(cell, cause)
                continue
            try:
                await self._start_declared(index)
            finally:  # Restore the start order, in which the new child precedes those that are still halted.
                for later in [later for later in adopted if later in self._children]:
                    if later.name in self._policy:
                        self._policy.remove(later.name)
                    self._append(later, self._children.pop(later))
        for cell in adopted:
            await self._restart_adopted(cell, cause)
        self._to_replace().clear()  # The factory no longer declares those that are left.

    def _adopt(self, previous: Supervisor) -> list[Cell]:
        """Take over the children of `previous`. Return those that the factory no longer declares."""
        indexes = match_children(previous._specs, self._specs)
        obsolete: list[Cell] = []
        for cell, old_index in previous._declared.items():
            if old_index in indexes:
                self._declared[cell] = indexes[old_index]
            else:
                obsolete.append(cell)
        for cell in sorted(previous._children, key=lambda cell: self._declared.get(cell, inf)):
            spec = previous._children[cell]
            if cell in self._declared and spec is not (spec := self._specs[self._declared[cell]]):
                body = body_of(spec.body, spec.args, cell.system.inline and spec.inline is not False)
                body.transparent, cell.body = cell.body.transparent, body
            cell.supervisor = self
            self._append(cell, spec)
        return obsolete

    async def _restart_adopted(self, cell: Cell, cause: Exception) -> None:
        decide(cell, "restart", cause)
        if not await _wait_restarted(cell) and not cell.has_instance:
            failure = combine_failures(cell.failures) if cell.failures else ChildEnded(cell.name)
            raise failure if isinstance(failure, StartFailed) else StartFailed(cell.path, failure)

    @staticmethod
    def _final_directive(cell: Cell, failure: Exception) -> Directive:
        """Return the directive of the nearest supervisor above `cell` that does not escalate `failure`."""
        while (supervisor := cell.supervisor) is not None and supervisor.restart_of(cell) not in (None, "temporary"):
            if (directive := supervisor.strategy.directive(failure)) != "escalate":
                return directive
            cell = supervisor.context.cell_
        return "stop"

    @staticmethod
    def _can_resume(cell: Cell) -> bool:
        return cell.body.can_resume(cell) and (cell.as_supervisor is None or not cell.as_supervisor._has_given_up)

    # -- callbacks that run in the children's tasks

    def child_stops_itself_(self, cell: Cell) -> None:
        """Precede a child's `ActorContext.stop`, which discards its queued messages."""

    def child_ready(self, cell: Cell) -> None:
        """Record that a child has started or restarted."""
        self._unschedule(cell)
        if cell in self._children and cell.name in self._policy:
            self._policy.started(cell.name, trio.current_time())

    def child_down(self, cell: Cell, exit_: Exit) -> None:
        """Queue a request for a decision about a child whose incarnation has ended."""
        # `post` ignores the mailbox limit. Each child has to wait for its decision, which bounds these messages.
        self.context.cell_.mailbox.post(ChildDown(cell, cell.generation, exit_))

    def child_gone(self, cell: Cell) -> None:
        """Remove a terminated child."""
        self._unschedule(cell)
        if self._failed_start is cell:
            self._failed_start = None
        self._declared.pop(cell, None)
        self._escalated.discard(cell)
        spec = self._children.pop(cell, None)
        if spec is not None and cell.name in self._policy:
            self._policy.remove(cell.name)
        if spec is not None and self.on_child_gone_ is not None:
            self.on_child_gone_(spec)
        self._stand_for(cell)

    def _stand_for(self, child: Cell) -> None:
        """Keep the termination notice of a stopping supervisor from overtaking the last messages of `child`."""
        above = child.namespace.cell
        while above is not None and above.as_supervisor is not None:
            is_stopping = above.ending is not None or above.mailbox.is_gated
            if is_stopping and above.links is not None and above.links.watchers:
                if not isinstance(above.links.stands_for, list):
                    above.links.stands_for = list(above.links.stands_for)
                above.links.stands_for.append(child)
            above = above.namespace.cell

    def may_resume(self, cell: Cell, exit_: Exit) -> bool:
        """Return whether the decision for this exit can be "resume", in which case the child keeps its own children."""
        cause = exit_.cause
        return (
            isinstance(cause, Exception) and self._final_directive(cell, cause) == "resume" and self._can_resume(cell)
        )

    def while_draining(self, cell: Cell, exit_: Exit) -> SupervisorDecision:
        """Decide about a child that went down during a drain. It restarts alone, within the restart limit."""
        if cell not in self._children or cell.name not in self._policy:
            return "end"
        # No supervisor takes messages now, so an escalated failure gets here what it would have got above.
        directive = self._final_directive(cell, exit_.cause) if isinstance(exit_.cause, Exception) else None
        match self._consult_policy(cell, exit_, None if directive == "stop" else directive, alone=True):
            case Restart() as decision:
                plan_restart_in_drain(cell, decision, self.strategy)
                recovery_of(cell).cause = ChildEnded(cell.name)  # used only if the exit has no cause
                return "restart"
            case Resume():
                return "resume"
            case RemoveChild():
                cell.supervision = "decided"
                return "end"
            case GiveUp():
                text = (
                    "exceeded the restart limit (%d in %g s) while draining, when a crash is followed by no backoff. "
                    "If an outage causes the crashes, connect in the handler and declare its errors with raises=."
                )
                cell.system.log_(cell, logging.WARNING, text, self.strategy.max_restarts, self.strategy.within)
                return "end"
            case Escalate():
                return "end"

    async def wait_to_restart_(self, cell: Cell) -> None:
        """Wait out the backoff of a draining child and, in a group strategy, the restart of earlier siblings."""
        own = self.context.cell_
        await trio.sleep_until(recovery_of(cell).restart_at)
        if own.supervisor is not None and not own.has_instance:  # The child takes this supervisor's turn to restart.
            await own.supervisor.wait_to_restart_(own)
        if self.strategy.kind == "one_for_one":
            return
        for earlier in list(self._children):
            if earlier is cell:
                return
            await _wait_until_up(earlier)

    # -- decisions

    def _consult_policy(self, cell: Cell, exit_: Exit, directive: Directive | None, *, alone: bool = False) -> Decision:
        failure = exit_.cause if isinstance(exit_.cause, Exception) else None
        decision = self._policy.ended(
            cell.name,
            failure,
            trio.current_time(),
            resumable=self._can_resume(cell),
            alone=alone,
            directive=directive,
            was_handling=failed_in_handler(cell),
            has_backlog=any(map(needs_processing, cell.unread())),
        )
        self._schedule_expiry()
        return decision

    def _schedule_expiry(self) -> None:
        """Release old failures even if no new one follows: their tracebacks refer to the crashed instances."""
        if self._expiry_scheduled or self._policy.next_expiry == inf:
            return
        self._expiry_scheduled = True
        weak = weakref.ref(self)  # the timer may outlive the supervisor

        def expire() -> None:
            if (supervisor := weak()) is not None:
                supervisor._expiry_scheduled = False
                supervisor._policy.expire(trio.current_time())
                supervisor._schedule_expiry()

        self.context.cell_.system.timers.add(self._policy.next_expiry + EXPIRY_SLACK, expire)

    @handles(ChildDown)
    async def on_child_down(self, msg: ChildDown) -> None:
        """Decide how to handle a child's exit, and execute the decision."""
        cell = msg.cell
        # The message is stale if the child has since terminated, or was halted or restarted with its siblings.
        if cell in self._children and cell.generation == msg.generation and cell.awaits_decision:
            if cell in self._escalated:  # This instance still runs, so the decision above was to resume.
                self._escalated.remove(cell)
                await self._decide(cell, msg.exit, "resume")
            elif cell.supervision != "decided":
                await self._decide(cell, msg.exit)
        await self._start_pending()

    async def _decide(self, cell: Cell, exit_: Exit, directive: Directive | None = None) -> None:
        decision = self._consult_policy(cell, exit_, directive)
        cell.supervision = "decided"
        cause = exit_.cause if isinstance(exit_.cause, Exception) else ChildEnded(cell.name)
        match decision:
            case Restart(halt=(), delay=delay):
                self._schedule(RestartDue({cell: None}, cause, is_group=False), delay)
                has_remote_resources = cell.remote_instance is not None and cell.remote_instance.has_resources
                if delay > 0 and (cell.resources is not None or cell.as_supervisor is not None or has_remote_resources):
                    decide(cell, "clear", cause)  # Its resources and children must not stay active in the backoff.
            case Restart(halt=to_halt, start=start, delay=delay):
                group = self._cells(start)  # before halting: meanwhile a name may pass to a new child
                await self._halt([cell, *self._cells(to_halt)], set(start), cause)
                halted = dict.fromkeys(member for member in group if member.awaits_decision)
                self._schedule(RestartDue(halted, cause, is_group=True), delay)
            case Resume():
                decide(cell, "resume")
            case RemoveChild():
                decide(cell, "forget")
            case Escalate():
                if self._final_directive(cell, decision.cause) == "stop":
                    decide(cell, "forget")
                else:
                    self._escalated.add(cell)
                    self.child_down(cell, exit_)
                raise decision.cause
            case GiveUp(causes=causes):
                decide(cell, "forget")
                self._has_given_up = True
                if cell in self._declared:
                    self._to_replace()[self._slot(self._declared[cell])] = cell
                strategy = self.strategy
                raise RestartLimitExceeded.flat(
                    self.context.path, strategy.max_restarts, strategy.within, causes
                ) from causes[-1]

    @handles(RestartDue)
    async def on_restart_due(self, msg: RestartDue) -> None:
        """Restart the children whose backoff is over."""
        self._begin_restart(msg)
        await self._start_pending()

    @handles(RestartWanted)
    async def on_restart_wanted(self, msg: RestartWanted) -> None:
        """Restart one child immediately, regardless of the strategy. This does not count toward the restart limit.

        For a child that waits to restart, this ends the backoff, also of the siblings that restart with it.
        """
        if self.is_in_backoff_(msg.cell):
            self._begin_restart(self._scheduled[msg.cell])
        elif msg.cell not in self._manual_restarts:  # In a task, so that a slow child delays no other child's restart.
            self._manual_restarts[msg.cell] = self.context.start_soon(self._restart_manually, msg.cell)
        await self._start_pending()

    async def _restart_manually(self, cell: Cell) -> None:
        """Restart a child after its current message. A group restart or a shutdown cancels this and takes over."""
        await trio.lowlevel.checkpoint_if_cancelled()
        if self.can_restart(cell):
            cause = RestartOrdered(cell.path)
            await self._halt_child(cell, cause)
            await trio.lowlevel.checkpoint_if_cancelled()
            decide(cell, "restart", cause)
        del self._manual_restarts[cell]

    def restart_of(self, cell: Cell) -> RestartKind | None:
        """Return the child's restart setting, or None if `cell` is not a live child."""
        spec = self._children.get(cell)
        return None if spec is None else spec.restart

    def can_restart(self, cell: Cell) -> bool:
        """Return whether a manual restart is possible: the child is running and is not *temporary*."""
        return self.restart_of(cell) not in (None, "temporary") and cell.state == "running" and cell.ending is None

    def is_in_backoff_(self, cell: Cell) -> bool:
        """Return whether the child is down and has a time at which it restarts."""
        return cell in self._scheduled

    def _schedule(self, due: RestartDue, delay: float) -> None:
        restart_at = trio.current_time() + delay
        for cell in due.cells:
            self._unschedule(cell)
            self._scheduled[cell] = due
            recovery_of(cell).restart_at = restart_at
            recovery_of(cell).last_restart = delay, cell.handled
            recovery_of(cell).cause = due.cause
        if delay > 0:
            box = self.context.cell_.mailbox
            due.timer = self.context.cell_.system.timers.add(restart_at, lambda: box.post(due))
        else:
            self._begin_restart(due)

    def _unschedule(self, cell: Cell) -> None:
        """Cancel the pending restart of this child only. The rest of its group stays scheduled."""
        self._pending_starts.pop(cell, None)
        if (manual := self._manual_restarts.pop(cell, None)) is not None:
            manual.cancel()
        due = self._scheduled.pop(cell, None)
        if due is not None:
            del due.cells[cell]
            if not due.cells and due.timer is not None:
                self.context.cell_.system.timers.cancel(due.timer)
                due.timer = None

    async def _halt(self, cells: list[Cell], restarted: set[str], cause: Exception) -> None:
        """Halt these children one at a time. Terminate those not in `restarted`, which are temporary."""
        for cell in cells:
            self._unschedule(cell)
            self._escalated.discard(cell)
            if cell.name not in restarted:
                await self._terminate([cell])
            elif not cell.is_draining:  # halting it would lose its mailbox
                await self._halt_child(cell, cause)

    async def _terminate(self, cells: list[Cell]) -> None:
        """Stop these children together, and kill each at its timeout. Those that are draining may finish."""
        now = trio.current_time()
        timeouts = {cell: self._shutdown.timeout(cell, now) for cell in cells if not cell.is_draining}
        for cell in timeouts:
            cell.end("stop")
        with waiting_for_cleanup(self.context.cell_, timeouts):
            for cell in sorted(timeouts, key=timeouts.__getitem__):
                with trio.move_on_at(min(self._halt_by, now + timeouts[cell])):
                    await cell.wait_ended()
                log_timeout(cell)
                cell.end("kill")
            for cell in timeouts:
                await cell.wait_ended()

    async def _halt_child(self, cell: Cell, cause: Exception) -> None:
        halt(cell, cause)
        now, nested = trio.current_time(), cell.as_supervisor
        until = min(self._halt_by, now + self._shutdown.timeout(cell, now))
        with waiting_for_cleanup(self.context.cell_, [cell]):
            if nested is not None and cell.is_ready:  # Its own work can be interrupted, and its children have timeouts.
                spec = self._children.get(cell)
                nested._halt_by = self._halt_by if spec is None or spec.shutdown is None else until
            else:
                with trio.move_on_at(until):
                    await wait_halted(cell)
            if cell.halting:
                log_timeout(cell)
            halt_now(cell)
            await wait_halted(cell)
        if cell.awaits_decision:
            cell.supervision = "decided"

    def _begin_restart(self, due: RestartDue) -> None:
        for cell in list(due.cells):
            self._unschedule(cell)
            if due.is_group:
                self._pending_starts[cell] = due.cause
            else:
                restart(cell, due.cause)

    async def _start_pending(self) -> None:
        """Continue a group restart, starting each child after the previous one is ready."""
        while self._pending_starts and not self._has_undecided_start():
            cell, cause = self._pending_starts.popitem(last=False)
            decide(cell, "restart", cause)
            # A failed start posts its own `ChildDown`. Later children wait until that is decided.
            self._failed_start = None if await _wait_restarted(cell) else cell

    def _has_undecided_start(self) -> bool:
        failed = self._failed_start
        return failed is not None and failed.supervision != "decided" and failed.awaits_decision

    def _cells(self, keys: tuple[str, ...]) -> list[Cell]:
        by_key = {cell.name: cell for cell in self._children}
        return [by_key[key] for key in keys if key in by_key]

    # -- shutdown

    def begin_drain_(self) -> None:
        """Let the children carry out their own restarts, which they do only if they have messages. Idempotent."""
        own = self.context.cell_
        self.is_draining_ = True
        for cell in self._children:
            if not own.has_instance and own.recovery is not None:  # They are down for this supervisor's backoff.
                recovery_of(cell).restart_at = max(recovery_of(cell).restart_at, own.recovery.restart_at)
            decide(cell, "end")
        own.changed()

    async def end_children_(self, mode: StopMode) -> None:
        """Stop the children in order, unless `mode` is kill. The caller kills what is left."""
        if mode != "drain":  # These children wait for a decision from above, which will not come now.
            for cell in self._escalated:
                decide(cell, "forget")
        if mode == "kill":
            return
        for manual in self._manual_restarts.values():
            manual.cancel()
        # A channel client's actors serve other actors until those have stopped, for which `before_stop_` waits. This
        # supervisor handles no messages meanwhile, so a child that crashes must restart by itself, as in a drain.
        self.is_in_use_ = self.before_stop_ is not None and self.context.system.stopping.is_set()
        if self.context.cell_.ending == "drain" or self.is_in_use_:
            self.begin_drain_()
        if self.before_stop_ is not None:
            await self.before_stop_()
        self.is_in_use_ = False
        await self._shutdown.run(self.is_independent_)

    def is_independent_(self, cell: Cell) -> bool:
        """Return whether no sibling relies on this child, so that it can stop together with the others of its kind.

        A server's thousand connections would otherwise each get a thousandth of the time.
        """
        spec = self._children[cell]
        is_added_temporary = spec.restart == "temporary" and cell not in self._declared
        return spec.is_pool_member_ or (is_added_temporary and self.strategy.kind == "one_for_one")

    def timeout_of_(self, cell: Cell) -> float | None:
        """Return the `Child.shutdown` of a live child."""
        spec = self._children.get(cell)
        return None if spec is None else spec.shutdown

    def escalate_child_stop_(self) -> None:
        """Forward a stronger stop mode to the children that are already stopping."""
        self._shutdown.escalate()


async def _wait_until_up(cell: Cell) -> None:
    """Make a draining actor that is down restart, and wait for that. A supervisor that stays down has its children."""
    while cell.state in ("starting", "restarting"):
        if (nested := cell.as_supervisor) is not None and nested.is_draining_:
            for child, _ in nested.children:
                await _wait_until_up(child)
            return
        recovery_of(cell).restart_waiters += 1
        cell.mailbox.wake()
        try:
            await cell.wait_change()
        finally:
            recovery_of(cell).restart_waiters -= 1


async def _wait_restarted(cell: Cell) -> bool:
    with TrackedWait(lambda: [(cell,)] if cell.state == "starting" and is_starting(cell) else []):
        return await wait_restarted(cell)
