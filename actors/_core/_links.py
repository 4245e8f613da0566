"""The ties that end when an actor terminates: watches, group memberships, exit callbacks and shutdown dependencies.

Watches and dependencies are recorded at both ends, so that whichever actor terminates first can remove the other end,
and no live actor accumulates references to terminated ones.
"""

from __future__ import annotations

import logging
from math import inf
from typing import TYPE_CHECKING, Any, final

from actors._errors import ActorStopped, HandlerMissing, InvalidSetting, MessageRefused, WrongThread
from lifecycle._util._error_observers import report_received

from ._cell_state import STOP_SEVERITY
from ._message import Terminated

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from lifecycle import StopMode

    from ._cell import Cell
    from ._ref import Ref


@final
class Links:
    """The ties of one actor, local or remote."""

    __slots__ = (
        "_cell", "_has_warned", "_postpone_timer_set", "_postponed", "dependents", "exit_callbacks", "groups", "needs",
        "stands_for", "watchers", "watching",
    )  # fmt: skip

    def __init__(self, cell: Cell) -> None:
        self._cell = cell
        self.watchers: dict[Cell, object] = {}
        """The actors that watch this one, each with its notification, or None for `Terminated`."""
        self.watching: set[Cell] = set()
        self.stands_for: Collection[Cell] = ()
        """The senders whose messages count as this actor's, so that they arrive before its termination notice."""
        self.groups: list[Callable[[Ref[Any]], None]] = []
        """The functions that remove this actor from its groups and topics."""
        self.exit_callbacks: list[Callable[[Cell], None]] = []
        """Called once at termination, before watchers are notified."""
        self.needs: tuple[Cell, ...] = ()
        self.dependents: set[Cell] = set()
        self._postponed: tuple[StopMode, bool] | None = None
        self._postpone_timer_set = False
        self._has_warned = False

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
        elif cell not in (watchers := links_of(other).watchers):
            watchers[cell] = message
            self.watching.add(other)
        elif not self._has_warned and not _is_same(watchers[cell], message):
            self._has_warned = True
            text = "already watches %s with another message, which stays in effect. Call unwatch() before watch()."
            cell.system.log_(cell, logging.WARNING, text, other.path)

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
        if other.links is not None:
            other.links.watchers.pop(self._cell, None)
        self._cell.mailbox.take_notices(other)
        if self._cell.deferred is not None:
            self._cell.deferred.remove_notices(other)

    def unwatch_all(self) -> None:
        """Cancel all watches. Notifications that are already queued stay."""
        for other in self.watching:
            if other.links is not None:
                other.links.watchers.pop(self._cell, None)
        self.watching.clear()

    # -- termination

    @property
    def is_end_postponed(self) -> bool:
        """Whether a stop request waits for the dependents."""
        return self._postponed is not None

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

    def leave_groups(self) -> None:
        """Leave all groups and topics."""
        groups, self.groups = self.groups, []
        for leave in groups:
            leave(self._cell.ref)

    def ended(self) -> None:
        """Notify the watchers and remove all ties, after the actor has terminated."""
        cell = self._cell
        endings, self.exit_callbacks = self.exit_callbacks, []
        for ending in endings:
            ending(cell)
        watchers, self.watchers = self.watchers, {}
        for watcher, message in watchers.items():
            if watcher.links is not None:
                watcher.links.watching.discard(cell)
            watcher.mailbox.post(_notice(cell, message), cell)
        self.unwatch_all()
        self.leave_groups()
        for needed in self.needs:
            links_of(needed)._dependent_ended(cell)
        self.needs = ()


def links_of(cell: Cell) -> Links:
    """Return `cell.links`, creating it on first use."""
    if cell.links is None:
        cell.links = Links(cell)
    return cell.links


def _is_same(one: object, other: object) -> bool:
    try:
        return one is other or bool(one == other)
    except Exception:
        return False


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
        links_of(cell).needs = needs
        for needed in needs:
            links_of(needed).dependents.add(cell)


def _must_end_before(cell: Cell) -> set[Cell]:
    """Return the actors whose shutdown precedes that of `cell`: ancestors, dependents and theirs, transitively."""
    found: set[Cell] = set()
    todo = [cell]
    while todo:
        each = todo.pop()
        above = each.namespace.cell
        waited_for = [] if each.links is None else list(each.links.dependents)
        for other in [*waited_for, *(child for one in waited_for for child in _children(one))]:
            if other not in found:
                found.add(other)
                todo.append(other)
        if above is not None and above not in found:
            found.add(above)
            todo.append(above)
    return found


def _children(cell: Cell) -> list[Cell]:
    return [] if cell.children is None else list(cell.children.names.values())
