"""Backpressure for routers: wait until any member of a group can accept a message."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, final

import trio

from actors._core._deadlock import TrackedWait
from actors._errors import AskCycle

if TYPE_CHECKING:
    from actors._core._deadlock import Edge
    from actors._core._ref import Ref

    from ._group import Group

MAX_RETRIES = 3
"""After losing a free slot to other senders this often, a sender joins that member's queue so that it cannot starve."""


@final
class GroupBackpressure:
    """The senders that are blocked because every member of a group is full or restarting.

    They are served in order. Only the first watches the mailboxes, so a free slot wakes one task.
    """

    def __init__(self, group: Group[Any]) -> None:
        self._group = group
        self._lock = trio.StrictFIFOLock()
        self._changed = trio.Event()
        self._watched: set[Ref[Any]] = set()

    def wake(self) -> None:
        """Make the first blocked sender check the members again."""
        self._changed.set()

    async def wait_for_member(self) -> Ref[Any] | None:
        """Wait for a member to send to. Return None if the group is empty or the wait would deadlock."""
        try:
            with TrackedWait(self._edges):
                async with self._lock:
                    return await self._watch_members()
        except AskCycle:
            return None  # sending to any one member raises the error that fits the call

    async def _watch_members(self) -> Ref[Any] | None:
        retries = 0
        while members := self._group.members:
            for ref in members:
                if ref.box_.is_available:
                    return ref
            for ref in members:
                if ref not in self._watched:
                    if retries >= MAX_RETRIES and ref.box_.is_running:
                        return ref
                    self._watch(ref)
            self._changed = trio.Event()
            await self._changed.wait()
            retries += 1
        return None

    def _watch(self, ref: Ref[Any]) -> None:
        def notify() -> None:
            self._watched.discard(ref)
            self.wake()

        self._watched.add(ref)
        ref.box_.watch_space(notify)

    def _edges(self) -> list[Edge]:
        members = self._group.members
        if not members or any(ref.box_.is_available for ref in members):
            return []
        return [tuple(ref.box_.cell for ref in members)]
