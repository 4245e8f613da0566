"""The cell: one actor's identity, which outlives its restarts, and what may be asked of it from outside its task.

The ref, the mailbox and the place in the tree belong to the cell and stay. What runs in it, life after life, is in
`_runner`. The states and transitions are in `_cell_state`.
"""

from __future__ import annotations

import logging
from itertools import chain
from threading import get_ident
from typing import TYPE_CHECKING, Any

import trio
from trio.lowlevel import Abort, current_task, reschedule, wait_task_rescheduled

from actors._errors import ActorCrashed, ActorStopped, MessageRefused, WrongThread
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

from ._asks import PendingAsks
from ._cell_state import TRANSITIONS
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
    from ._cell_extras import CellExtras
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
    from ._reply import Ask, Later
    from ._system import System

UNAVAILABLE_LOAD = 1_000_000
"""What an actor that waits for its restart counts as, for those who choose among several."""

STOP_SEVERITY = {"drain": 1, "stop": 2, "kill": 3}


class Cell(TaskRecord):
    """An actor, as the framework sees it. Application code has its `Ref` and its `ActorContext`."""

    __slots__ = (
        "_context",
        "_extras",
        "_waiters",
        "abandoned",
        "accepts",
        "asks",
        "async_handlers",
        "awaited",
        "body",
        "box",
        "cause",
        "current",
        "ending",
        "exit",
        "failures",
        "generation",
        "handled",
        "inline_error",
        "instance",
        "node",
        "outer_nurseries",
        "own",
        "ref",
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
        "verdict",
    )  # fmt: skip

    kind: TaskKind = "actor"
    task: trio.lowlevel.Task | None

    def __init__(
        self,
        name: str,
        node: ChildNamespace,
        body: Body,
        spec: Mailbox,
        supervisor: Supervisor | None,
        group: TaskGroup,
    ) -> None:
        super().__init__(name, group)
        system = node.system
        self.node: ChildNamespace = node
        self.system: System = system
        self.body: Body = body
        self.supervisor: Supervisor | None = supervisor
        self.box: MessageQueue = create_mailbox(spec, self)
        self.ref: Ref[Any] = Ref(self.box)
        self.own: TaskGroup | None = None
        # The state machine; see `_cell_state`.
        self.state: State = "starting"
        self.instance: InstanceState = "never_started"
        self.ending: StopMode | None = None
        self.stop_origin: StopOrigin | None = None
        self.supervision: SupervisionState = "undecided"
        self.verdict: SupervisorDecision | None = None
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
        """What cancels the message in hand. A class actor has none before its first message that may await."""
        self.outer_nurseries: int = 0
        """Nurseries that the body has open around its loop."""
        # The message in hand.
        self.current: MessageEnvelope | None = None
        self.since: float = 0.0
        self.handled: int = 0
        self.abandoned: int = 0
        self.inline_error: Exception | None = None
        self.asks: PendingAsks | None = None
        # The end.
        self.failures: list[Exception] | None = None
        """What this life has failed with: its own exception, and those of children without a supervisor."""
        self.exit: Exit | None = None
        self.cause: Exception | None = None
        """The reason for the pending restart."""
        self._waiters: list[trio.lowlevel.Task] | None = None
        self.awaited: int = 0
        """How many tasks wait for the end, whether they wait at this moment or are about to look again."""
        self._context: ActorContext[Any] | None = None
        self._extras: CellExtras | None = None

    # -- the state machine

    def enter(self, state: State) -> None:
        """Move to `state`."""
        assert state in TRANSITIONS[self.state], f"invalid transition of {self.path}: {self.state} -> {state}"
        self.state = state

    def reset_signal(self) -> None:
        """Prepare to enter the message loop. Only a request to leave carries over."""
        self.signal = "leave" if self.leave else None

    def end_inbox(self) -> None:
        """Record that the body has read its inbox to the end."""
        if self.instance == "started":
            self.instance = "inbox_ended"

    def discard_instance(self) -> None:
        """Release the instance before a restart."""
        self.instance = "discarded"
        self.target = None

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

    # -- what it is

    @property
    def path(self) -> str:
        return self.node.path_of(self.name)

    @property
    def place(self) -> str:
        return f"{self.system.service.path.rstrip('/')}{self.path}"

    @property
    def context(self) -> ActorContext[Any]:
        """Made on first use: an idle actor that never looks at it has none."""
        if self._context is None:
            from ._context import ActorContext

            self._context = ActorContext(self)
        return self._context

    @property
    def extras(self) -> CellExtras:
        """Watches, timers, stash, dependents: what most actors have none of."""
        if self._extras is None:
            from ._cell_extras import CellExtras

            self._extras = CellExtras(self)
        return self._extras

    @property
    def extras_if_any(self) -> CellExtras | None:
        """The extras, if there are any."""
        return self._extras

    def load(self) -> int:
        """How much it has to do: messages queued or in hand, and many more while it takes none."""
        return self.box.depth + (self.current is not None) + (0 if self.state == "running" else UNAVAILABLE_LOAD)

    def describe(self) -> str:
        item = self.current
        if item is None:
            doing = "waiting for the end of its children" if self.waits_for_children else self.state
            return f"{doing}, {self.box.depth} queued"
        message, _, _ = item
        return f"handling {type(message).__qualname__} for {self.age:.3f} s, {self.box.depth} queued"

    @property
    def original_instance(self) -> Actor[Any] | None:
        """The object that this life began with, whatever has taken over its messages since."""
        return self.target if self._extras is None else self._extras.original_instance()

    @property
    def age(self) -> float:
        """Seconds since the message in hand was taken. A sync_handlers handler notes no time: nobody else runs meanwhile."""
        message, _, _ = self.current or NO_ITEM
        if self.current is None or type(message) in self.sync_handlers:
            return 0.0
        return max(0.0, trio.current_time() - self.since)

    @property
    def waits_for_children(self) -> bool:
        """Whether the actor itself is done and what is below it is not."""
        return self.state == "stopping" and self.own is not None and not self.own.over

    @property
    def waits(self) -> bool:
        """Whether no life runs, and the supervisor has not said yet what comes next."""
        return self.state == "restarting" and self.verdict is None

    @property
    def is_restart_decided(self) -> bool:
        """Whether the actor is carrying out the supervisor's verdict to restart or resume."""
        return self.state == "restarting" and self.verdict in ("clear", "restart", "resume")

    @property
    def is_awaited(self) -> bool:
        """Whether somebody will be told of the end: a watcher, or a task that waits for it."""
        return bool(self.awaited or self._waiters) or (self._extras is not None and bool(self._extras.watchers))

    @property
    def is_draining(self) -> bool:
        """Whether a drain was requested from outside. The actor then carries out its own restarts."""
        return self.stop_requested and self.ending == "drain"

    def unread(self) -> Iterable[MessageEnvelope]:
        """Iterate over the messages in the mailbox and the stash."""
        return chain(self.box.control, self.box.data, () if self._extras is None else self._extras.stashed)

    def backlog(self) -> int:
        """Count the unread messages that a drain must process: all but notices, timer ticks and abandoned asks."""
        if self._extras is None and not self.box.depth:
            return 0
        return sum(
            not (isinstance(item, SystemEnvelope) or timer_of(item) or is_abandoned(item)) for item in self.unread()
        )

    def check_thread(self) -> None:
        """Raise `WrongThread` unless the caller runs in the thread of the actor's system."""
        if self.box.slice.thread != get_ident():
            raise WrongThread(self.path)

    def owns_task(self, task: trio.lowlevel.Task) -> bool:
        """Whether `task` runs the actor's body, or belongs to a nursery that the body has open."""
        above: trio.lowlevel.Task | None = task
        while above is not None and above is not self.task:
            above = above.parent_nursery.parent_task if above.parent_nursery is not None else None
        return above is not None

    def must_await(self, task: trio.lowlevel.Task) -> bool:
        """Whether the actor takes no further message before `task` has gone on: it runs the body, or belongs to a
        nursery that was opened for the message in hand. One around the body's loop holds up nothing."""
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
        """Whether this actor is a descendant of `other`."""
        node = self.node
        while node.cell is not None:
            if node.cell is other:
                return True
            node = node.cell.node
        return False

    # -- waiting for it

    async def wait_ready(self) -> None:
        """Wait until the first start has succeeded, or the actor has ended."""
        while self.instance == "never_started" and self.exit is None:
            await self.wait_change()

    async def wait_ended(self) -> Exit:
        """Wait until the actor has ended. A checkpoint."""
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
        """Wait until no life runs and the last one is cleared away, or the actor has ended."""
        while self.exit is None and not self.waits and not self.is_draining:
            await self.wait_change()

    @property
    def is_starting(self) -> bool:
        """Whether a start or restart is in progress that the supervisor waits for."""
        return self.state in ("starting", "restarting") and not self.waits and not self.is_draining

    async def wait_restarted(self) -> bool:
        """Wait for the outcome of a restart. False when it has failed, and waits for the supervisor again."""
        while self.is_starting:
            await self.wait_change()
        return not self.waits

    async def wait_verdict(self) -> SupervisorDecision:
        """Wait for the word of the supervisor, in the actor's own task."""
        self.changed()
        while self.verdict is None:
            await self.wait_change()
        return self.verdict

    async def wait_change(self) -> None:
        """Wait until `changed` is called. A cancel point."""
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
        """Let those look again that wait for the actor."""
        waiters = self._waiters
        if waiters is not None:
            self._waiters = None
            for task in waiters:
                reschedule(task)

    # -- the present life

    def bind(self, target: Actor[Any]) -> None:
        """Let `target` handle the messages from now on."""
        table = target.handlers_
        self.target = target
        self.sync_handlers = table.sync_handlers
        self.async_handlers = table.async_handlers
        tracer = self.system.tracer
        if tracer is not None:
            from actors._telemetry._trace_hooks import traced_handlers

            self.sync_handlers, self.async_handlers = traced_handlers(tracer, self, table)
        if self.box.charged:
            from actors._mailbox._budgeted import charged_handlers

            self.sync_handlers, self.async_handlers = charged_handlers(self)
        target.context = self.context
        if self.box.inline is not NO_HANDLERS:
            self.dispatch_inline()

    def started_loop(self) -> None:
        """The loop of a class actor is about to take messages."""
        assert self.task is not None
        self.outer_nurseries = len(self.task.child_nurseries)
        self.dispatch_inline()

    def dispatch_inline(self) -> None:
        """From now on, askers may run the sync_handlers handlers while the loop is parked."""
        target = self.target
        if target is not None and not self.box.closed:
            inline = self.body.inline and target.inline and not self.box.charged
            self.box.inline = target.handlers_.sync_handlers if inline else NONE_INLINE

    def ready(self) -> None:
        """The body has started: it takes messages from now on."""
        self.instance = "started"
        self.enter("running")
        if self.box.waiting:
            self.box.admit()  # wakes the routers that skipped this actor
        if self.supervisor is not None:
            if not self.halting:
                self.cause = None  # its traceback refers to the crashed instance
            self.supervisor.child_ready(self)
        self.changed()

    def mark_handler_start(self) -> None:
        """A message goes into the hands of code that may await."""
        self.since = trio.current_time()

    # -- crashes

    def crashed(self, exc: Exception) -> Exit:
        """An exception has left the body: the life is over."""
        self.failures = [exc, *(self.failures or ())]
        self.system.count_crash(self, exc)
        return self.fail()

    def fail(self) -> Exit:
        """The life is over by its failures: answer for the message in hand. The others stay in the mailbox."""
        self.box.inline = NO_HANDLERS
        cause = combine_failures(self.failures or [])
        self.extras.record_crash(cause)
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
        """A handler raised on the asker's stack. The crash is dealt with in the actor's own task, before its next
        message. Raises what the asker gets; returns if the message had been put stashed, since its answer is still to
        come."""
        stashed = self.current is not item
        self.current = None
        if not isinstance(exc, Exception):
            raise exc
        self.box.inline = NO_HANDLERS
        self.inline_error = exc
        self.box.wake()
        if not stashed:
            message, _, _ = item
            raise ActorCrashed(self.path, message, exc) from exc

    def raise_inline_error(self) -> None:
        """Let the loop fail with what an inline handler raised."""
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
        """Record that a drain gives up accepted messages, which makes the shutdown report unhealthy."""
        self.shortfall = "messages_left"
        self.system.log_(self, logging.ERROR, "did not finish draining (unprocessed messages: %d)", unprocessed)

    def child_failed(self, causes: list[Exception]) -> None:
        """A child without a supervisor has failed: so does this actor, as a Trio task would in its nursery."""
        self.failures = [*(self.failures or ()), *causes]
        self.signal = "leave"
        if self.scope is not None:
            self.scope.cancel()
        self.box.wake()

    def exit_with_failures(self, exit_: Exit) -> Exit:
        """The same exit, or a failed one with all that has failed by now."""
        failures = self.failures
        cause = exit_.cause
        if not failures or (cause is failures[0] and len(failures) == 1):
            return exit_
        known: object = getattr(cause, "exceptions", ())
        return exit_ if known == tuple(failures) else Exit("failed", combine_failures(failures))

    # -- asks

    def on_ask_abandoned(self, ask: Ask) -> None:
        """An ask was cancelled. Unread, it is skipped; in hand, its handler is cancelled unless it is shielded."""
        _, _, current = self.current or NO_ITEM
        if self._extras is not None and ask in self._extras.forwarded:
            self._extras.forwarded[ask]()
        elif current is not ask:
            self.box.forget(ask)
            if self._extras is not None:
                self._extras.ask_abandoned()
        elif self.scope is not None and self.body.may_interrupt(self, ask.message):
            self.signal = "abandoned"
            self.system.interrupts.cancel(self.scope)

    def begin_ask(self, ask: Ask) -> PendingAsks | None:
        """The actor asks from its body: refuse what would wait for itself, and remember whom it waits for."""
        asks = self._blocking_asks()
        if asks is not None:
            asks.begin(self, ask)
        return asks

    def note_ask(self, ask: Ask) -> PendingAsks | None:
        """The actor waits for an ask that is in the other's hands already."""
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
        """The actor takes no such message: a dead letter with its sender, an error for an asker."""
        self.current = None
        uncharge(item)
        message, sender, ask = item
        self.dead_letter(message, sender, "refused")
        if ask is not None:
            ask.fail(MessageRefused(self.path, type(message)))

    def adopt_subclass(self, item: MessageEnvelope) -> bool:
        """A message of a class without a handler: let that of a base class take it, from now on."""
        self.current = None
        message, _, _ = item
        if self.target is None or not self.target.handlers_.adopt(type(message)):
            return False
        if self.system.tracer is not None or self.box.charged:
            self.bind(self.target)  # the table in use is a copy
        self.box.put_back([item])
        return True

    def dead_letter(self, message: object, sender: Cell | None, reason: DeadReason) -> None:
        """A message that nobody will handle."""
        if self.system.census is not None:
            self.system.census.dead_letter(self)
        self.system.dead_letters.add(self, message, sender, reason)

    def skip(self, item: MessageEnvelope) -> None:
        """A message whose asker has gone is not handled."""
        self.abandoned += 1
        uncharge(item)

    def discard(self, item: MessageEnvelope, reason: DeadReason) -> None:
        """A message of this mailbox that will not be handled."""
        uncharge(item)
        message, sender, ask = item
        if ask is not None:
            ask.fail(ActorStopped(self.path, self.exit))
            if ask.abandoned:
                self.abandoned += 1
        elif not isinstance(item, SystemEnvelope):
            self.dead_letter(message, sender, reason)

    # -- the end

    def request_stop(self, mode: StopMode) -> TaskGroup | None:
        return self._request_end(mode, explicit=True, in_turn=True)

    def end(self, mode: StopMode, *, explicit: bool = True, in_turn: bool = False) -> None:
        """Tell the actor to end; if `in_turn`, when those that need it have. Sync. A stronger request overrules a
        weaker one; others change nothing."""
        below = self._request_end(mode, explicit, in_turn)
        if below is not None:
            below.close(mode)

    def _request_end(self, mode: StopMode, explicit: bool, in_turn: bool) -> TaskGroup | None:
        """Returns the group of the children if they are to be told at once, and not by the actor when it has ended."""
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
            self.close_box()
            if mode != "drain":
                self.box.flush("killed" if mode == "kill" else "stopped")
            if self.scope is not None and (mode == "kill" or self.body.interrupt_on_stop or self.state == "restarting"):
                self.signal = "leave"
                self.scope.cancel()
        if self.stop_requested:
            self.decide("end")
            self.changed()
        self.box.wake()
        if mode == "kill":
            return self.own
        if self.state == "stopping" and not weaker and self.body.escalate_child_stop(self):
            return self.own
        return None

    def reopen(self) -> None:
        """The supervisor starts the actor again: the end that it asked for itself is done."""
        if not self.stop_requested and self.ending is not None:
            self.ending = self.stop_origin = None
            self.box.reopen()

    def decide(self, verdict: SupervisorDecision, cause: Exception | None = None) -> None:
        """The word to an actor that waits between two lives; `cause` is why it is restarted."""
        if self.waits:
            self.verdict = verdict
            if cause is not None:
                self.cause = cause
            self.changed()

    def halt(self, cause: Exception) -> None:
        """End the present life after the message in hand, clear it away, and wait for the supervisor. The mailbox stays
        as it is."""
        if self.waits:
            self.decide("clear", cause)
        elif self.state in ("starting", "running") or self.is_restart_decided:
            self.cause = cause
            self.supervision = "halting"
            self.signal = self.signal or "leave"
            self.box.inline = NO_HANDLERS
            self.box.wake()

    def halt_now(self) -> None:
        """End the present life by cancelling the message in hand."""
        if self.halting and self.scope is not None:
            self.signal = "leave"
            self.scope.cancel()

    def discard_current(self, cause: Exception | None = None) -> None:
        """The message in hand was cancelled; by a restart, if there is a `cause` for that."""
        item, self.current = self.current, None
        message, sender, ask = item or NO_ITEM
        if item is not None and sender is not INLINE:
            if cause is not None and ask is not None:
                ask.fail(ActorCrashed(self.path, message, cause))
            self.discard(item, "killed")

    @property
    def is_leaving(self) -> bool:
        """Whether the actor will never take messages again. One that has only stopped itself may be started again."""
        return self.exit is not None or (self.box.closed and (self.stop_requested or self.supervisor is None))

    def close_box(self) -> None:
        """Take nothing more."""
        self.box.close()
        if self._extras is not None and self.is_leaving:
            self._extras.leave()

    def later(self, message: object) -> Later[Any]:
        """Take the message out of hand and promise an answer to it."""
        return self.extras.later(message)

    def deferred_inline(self) -> Ask:
        """The ask that stands for a message which an inline handler has deferred or stashed."""
        return self.extras.take_inline_ask()

    def forget_later(self, ask: Ask) -> None:
        """A promised answer has been given."""
        if self._extras is not None:
            self._extras.laters.discard(ask)

    def on_later_dropped(self, ask: Ask) -> None:
        """A promise was dropped without an answer."""
        self.extras.on_later_dropped(ask)


def combine_failures(causes: list[Exception]) -> Exception:
    """The failure itself, or a flat group of several."""
    return causes[0] if len(causes) == 1 else ExceptionGroup("several failures of an actor and its children", causes)


def create_mailbox(spec: Mailbox, cell: Cell) -> MessageQueue:
    """The mailbox of an actor. What a budget needs is loaded only for one that has a budget."""
    system = cell.system
    if system.tracer is not None:
        from actors._mailbox._traced import create_traced_mailbox

        return create_traced_mailbox(spec, cell)
    if spec.budget is None:
        return MessageQueue(spec, cell, system.slice, system.control_types)
    from actors._mailbox._budgeted import BudgetedMessageQueue

    return BudgetedMessageQueue(spec, spec.budget, cell, system.slice, system.control_types)
