"""The ties that end when an actor terminates: watches, group memberships and exit callbacks.

Watches are recorded at both ends, so that whichever actor terminates first can remove the other end, and no live actor
accumulates references to terminated ones.
"""

import logging
from collections.abc import Callable, Collection
from typing import Any, final

from actors._errors import HandlerMissing, MessageRefused, WrongThread
from lifecycle._util._error_observers import report_received

from ._message import Terminated
lazy from ._cell import Cell
lazy from ._ref import Ref


@final
class Links:
    """The ties of one actor, local or remote."""

    __slots__ = ("_cell", "_has_warned", "exit_callbacks", "groups", "stands_for", "watchers", "watching")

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
                cell.mailbox.post(_notice(other, message, cell), other)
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
        if other.exit is None:
            return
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
            watcher.mailbox.post(_notice(cell, message, watcher), cell)
        self.unwatch_all()
        self.leave_groups()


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


def _notice(ended: Cell, message: object, watcher: Cell) -> object:
    assert ended.exit is not None
    report_received(ended.exit.cause, watcher)
    return Terminated(ended.ref, ended.exit) if message is None else message
