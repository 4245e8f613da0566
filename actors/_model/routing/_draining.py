"""Keep routers away from the members on nodes that are shutting down, which refuse new requests.

Design: Such a *draining* member stays in its group, so that it still gets broadcasts. Most routers skip it at once.
`hash_by` does so only once the member is idle, because a message to the next owner of a key would overtake the
member's backlog. Until then the senders that can wait do so, and tells go to the member, which still accepts them.
"""

from typing import Any, Final, final
from weakref import WeakSet, WeakValueDictionary

import trio

from actors._model.core._cell import Cell
from actors._model.core._internals import cell_of
lazy from actors._model.core._ref import Ref

lazy from ._group import Group

IDLE_POLL_INTERVAL: Final = 0.02
"""Seconds between checks of a draining member's load, which is reported no more often."""


@final
class MemberNode:
    """The state of another node that routers need."""

    def __init__(self) -> None:
        self.is_draining = False
        self.awaits_reply = False
        """Whether it has waited long for this node. Waiting for its members could then be a deadlock."""
        self.groups: WeakSet[Group[Any]] = WeakSet()

    def begin_drain(self) -> None:
        """Record that the node is shutting down."""
        self.is_draining = True
        for group in list(self.groups):
            group.reset_routes_()


class RemoteMember(Cell):
    """An actor of another node."""

    __slots__ = ()

    @property
    def node(self) -> MemberNode:
        raise NotImplementedError

    def is_idle(self) -> bool:
        """Return whether the actor is known to have handled all messages that this node has sent to it."""
        raise NotImplementedError

    def has_refused(self, error: Exception) -> bool:
        """Return whether the request that raised `error` certainly has not reached a handler."""
        raise NotImplementedError


@final
class DrainingMembers[M]:
    """The members of one group that its routers avoid. They avoid none if all are draining."""

    def __init__(self, group: Group[M]) -> None:
        self.group = group
        self._without_keys: set[Ref[M]] = set()
        self._turns: WeakValueDictionary[Ref[M], trio.StrictFIFOLock] = WeakValueDictionary()
        """The senders that wait for each member, of which only the first polls."""

    def forget(self, ref: Ref[M]) -> None:
        """Remove a member that has left."""
        self._without_keys.discard(ref)

    def routable(self, *, may_skip: bool) -> tuple[Ref[M], ...]:
        """Return the members among which a route chooses."""
        members = self.group.members
        staying = tuple(ref for ref in members if _draining(ref) is None)
        if len(staying) in (0, len(members)):
            return members
        return staying if may_skip else tuple(ref for ref in members if ref not in self._without_keys)

    def _avoided(self, ref: Ref[M]) -> RemoteMember | None:
        if (cell := _draining(ref)) is None or not self.group.members:
            return None
        is_any_staying = _draining(self.group.routable_(True)[0]) is None
        return cell if is_any_staying else None

    def move_keys_if_idle(self, ref: Ref[M]) -> bool:
        """Give the keys of an avoided member to the others if it is idle. Return whether they have moved."""
        if (cell := self._avoided(ref)) is None or not cell.is_idle():
            return False
        self._without_keys.add(ref)
        self.group.reset_routes_()
        return True

    def must_wait_for(self, ref: Ref[M]) -> bool:
        """Return whether a message for one of the member's keys must wait until they move."""
        cell = self._avoided(ref)
        return cell is not None and not cell.node.awaits_reply and ref in self.group.routable_(False)

    async def wait_for(self, ref: Ref[M]) -> None:
        """Wait until `must_wait_for` is false."""
        async with self._turns.setdefault(ref, trio.StrictFIFOLock()):
            while self.must_wait_for(ref) and not self.move_keys_if_idle(ref):  # noqa: ASYNC110
                await trio.sleep(IDLE_POLL_INTERVAL)

    def may_ask_another(self, ref: Ref[M], error: Exception, *, may_skip: bool) -> bool:
        """Return whether a request has failed only because it crossed the news of the shutdown."""
        cell = self._avoided(ref)
        return cell is not None and cell.has_refused(error) and (may_skip or not cell.node.awaits_reply)


def _draining(ref: Ref[Any]) -> RemoteMember | None:
    cell = cell_of(ref)
    return cell if isinstance(cell, RemoteMember) and cell.node.is_draining else None
