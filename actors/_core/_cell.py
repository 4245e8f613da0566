"""The state of one actor that survives restarts, and the operations that other tasks perform on it.

The cell owns the ref, the mailbox and the position in the tree. `_runner` runs its incarnations. The states and
transitions are in `_cell_state`.
"""

from __future__ import annotations

import logging
import weakref
from itertools import chain
from math import inf
from threading import get_ident
from typing import TYPE_CHECKING, Any

import trio
from trio.lowlevel import Abort, current_task, reschedule, wait_task_rescheduled

from actors._errors import ActorCrashed, ActorStopped, MessageRefused, WrongThread, combine_failures
from actors._mailbox._queue import (
    INLINE,
    NO_HANDLERS,
    NO_ITEM,
    NONE_INLINE,
    MessageQueue,
    SystemEnvelope,
    is_abandoned,
    timer_of,
    uncharge,
)
from lifecycle import TaskRecord
from lifecycle._util._error_observers import report_received
from lifecycle._util._exceptions import clear_locals

from ._asks import PendingAsks
from ._cell_extras import CellExtras
from ._cell_state import STOP_SEVERITY, TRANSITIONS
from ._current import CURRENT
from ._message import Exit
from ._ref import Ref

if TYPE_CHECKING:
    import contextvars
    from collections.abc import Iterable

    from actors._mailbox._queue import MessageEnvelope
    from actors._mailbox._settings import Mailbox
    from actors._supervision._supervisor import Supervisor
    from lifecycle import StopMode, TaskGroup, TaskKind

    from ._actor import Actor
    from ._body import Body
    from ._cell_state import (
        InstanceState,
        LoopSignal,
        Shortfall,
        State as State,
        StopOrigin,
        SupervisionState,
        SupervisorDecision,
    )
    from ._context import ActorContext
    from ._message import DeadReason
    from ._namespace import ChildNamespace
    from ._reply import Ask, DeferredReply
    from ._system import System

UNAVAILABLE_LOAD = 1_000_000
"""The load penalty for an actor that is not running, so that routers choose it last."""


class Cell(TaskRecord):
    """The internal representation of an actor. Applications use `Ref` and `ActorContext` instead."""

    __slots__ = (
        "__weakref__",
        "_context",
        "_extras",
        "_ref",
        "_waiters",
        "abandoned",
        "accepts",
        "asks",
        "async_handlers",
        "awaited",
        "body",
        "cause",
        "child_group",
        "current",
        "decision",
        "ending",
        "exit",
        "failures",
        "generation",
        "handled",
        "inline_error",
        "inline_expires_at",
        "instance",
        "mailbox",
        "namespace",
        "outer_nurseries",
        "scope",
        "shortfall",
        "signal",
        "since",
        "state",
        "stop_origin",
        "supervision",
        "supervisor",
        "sync_handlers",
        "system",
        "target",
        "vars",
    )  # fmt: skip

    kind: TaskKind = "actor"
    task: trio.lowlevel.Task | None

    def __init__(
        self,
        name: str,
        namespace: ChildNamespace,
        body: Body,
        spec: Mailbox,
        supervisor: Supervisor | None,
        group: TaskGroup,
    ) -> None:
        super().__init__(name, group)
        system = namespace.system
        self.namespace: ChildNamespace = namespace
        self.system: System = system
        self.body: Body = body
        self.supervisor: Supervisor | None = supervisor
        self.mailbox: MessageQueue = create_mailbox(spec, self)
        self._ref: Ref[Any] | None = None
        self.child_group: TaskGroup | None = None
        # The state machine; see `_cell_state`.
        self.state: State = "starting"
        self.instance: InstanceState = "never_started"
        self.ending: StopMode | None = None
        self.stop_origin: StopOrigin | None = None
        self.supervision: SupervisionState = "undecided"
        self.decision: SupervisorDecision | None = None
        self.signal: LoopSignal | None = None
        self.shortfall: Shortfall | None = None
        # The current incarnation.
        self.generation: int = 0
        self.target: Actor[Any] | None = None
        self.sync_handlers: dict[type[object], Any] = {}
        self.async_handlers: dict[type[object], Any] = {}
        self.accepts: tuple[type[object], ...] | None = None
        self.vars: contextvars.Context = None  # type: ignore[assignment]  # set by the task, before anything reads it
        self.scope: trio.CancelScope | None = None
        """The scope that cancels the current handler. A class actor creates it only once it needs to await."""
        self.outer_nurseries: int = 0
        """The number of nurseries that are open around the message loop."""
        # The message being processed.
        self.current: MessageEnvelope | None = None
        self.since: float = 0.0
        self.handled: int = 0
        self.abandoned: int = 0
        self.inline_error: Exception | None = None
        self.inline_expires_at: float = inf
        """The `Ask.expires_at` of the current inline ask, which has no `Ask` object."""
        self.asks: PendingAsks | None = None
        # Termination.
        self.failures: list[Exception] | None = None
        """The failures of this incarnation, including those of its unsupervised children."""
        self.exit: Exit | None = None
        self.cause: Exception | None = None
        """The reason for the pending restart."""
        self._waiters: list[trio.lowlevel.Task] | None = None
        self.awaited: int = 0
        """The number of tasks in `wait_ended`, including those that are rescheduled but have not resumed."""
        self._context: ActorContext[Any] | None = None
        self._extras: CellExtras | None = None

    # -- state machine

    def enter(self, state: State) -> None:
        """Move to `state`."""
        assert state in TRANSITIONS[self.state], f"invalid transition of {self.path}: {self.state} -> {state}"
        self.state = state

    def reset_signal(self) -> None:
        """Prepare to enter the message loop. Only a request to leave carries over."""
        self.signal = "leave" if self.supervision == "halting" or self.failures else None

    def end_inbox(self) -> None:
        """Record that the body has read its inbox to the end."""
        if self.instance == "started":
            self.instance = "inbox_ended"

    def discard_instance(self) -> None:
        """Release the instance before a restart."""
        self.instance = "discarded"
        self.target = None

    def break_cycles(self) -> None:
        """Let reference counting free a terminated actor. One that has a ref or extras needs the garbage collector."""
        if self._ref is None:
            self._context = None
            self.mailbox.cell = weakref.proxy(self)
            if CURRENT.get() is self:  # an abandoned coroutine is closed in another context
                CURRENT.set(None)

    @property
    def is_ready(self) -> bool:
        """Whether the first start has succeeded."""
        return self.instance != "never_started"

    @property
    def has_instance(self) -> bool:
        """Whether the current instance has started and has not been discarded."""
        return self.instance in ("started", "inbox_ended")

    @property
    def stop_requested(self) -> bool:
        """Whether a stop, drain or kill was requested from outside the actor."""
        return self.stop_origin == "external"

    @property
    def halting(self) -> bool:
        """Whether the supervisor is ending this incarnation in order to restart it."""
        return self.supervision == "halting"

    @property
    def leave(self) -> bool:
        """Whether this incarnation must end before it takes another message."""
        return self.supervision == "halting" or bool(self.failures)

    # -- inspection

    @property
    def path(self) -> str:
        return self.namespace.path_of(self.name)

    @property
    def place(self) -> str:
        return f"{self.system.service.path.rstrip('/')}{self.path}"

    @property
    def ref(self) -> Ref[Any]:
        """The actor's only ref, created on first use."""
        if self._ref is None:
            self.mailbox.cell = self  # A ref keeps the cell alive through the mailbox, also after `break_cycles`.
            self._ref = Ref(self.mailbox)
        return self._ref

    @property
    def context(self) -> ActorContext[Any]:
        """The actor's context, created on first use to save memory."""
        if self._context is None:
            self._context = self.system.new_context_(self)
        return self._context

    @property
    def extras(self) -> CellExtras:
        """The rarely used state (watches, timers, stash, dependents), created on first use."""
        if self._extras is None:
            self._extras = CellExtras(self)
        return self._extras

    @property
    def extras_if_any(self) -> CellExtras | None:
        """`extras`, or None if it has not been created."""
        return self._extras

    def load(self) -> int:
        """Return the number of queued and in-flight messages, plus a penalty if the actor is not running."""
        return self.mailbox.depth + (self.current is not None) + (0 if self.state == "running" else UNAVAILABLE_LOAD)

    def describe(self) -> str:
        item = self.current
        if item is None:
            doing = "waiting for its children to stop" if self.waits_for_children else self.state
            return f"{doing}, {self.mailbox.depth} queued"
        message, _, _ = item
        return f"handling {type(message).__qualname__} for {self.age:.3f} s, {self.mailbox.depth} queued"

    @property
    def original_instance(self) -> Actor[Any] | None:
        """The instance that the factory created, regardless of `become`."""
        return self.target if self._extras is None else self._extras.original_instance()

    @property
    def age(self) -> float:
        """Seconds spent on the current message. Synchronous handlers are not timed: no task can observe them."""
        message, _, _ = self.current or NO_ITEM
        if self.current is None or type(message) in self.sync_handlers:
            return 0.0
        return max(0.0, trio.current_time() - self.since)

    @property
    def waits_for_children(self) -> bool:
        """Whether the actor is stopping and still has running children."""
        return self.state == "stopping" and self.child_group is not None and not self.child_group.over

    @property
    def waits(self) -> bool:
        """Whether the actor is down and waiting for its supervisor's decision."""
        return self.state == "restarting" and self.decision is None

    @property
    def is_restart_decided(self) -> bool:
        """Whether the actor is carrying out the supervisor's decision to restart or resume."""
        return self.state == "restarting" and self.decision in ("clear", "restart", "resume")

    @property
    def is_awaited(self) -> bool:
        """Whether a watcher or a waiting task will observe the actor's termination."""
        return bool(self.awaited or self._waiters) or (self._extras is not None and bool(self._extras.watchers))

    @property
    def is_draining(self) -> bool:
        """Whether a drain was requested from outside. The actor then carries out its own restarts."""
        return self.stop_requested and self.ending == "drain"

    def unread(self) -> Iterable[MessageEnvelope]:
        """Iterate over the messages in the mailbox and the stash."""
        return chain(self.mailbox.control, self.mailbox.data, () if self._extras is None else self._extras.stashed)

    def backlog(self) -> int:
        """Count the unread messages that a drain must process: all but notices, timer ticks and abandoned asks."""
        if self._extras is None and not self.mailbox.depth:
            return 0
        return sum(
            not (isinstance(item, SystemEnvelope) or timer_of(item) or is_abandoned(item)) for item in self.unread()
        )

    def check_thread(self) -> None:
        """Raise `WrongThread` unless the caller runs in the thread of the actor's system."""
        if self.mailbox.slice.thread != get_ident():
            raise WrongThread(self.path)

    def owns_task(self, task: trio.lowlevel.Task) -> bool:
        """Return whether `task` is the actor's task or belongs to a nursery opened in it."""
        above: trio.lowlevel.Task | None = task
        while above is not None and above is not self.task:
            above = above.parent_nursery.parent_task if above.parent_nursery is not None else None
        return above is not None

    def must_await(self, task: trio.lowlevel.Task) -> bool:
        """Return whether the actor cannot take its next message while `task` is blocked.

        That holds for the actor's own task and for nurseries opened by the current handler, but not for nurseries
        around the message loop.
        """
        nursery: trio.Nursery | None = None
        above = task
        own = self.task
        while above is not own:
            nursery = above.parent_nursery
            if nursery is None:
                return False
            above = nursery.parent_task
        if nursery is None:
            return True
        if self.state == "starting" and (self.target is None or "__call__" in self.target.hooks_):
            return False  # the body has not reached its loop, so this nursery may be around it
        return nursery not in above.child_nurseries[: self.outer_nurseries]

    def is_below(self, other: Cell) -> bool:
        """Return whether this actor is a descendant of `other`."""
        namespace = self.namespace
        while namespace.cell is not None:
            if namespace.cell is other:
                return True
            namespace = namespace.cell.namespace
        return False

    # -- waiting for state changes

    async def wait_ready(self) -> None:
        """Wait until the first start succeeds or the actor terminates."""
        while self.instance == "never_started" and self.exit is None:
            await self.wait_change()

    async def wait_ended(self) -> Exit:
        """Wait until the actor terminates. This is a checkpoint."""
        if self.exit is not None:
            await trio.lowlevel.checkpoint()
            return self.exit
        self.awaited += 1
        try:
            while self.exit is None:
                await self.wait_change()
        finally:
            self.awaited -= 1
        return self.exit

    async def wait_halted(self) -> None:
        """Wait until the incarnation has been cleaned up, or the actor drains or terminates."""
        while self.exit is None and not self.waits and not self.is_draining:
            await self.wait_change()

    @property
    def is_starting(self) -> bool:
        """Whether a start or restart is in progress that the supervisor waits for."""
        return self.state in ("starting", "restarting") and not self.waits and not self.is_draining

    async def wait_restarted(self) -> bool:
        """Wait for a restart to finish. Return False if it failed and needs another supervisor decision."""
        while self.is_starting:
            await self.wait_change()
        return not self.waits

    async def wait_decision(self) -> SupervisorDecision:
        """Wait for the supervisor's decision. Runs in the actor's own task."""
        self.changed()
        while self.decision is None:
            await self.wait_change()
        return self.decision

    async def wait_change(self) -> None:
        """Wait for the next call of `changed`. Cancellable."""
        task = current_task()
        waiters = self._waiters
        if waiters is None:
            waiters = self._waiters = []
        waiters.append(task)

        def abort(_: object) -> Abort:
            waiters.remove(task)
            return Abort.SUCCEEDED

        await wait_task_rescheduled(abort)

    def changed(self) -> None:
        """Wake every task in `wait_change`."""
        waiters = self._waiters
        if waiters is not None:
            self._waiters = None
            for task in waiters:
                reschedule(task)

    # -- current incarnation

    def bind(self, target: Actor[Any]) -> None:
        """Dispatch subsequent messages to the handlers of `target`."""
        table = target.handlers_
        self.target = target
        self.sync_handlers = table.sync_handlers
        self.async_handlers = table.async_handlers
        tracer = self.system.tracer
        if tracer is not None:
            from ._trace_hooks import traced_handlers

            self.sync_handlers, self.async_handlers = traced_handlers(tracer, self, table)
        if self.mailbox.charged:
            from actors._mailbox._budgeted import charged_handlers

            self.sync_handlers, self.async_handlers = charged_handlers(self)
        target.context = self.context
        if self.mailbox.inline is not NO_HANDLERS:
            self.dispatch_inline()

    def started_loop(self) -> None:
        """Record that the message loop of a class actor is starting."""
        assert self.task is not None
        self.outer_nurseries = len(self.task.child_nurseries)
        self.dispatch_inline()

    def dispatch_inline(self) -> None:
        """Allow callers to run synchronous handlers inline while the loop is parked, if the settings permit it."""
        target = self.target
        if target is not None and not self.mailbox.closed:
            inline = self.body.inline and target.inline and not self.mailbox.charged
            self.mailbox.inline = target.handlers_.sync_handlers if inline else NONE_INLINE

    def ready(self) -> None:
        """Mark the incarnation as started, and notify the spawner and the supervisor."""
        self.instance = "started"
        self.enter("running")
        if self.mailbox.waiting:
            self.mailbox.admit()  # wakes the routers that skipped this actor
        if self.supervisor is not None:
            if not self.halting:
                self.cause = None  # its traceback refers to the crashed instance
            self.supervisor.child_ready(self)
        self.changed()

    def mark_handler_start(self) -> None:
        """Record when async processing of the current message began."""
        self.since = self.system.clock_()

    # -- crashes

    def crashed(self, exc: Exception) -> Exit:
        """Count an unhandled exception and fail the incarnation with it."""
        self.failures = [exc, *(self.failures or ())]
        self.system.count_crash(self, exc)
        return self.fail()

    def fail(self) -> Exit:
        """Fail the current message with the recorded failures, and return the exit. Queued messages are kept."""
        self.mailbox.inline = NO_HANDLERS
        cause = combine_failures(self.failures or [])
        self.extras.record_crash(cause)
        if self.supervisor is not None and self.is_ready:  # it is logged, and the supervisor keeps it
            clear_locals(cause)
        item, self.current = self.current, None
        if item is not None:
            uncharge(item)
            message, sender, ask = item
            if ask is not None:
                ask.fail(ActorCrashed(self.path, message, cause))
            elif not isinstance(item, SystemEnvelope):
                self.dead_letter(message, sender, "crashed")
        return Exit("failed", cause)

    def crashed_inline(self, item: MessageEnvelope, exc: BaseException) -> None:
        """Hand an exception from an inline handler to the actor's task, which crashes before its next message.

        Raise the error for the caller. If the handler had already stashed or deferred the message, return instead,
        because the reply is still pending.
        """
        stashed = self.current is not item
        self.current = None
        if not isinstance(exc, Exception):
            raise exc
        self.mailbox.inline = NO_HANDLERS
        self.inline_error = exc
        self.mailbox.wake()
        if not stashed:
            message, sender, _ = item
            if sender is INLINE:  # a remote message may be a tell
                report_received(exc)
            raise ActorCrashed(self.path, message, exc) from exc

    def raise_inline_error(self) -> None:
        """Raise the exception of an inline handler, if there is one, in the actor's own task."""
        fault, self.inline_error = self.inline_error, None
        if fault is not None:
            raise fault

    def task_failed(self, exc: Exception) -> None:
        """Crash the actor because one of its background tasks or timers has raised `exc`."""
        self.system.count_crash(self, exc)
        self.child_failed([exc])

    def cleanup_timed_out(self, name: str) -> None:
        """Record that the hook or cleanup block `name` was cancelled by its deadline."""
        self.shortfall = self.shortfall or "cleanup_timed_out"
        self.system.note_cut(self, name)

    def drain_failed(self, unprocessed: int) -> None:
        """Record that a drain discards accepted messages, which makes the shutdown report unhealthy."""
        self.shortfall = "messages_left"
        self.system.log_(self, logging.ERROR, "did not finish draining (unprocessed messages: %d)", unprocessed)

    def child_failed(self, causes: list[Exception]) -> None:
        """Fail this actor because an unsupervised child failed, as a failing task does to its nursery."""
        self.failures = [*(self.failures or ()), *causes]
        self.signal = "leave"
        if self.scope is not None:
            self.scope.cancel()
        self.mailbox.wake()

    def exit_with_failures(self, exit_: Exit) -> Exit:
        """Return `exit_`, or a failed exit if further failures have been recorded since it was created."""
        failures = self.failures
        cause = exit_.cause
        if not failures or (cause is failures[0] and len(failures) == 1):
            return exit_
        known: object = getattr(cause, "exceptions", ())
        return exit_ if known == tuple(failures) else Exit("failed", combine_failures(failures))

    # -- asks

    def on_ask_abandoned(self, ask: Ask) -> None:
        """Handle a cancelled ask: skip it if it is queued, or cancel its running handler unless that is shielded."""
        _, _, current = self.current or NO_ITEM
        if self._extras is not None and ask in self._extras.forwarded:
            self._extras.forwarded[ask]()
        elif current is not ask:
            self.mailbox.forget(ask)
            if self._extras is not None:
                self._extras.ask_abandoned()
        elif self.scope is not None and self.body.may_interrupt(self, ask.message):
            self.signal = "abandoned"
            self.system.interrupts.cancel(self.scope)

    def begin_ask(self, ask: Ask) -> PendingAsks | None:
        """Track an outgoing ask if it blocks this actor. Raise `AskCycle` if it would deadlock."""
        asks = self._blocking_asks()
        if asks is not None:
            asks.begin(self, ask)
        return asks

    def note_ask(self, ask: Ask) -> PendingAsks | None:
        """Track an outgoing ask that the receiver has already accepted, without a deadlock check."""
        asks = self._blocking_asks()
        if asks is not None:
            asks.add(ask)
        return asks

    def _blocking_asks(self) -> PendingAsks | None:
        if not self.must_await(current_task()):
            return None
        if self.asks is None:
            self.asks = PendingAsks()
        return self.asks

    def refuse(self, item: MessageEnvelope) -> None:
        """Reject an unsupported message: record a dead letter and fail its ask with `MessageRefused`."""
        self.current = None
        uncharge(item)
        message, sender, ask = item
        self.dead_letter(message, sender, "refused")
        if ask is not None:
            ask.fail(MessageRefused(self.path, type(message)))

    def adopt_subclass(self, item: MessageEnvelope) -> bool:
        """Register a base class's handler for this message class and requeue the message. Return False if none fits."""
        self.current = None
        message, _, _ = item
        if self.target is None or not self.target.handlers_.adopt(type(message)):
            return False
        if self.system.tracer is not None or self.mailbox.charged:
            self.bind(self.target)  # the table in use is a copy
        self.mailbox.put_back([item])
        return True

    def dead_letter(self, message: object, sender: Cell | None, reason: DeadReason) -> None:
        """Record a message that will never be processed."""
        if self.system.census is not None:
            self.system.census.dead_letter(self)
        self.system.dead_letters.add(self, message, sender, reason)

    def skip(self, item: MessageEnvelope) -> None:
        """Discard an abandoned ask and release its budget permit."""
        self.abandoned += 1
        uncharge(item)

    def discard(self, item: MessageEnvelope, reason: DeadReason) -> None:
        """Discard an accepted message. An ask fails with `ActorStopped`; a tell becomes a dead letter."""
        uncharge(item)
        message, sender, ask = item
        if ask is not None:
            ask.fail(ActorStopped(self.path, self.exit))
            if ask.abandoned:
                self.abandoned += 1
        elif not isinstance(item, SystemEnvelope):
            self.dead_letter(message, sender, reason)

    # -- stopping and restarting

    def request_stop(self, mode: StopMode) -> TaskGroup | None:
        return self._request_end(mode, explicit=True, in_turn=True)

    def end(self, mode: StopMode, *, explicit: bool = True, in_turn: bool = False) -> None:
        """Ask the actor to stop. A stronger mode overrides an earlier, weaker one.

        `explicit` is False when the actor stops itself. With `in_turn`, the request waits for its dependents.
        """
        below = self._request_end(mode, explicit, in_turn)
        if below is not None:
            below.close(mode)

    def _request_end(self, mode: StopMode, explicit: bool, in_turn: bool) -> TaskGroup | None:
        """Record a stop request. Return the children's task group if the caller must close it immediately."""
        if self.exit is not None:
            return None
        weaker = self.ending is not None and STOP_SEVERITY[mode] <= STOP_SEVERITY[self.ending]
        if weaker and (self.stop_requested or not explicit):
            return None
        extras = self._extras
        if extras is not None and in_turn and mode != "kill" and extras.postpone_end(mode, explicit):
            return None
        self.stop_origin = "external" if explicit else self.stop_origin or "self"
        if not weaker:
            self.ending = mode
            self.close_mailbox()
            if mode != "drain":
                self.mailbox.flush("killed" if mode == "kill" else "stopped")
            if self.scope is not None and (mode == "kill" or self.body.interrupt_on_stop or self.state == "restarting"):
                self.signal = "leave"
                self.scope.cancel()
        if self.state == "restarting" and self.stop_requested:
            self.decide("end")
            self.changed()
        self.mailbox.wake()
        if mode == "kill":
            return self.child_group
        if self.state == "stopping" and not weaker and self.body.escalate_child_stop(self):
            return self.child_group
        return None

    def reopen(self) -> None:
        """Undo a self-requested stop, because the supervisor is restarting the actor."""
        if not self.stop_requested and self.ending is not None:
            self.ending = self.stop_origin = None
            self.mailbox.reopen()

    def decide(self, decision: SupervisorDecision, cause: Exception | None = None) -> None:
        """Deliver the supervisor's decision if the actor is waiting for one. `cause` is the reason for a restart."""
        if self.waits:
            self.decision = decision
            if cause is not None:
                self.cause = cause
            self.changed()

    def halt(self, cause: Exception) -> None:
        """End the incarnation after the current message, then wait for the supervisor. The mailbox is kept."""
        if self.waits:
            self.decide("clear", cause)
        elif self.state in ("starting", "running") or self.is_restart_decided:
            self.cause = cause
            self.supervision = "halting"
            self.signal = self.signal or "leave"
            self.mailbox.inline = NO_HANDLERS
            self.mailbox.wake()

    def halt_now(self) -> None:
        """Force a pending `halt` by cancelling the current handler."""
        if self.halting and self.scope is not None:
            self.signal = "leave"
            self.scope.cancel()

    def discard_current(self, cause: Exception | None = None) -> None:
        """Discard the message whose handler was cancelled. `cause` is given if a restart cancelled it."""
        item, self.current = self.current, None
        if item is None:
            return
        message, sender, ask = item
        if sender is not INLINE:
            if cause is not None and ask is not None:
                ask.fail(ActorCrashed(self.path, message, cause))
            self.discard(item, "killed")

    @property
    def is_leaving(self) -> bool:
        """Whether the mailbox is closed permanently. A supervised actor that stopped itself may still restart."""
        return self.exit is not None or (self.mailbox.closed and (self.stop_requested or self.supervisor is None))

    def close_mailbox(self) -> None:
        """Close the mailbox. If that is permanent, leave all groups and topics."""
        self.mailbox.close()
        if self._extras is not None and self.is_leaving:
            self._extras.leave()

    def later(self, message: object) -> DeferredReply[Any]:
        """Defer the reply to the current message."""
        return self.extras.later(message)

    def deferred_inline(self) -> Ask:
        """Return the `Ask` created when an inline handler deferred or stashed its message."""
        return self.extras.take_inline_ask()

    def forget_later(self, ask: Ask) -> None:
        """Stop tracking a deferred reply that has been sent."""
        if self._extras is not None:
            self._extras.laters.discard(ask)

    def on_later_dropped(self, ask: Ask) -> None:
        """Handle a `DeferredReply` that was garbage collected without a reply."""
        self.extras.on_later_dropped(ask)


def create_mailbox(spec: Mailbox, cell: Cell) -> MessageQueue:
    """Create an actor's message queue. Budget and tracing support are imported only when needed."""
    system = cell.system
    if system.tracer is not None:
        from actors._mailbox._traced import create_traced_mailbox

        return create_traced_mailbox(spec, cell)
    if spec.budget is None:
        return MessageQueue(spec, cell, system.slice, system.control_types)
    from actors._mailbox._budgeted import BudgetedMessageQueue

    return BudgetedMessageQueue(spec, spec.budget, cell, system.slice, system.control_types)
