"""Optional actor state: children, watches, timers, the stash, deferred replies, behaviors and dependents.

It is allocated on first use, so that simple actors stay small.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import TYPE_CHECKING, Any, final

import attrs
import trio
from trio.lowlevel import current_task, in_trio_task

from actors._errors import (
    ActorCrashed,
    ActorStopped,
    HandlerMissing,
    InvalidSetting,
    MessageRefused,
    NoReply,
    NotCurrentMessage,
    StashFull,
    WrongThread,
    combine_failures,
)
from actors._mailbox._queue import INLINE, NO_ITEM, BudgetedEnvelope, SystemEnvelope, is_abandoned, uncharge
from lifecycle._util._error_observers import report_received
from lifecycle._util._text import describe_error

from ._actor import Actor
from ._cell_state import STOP_SEVERITY
from ._current import CURRENT
from ._message import Terminated
from ._namespace import ChildNamespace
from ._reply import Ask, DeferredReply, UnawaitedRequest

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._mailbox._queue import MessageEnvelope
    from lifecycle import StopMode

    from ._cell import Cell
    from ._deadlock import TrackedWait
    from ._message import Exit
    from ._ref import Ref
    from ._timers import Timer


@attrs.frozen
class CrashSummary:
    """A crash as text. Keeping the exception would keep everything in its frames alive."""

    problem: str
    at: float
    """The time of the crash, on Trio's clock."""


@final
class CellExtras:
    """The rarely used part of a `Cell`."""

    __slots__ = (
        "_abandoned",
        "_behaviors",
        "_cell",
        "_inline_ask",
        "_original",
        "_postpone_timer_set",
        "_postponed",
        "_stash",
        "children",
        "crash",
        "dependents",
        "exit_callbacks",
        "forwarded",
        "groups",
        "laters",
        "needs",
        "restart_at",
        "restart_waiters",
        "timers",
        "waits",
        "watchers",
        "watching",
    )  # fmt: skip

    def __init__(self, cell: Cell) -> None:
        self._cell = cell
        self.children: ChildNamespace | None = None
        self.crash: CrashSummary | None = None
        """The most recent crash or failed job, for diagnostics. Survives restarts."""
        self.watchers: dict[Cell, object] = {}
        self.watching: set[Cell] = set()
        self.timers: set[Timer] = set()
        self.laters: set[Ask] = set()
        self.forwarded: dict[Ask, Callable[[], object]] = {}
        """Asks forwarded to another process, each with a callback for when the caller cancels."""
        self.dependents: set[Cell] = set()
        self.groups: list[Callable[[Ref[Any]], None]] = []
        self.exit_callbacks: list[Callable[[Cell], None]] = []
        """Called once at termination, before watchers are notified."""
        self.needs: tuple[Cell, ...] = ()
        self.waits: dict[TrackedWait, None] = {}
        """The waits other than asks that block this actor, for deadlock detection."""
        self.restart_at: float = -inf
        """The end of the latest restart backoff, on Trio's clock."""
        self.restart_waiters: int = 0
        """The number of draining siblings that cannot restart before this actor has."""
        self._abandoned = 0
        """An upper bound for the number of abandoned asks in the stash."""
        self._original: Actor[Any] | None = None
        self._behaviors: list[Actor[Any]] = []
        self._stash: deque[MessageEnvelope] = deque()
        self._inline_ask: Ask | None = None
        self._postponed: tuple[StopMode, bool] | None = None
        self._postpone_timer_set = False

    def record_crash(self, cause: BaseException) -> None:
        self.crash = CrashSummary(describe_error(cause), trio.current_time())

    def original_instance(self) -> Actor[Any] | None:
        """Return the instance that the factory created. Its hooks apply even after `become`."""
        return self._cell.target if self._original is None else self._original

    def child_namespace(self) -> ChildNamespace:
        """Return the namespace for this actor's children, creating it on first use."""
        if self.children is None:
            self.children = ChildNamespace(self._cell.system, self._cell, transparent=self._cell.body.transparent)
        return self.children

    # -- deferred replies

    def later(self, message: object) -> DeferredReply[Any]:
        """Finish processing `message` and return a handle for replying later."""
        item = self._take_current(message)
        uncharge(item)
        ask = self._ask_of(item)
        ask.deferred = True
        self.laters.add(ask)
        return DeferredReply(ask)

    def on_later_dropped(self, ask: Ask) -> None:
        """Fail an ask whose `DeferredReply` was garbage collected without a reply."""
        self.laters.discard(ask)
        cell = self._cell
        cause = None
        if cell.supervisor is not None and cell.state != "stopping":
            # A crash kills the background tasks, and so drops their `DeferredReply`s, before `end_incarnation` can fail
            # them.
            cause = combine_failures(cell.failures) if cell.failures else cell.cause
        ask.fail(NoReply(cell.path, ask.message) if cause is None else ActorCrashed(cell.path, ask.message, cause))

    def take_inline_ask(self) -> Ask:
        """Return and clear the `Ask` created when an inline handler deferred or stashed its message."""
        ask, self._inline_ask = self._inline_ask, None
        assert ask is not None
        return ask

    def _take_current(self, message: object) -> MessageEnvelope:
        cell = self._cell
        item = cell.current
        current, sender, _ = item or NO_ITEM
        if item is None or (message is not None and current is not message):
            raise NotCurrentMessage(cell.path, type(message))
        cell.current = None
        if sender is INLINE:
            cell.handled += 1  # the loop counts only queued messages
        return item

    def _ask_of(self, item: MessageEnvelope) -> Ask:
        message, sender, ask = item
        if sender is INLINE:
            ask = self._inline_ask = Ask(message, self.sender_of(item), self._cell, self._cell.inline_expires_at)
        elif ask is None:
            ask = UnawaitedRequest(message, sender, self._cell)
            ask.abandoned = True  # sent with tell or send, so no caller is waiting
        return ask

    # -- stash

    def stash(self) -> None:
        """Move the current message to the stash."""
        cell = self._cell
        limit = cell.mailbox.spec.limit
        if len(self._stash) >= limit:
            self._purge_stash()
        if len(self._stash) >= limit:
            raise StashFull(cell.path, limit)
        item = self._take_current(None)
        message, sender, _ = item
        if sender is INLINE:
            ask = self._ask_of(item)
            item = (message, ask.sender, ask)
        elif isinstance(item, BudgetedEnvelope):
            item.stashed = True
        self._stash.append(item)

    @property
    def stashed(self) -> Iterable[MessageEnvelope]:
        """The stashed messages, oldest first."""
        return self._stash

    def ask_abandoned(self) -> None:
        """Purge the stash when half of it may be abandoned asks, which takes amortized constant time."""
        if self._stash:
            self._abandoned += 1
            if 2 * self._abandoned > len(self._stash):
                self._purge_stash()

    def _purge_stash(self) -> None:
        self._abandoned = 0
        for _ in range(len(self._stash)):
            item = self._stash.popleft()
            if not is_abandoned(item):
                self._stash.append(item)
                continue
            if isinstance(item, BudgetedEnvelope):
                item.stashed = False
            self._cell.skip(item)

    def unstash_all(self) -> int:
        """Move stashed messages to the front of the mailbox, and return their number."""
        items = list(self._stash)
        cell = self._cell
        if cell.mailbox.closed and (cell.ending != "drain" or cell.state == "stopping"):
            self.discard_stash()
        elif items:
            self._stash.clear()
            cell.mailbox.put_back(items)
        return len(items)

    def discard_stash(self) -> None:
        """Discard all stashed messages."""
        while self._stash:
            item = self._stash.popleft()
            if isinstance(item, BudgetedEnvelope):
                item.stashed = False
            self._cell.discard(item, "stopped")

    def sender_of(self, item: MessageEnvelope) -> Cell | None:
        """Return the sender of the current message. For an inline ask, that is the actor of the running task."""
        _, sender, _ = item
        if sender is not INLINE:
            return sender
        return current_task().context.get(CURRENT) if in_trio_task() else None  # aio.ask has no Trio task

    # -- behaviors

    def become(self, behaviour: Actor[Any], replace: bool) -> None:
        """See `ActorContext.become`."""
        cell = self._cell
        if cell.target is None:
            raise InvalidSetting(f"become() requires a class actor, but {cell.path} is a function actor")
        self._original = self.original_instance()
        if not replace:
            self._behaviors.append(cell.target)
        cell.bind(behaviour)

    def unbecome(self) -> bool:
        """Restore the previous behavior. Return False if there is none."""
        if not self._behaviors:
            return False
        self._cell.bind(self._behaviors.pop())
        return True

    # -- watches

    def watch(self, other: Cell, message: object) -> None:
        """Subscribe to one notification when `other` terminates."""
        cell = self._cell
        if other.mailbox.slice.thread != cell.mailbox.slice.thread:
            raise WrongThread(other.path)
        self._check_accepts(Terminated if message is None else type(message))
        if other.exit is not None:
            if not cell.mailbox.has_notice(other):
                cell.mailbox.post(_notice(other, message), other)
        elif cell not in other.extras.watchers:
            other.extras.watchers[cell] = message
            self.watching.add(other)

    def _check_accepts(self, told: type[object]) -> None:
        cell = self._cell
        target = cell.target
        if target is not None and "__call__" not in target.hooks_:
            if not target.handlers_.takes(told):
                raise HandlerMissing(type(target), (told,))
        elif cell.accepts is not None and not issubclass(told, cell.accepts):
            raise MessageRefused(cell.path, told)

    def unwatch(self, other: Cell) -> None:
        """Cancel a watch, including a notification that is already queued or stashed."""
        self.watching.discard(other)
        if other.extras_if_any is not None:
            other.extras_if_any.watchers.pop(self._cell, None)
        self._cell.mailbox.take_notices(other)
        kept = [item for item in self._stash if not (isinstance(item, SystemEnvelope) and item.about is other)]
        self._stash = deque(kept)

    def _unwatch_all(self) -> None:
        for other in self.watching:
            if other.extras_if_any is not None:
                other.extras_if_any.watchers.pop(self._cell, None)
        self.watching.clear()

    # -- termination

    def postpone_end(self, mode: StopMode, explicit: bool) -> bool:
        """Postpone a stop request until the dependents have stopped. Return False if there are none."""
        if not self.dependents:
            return False
        before = self._postponed
        if before is not None:
            mode = max(mode, before[0], key=STOP_SEVERITY.__getitem__)
            explicit = explicit or before[1]
        self._postponed = (mode, explicit)
        cell = self._cell
        share = cell.group.deadline.work - cell.system.now()
        if share < inf and not self._postpone_timer_set:
            # Dependents get half of the remaining time. The rest is for this actor and its own dependencies.
            self._postpone_timer_set = True
            cell.system.timers.call_after(max(0.0, share / 2), self.end_postponed)
        return True

    def end_postponed(self) -> None:
        """Apply the postponed stop request, because the dependents have stopped or timed out."""
        postponed, self._postponed = self._postponed, None
        if postponed is not None:
            self.dependents.clear()
            self._cell.end(postponed[0], explicit=postponed[1])

    def _dependent_ended(self, dependent: Cell) -> None:
        self.dependents.discard(dependent)
        if not self.dependents:
            self.end_postponed()

    def end_incarnation(self, exit_: Exit) -> None:
        """Prepare for a restart: fail deferred replies, cancel timers and watches, and requeue the stash."""
        cause = exit_.cause
        for ask in list(self.laters):
            path, message = self._cell.path, ask.message
            ask.fail(NoReply(path, message) if cause is None else ActorCrashed(path, message, cause))
        self.laters.clear()
        self.end_timers()
        self._unwatch_all()
        self._behaviors.clear()
        self._original = None
        self.unstash_all()
        self._cell.mailbox.take_notices()

    def leave(self) -> None:
        """Leave all groups and topics."""
        groups, self.groups = self.groups, []
        for leave in groups:
            leave(self._cell.ref)

    def end_timers(self) -> None:
        """Cancel all timers."""
        for timer in list(self.timers):
            timer.cancel()

    def ended(self, exit_: Exit) -> None:
        """Notify watchers and release everything, after the actor has terminated."""
        cell = self._cell
        self.discard_stash()
        for ask in list(self.laters):
            ask.fail(NoReply(cell.path, ask.message))
        self.laters.clear()
        self.end_timers()
        endings, self.exit_callbacks = self.exit_callbacks, []
        for ending in endings:
            ending(cell)
        watchers, self.watchers = self.watchers, {}
        for watcher, message in watchers.items():
            if watcher.extras_if_any is not None:
                watcher.extras_if_any.watching.discard(cell)
            watcher.mailbox.post(_notice(cell, message), cell)
        self._unwatch_all()
        self.leave()
        for needed in self.needs:
            needed.extras._dependent_ended(cell)
        self.needs = ()
        self._behaviors.clear()
        self._original = None


def _notice(ended: Cell, message: object) -> object:
    assert ended.exit is not None
    report_received(ended.exit.cause)
    return Terminated(ended.ref, ended.exit) if message is None else message


def declare_needs(cell: Cell, needs: tuple[Cell, ...]) -> None:
    """Make a shutdown stop `needs` only after `cell` has stopped, or half of the remaining time has passed.

    Raise `ActorStopped` if a dependency has terminated, and `InvalidSetting` if it must stop before `cell`.
    """
    first = _must_end_before(cell) if needs else set[Cell]()
    for needed in needs:
        if needed.exit is not None:
            raise ActorStopped(needed.path, needed.exit)
        if needed in first:
            raise InvalidSetting(
                f"Circular shutdown dependency: {cell.path} cannot need {needed.path}, which must stop first. Remove"
                " it from needs."
            )
    if needs:
        cell.extras.needs = needs
        for needed in needs:
            needed.extras.dependents.add(cell)


def _must_end_before(cell: Cell) -> set[Cell]:
    """Return the actors whose shutdown precedes that of `cell`: ancestors, dependents and theirs, transitively."""
    found: set[Cell] = set()
    todo = [cell]
    while todo:
        each = todo.pop()
        above = each.namespace.cell
        waited_for = [] if each.extras_if_any is None else list(each.extras_if_any.dependents)
        for other in [*waited_for, *(child for one in waited_for for child in _children(one))]:
            if other not in found:
                found.add(other)
                todo.append(other)
        if above is not None and above not in found:
            found.add(above)
            todo.append(above)
    return found


def _children(cell: Cell) -> list[Cell]:
    namespace = None if cell.extras_if_any is None else cell.extras_if_any.children
    return [] if namespace is None else list(namespace.names.values())
