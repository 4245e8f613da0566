"""A node among those that have joined the same cluster: it is linked to all of them, and to nobody else."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final, final

import attrs
import trio

from actors._errors import InvalidSetting
from actors._supervision._child import Child
from leases import HoldingError, MemberInfo, StoreError
from transport.link import NotAMember, Redial, TcpAddress

from ._peers import NO_ADDRESS, RUN, ClusterPeers

if TYPE_CHECKING:
    from actors.node._node import Node
    from leases import Leases, Member, Members, Membership
    from transport.link import Peer

_log = logging.getLogger("tenure.actors.node")

MAX_JOIN_DELAY: Final = 2.0
"""Seconds between two attempts to join, at most."""


@attrs.frozen
class ClusterMember:
    """A node that is a member, as another one sees it."""

    name: str
    address: str
    capabilities: frozenset[str]
    metadata: Mapping[str, str] = attrs.field(hash=False)
    incarnation: int
    """Greater for each later life of the same name."""
    is_linked: bool
    """Whether messages cross now. True for the node itself."""


@final
class Cluster:
    """The nodes that have joined under one name, live, and this node's own place among them.

    A node that has a cluster is linked to its members only, and only while it is one itself. Run by a `ClusterKeeper`.

    Args:
        node: its `NodeSettings.cluster` names the cluster.
        leases: the store where members are written down; the same for all of them.
        address: where others reach this node, if that is not where it listens first.
        capabilities, metadata: what it tells of itself.
        ttl: seconds after which others give up a node that died or hangs without a word; at most as long this node
            goes on when the store cannot be reached.

    Raises `InvalidSetting` where the node listens at all addresses of its machine and `address` names none.
    """

    def __init__(
        self,
        node: Node,
        leases: Leases,
        *,
        address: str = "",
        capabilities: Iterable[str] = (),
        metadata: Mapping[str, str] | None = None,
        ttl: int = 15,
    ) -> None:
        listen = node.settings.listen
        if not address and listen and isinstance(listen[0], TcpAddress) and listen[0].host in ("0.0.0.0", "::"):
            raise InvalidSetting(
                f"{listen[0]} is a wildcard address. Pass address= with the address that peers should connect to."
            )
        self.node = node
        self.leases = leases
        self._address = address
        self._info = MemberInfo(node.name, address or NO_ADDRESS, frozenset(capabilities), metadata or {})
        self._ttl = ttl
        self._membership: Membership | None = None
        self._members = ClusterPeers(node)
        self._successor: Member | None = None
        """Another process that has joined under this node's name since."""
        self._is_open = False
        """Whether others may be linked: from the moment at which they can see that this node has joined."""
        self._change = trio.Event()
        node.gate = self

    def __repr__(self) -> str:
        state = "a member" if self.has_joined else "not a member"
        return f"<Cluster {self.name}, {len(self._members)} peers, {self.node.name} is {state}>"

    @property
    def name(self) -> str:
        """The cluster's name."""
        return self.node.settings.cluster

    @property
    def has_joined(self) -> bool:
        """Whether this node is a member now."""
        return self._membership is not None

    @property
    def members(self) -> tuple[ClusterMember, ...]:
        """Who is a member now, this node too, by name. Empty while this node is none."""
        if self._membership is None:
            return ()
        linked = {self.node.name, *self.node.others}
        members = [self._membership.member, *self._members.members]
        return tuple(
            _describe_member(member, member.name in linked) for member in sorted(members, key=lambda each: each.name)
        )

    async def until(self, predicate: Callable[[tuple[ClusterMember, ...]], object]) -> None:
        """Wait until `predicate(members)` is true: asked at once, and after each change. A checkpoint."""
        await trio.lowlevel.checkpoint()
        while True:
            change = self._change
            if predicate(self.members):
                return
            await change.wait()

    async def update(
        self, *, capabilities: Iterable[str] | None = None, metadata: Mapping[str, str] | None = None
    ) -> None:
        """Tell the others something else of this node, in place of what it told before; also when it joins again.

        Raises as `Membership.update`; nothing while it is no member."""
        if capabilities is not None:
            self._info = attrs.evolve(self._info, capabilities=frozenset(capabilities))
        if metadata is not None:
            self._info = attrs.evolve(self._info, metadata=metadata)
        await self._publish()

    def children(self) -> tuple[Child[Any], ...]:
        """All that has to run for it, to be supervised: leases, watches, the node and the cluster itself, by these
        names. Where some of it runs already, start `ClusterKeeper` and what is missing by yourself."""
        from actors.keepalive import LeaseKeepalive, WatchFollower
        from actors.node._keeper import NodeKeeper

        from ._keeper import ClusterKeeper

        return (
            Child[Any](LeaseKeepalive, self.leases.manager, name="leases"),
            Child[Any](WatchFollower, self.leases.hub, name="watches"),
            Child[Any](NodeKeeper, self.node, name="node"),
            Child[Any](ClusterKeeper, self, name="cluster"),
        )

    # -- its life

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Be a member until cancelled; started when it is one. `ClusterKeeper` runs it.

        Whoever has lost its membership joins again, as another run of the node. Raises what is the caller's mistake."""
        redial = Redial(most=MAX_JOIN_DELAY)
        is_ready = False

        def ready() -> None:
            nonlocal is_ready
            if not is_ready:
                is_ready = True
                task_status.started()

        while True:
            began = trio.current_time()
            try:
                async with self.leases.members(self.name) as seen:
                    successor = self._successor
                    await seen.until(lambda _: successor is None or self.node.name not in seen)  # noqa: B023
                    self._successor = None
                    await self._run_membership(seen, ready)
                    _log.error(
                        "Another process joined cluster %r as node %r. Waiting for it to leave.",
                        self.name,
                        self.node.name,
                    )
            except (StoreError, HoldingError) as error:
                _log.warning(
                    "Node %r is not a member of cluster %r. Rejoining after error: %s", self.node.name, self.name, error
                )
                await trio.sleep(redial.failed(trio.current_time() - began))

    async def _run_membership(self, seen: Members, ready: Callable[[], None]) -> None:
        """Be a member, until another process joins under the same name."""
        while not self.node.is_running:
            await self.node.change.wait()
        record = self._record(str(self.node.begin_anew()))
        self._is_open = True
        self._reconcile(seen)
        try:
            async with self.leases.join(record, cluster=self.name, ttl=self._ttl) as membership:
                unsubscribe = membership.lease.on_lost(partial(self.fence, "the local node lost its lease"))
                try:
                    self._membership = membership
                    self._reconcile(seen)
                    ready()
                    await self._follow(seen)
                finally:
                    unsubscribe()
                    self.fence("the local node left the cluster")
        finally:
            self.fence("the local node has not joined the cluster")

    async def _follow(self, seen: Members) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow_node)
            while self._successor is None:
                await seen.__anext__()
                self._reconcile(seen)
            nursery.cancel_scope.cancel()

    async def leave(self) -> None:
        """Take leave of the other members, so that what was told them still arrives. Nobody is linked after that."""
        self._is_open = False
        await self.node.part(self._members.forget())

    def fence(self, why: str) -> None:
        """This node is no member: cut all links to others, whose actors are lost here at once. Sync."""
        self._membership = None
        self._is_open = False
        for name in self._members.forget():
            self.node.give_up(name, why)
        self._notify_change()

    # -- who may be linked

    def admit(self, peer: Peer) -> None:
        """Raise `NotAMember` unless both are members. See `Gate`."""
        if not self._is_open:
            raise NotAMember(peer.address, f"node {self.node.name!r} is not a member of cluster {self.name!r}")
        self._members.admit(peer)

    def check(self) -> float:
        """Until when this node surely has its lease. See `Gate`: a process that was stopped learns here that it has
        lost it, before it does anything that others ask."""
        if self._membership is None:
            return 0.0
        try:
            self._membership.check()
        except HoldingError:
            self.fence("the local node lost its lease")
            return 0.0
        return self._membership.lease.deadline

    # -- what it sees

    def _reconcile(self, seen: Members) -> None:
        """Give up who is gone, and dial who is new."""
        if not self._is_open:
            return
        me = self.node.name
        mine = seen.get(me)
        if self._membership is not None and mine is not None and mine.incarnation > self._membership.incarnation:
            self._successor = mine
            return
        self._members.reconcile(seen, None if self._membership is None else self._membership.member)
        self._notify_change()

    async def _follow_node(self) -> None:
        """Dial anew when the node has started anew, tell where it listens now, and who is linked."""
        starts = self.node.starts
        while True:
            change = self.node.change
            if self.node.is_running and starts != self.node.starts:
                starts = self.node.starts
                self._members.redial_all()
                try:
                    await self._publish()
                except (StoreError, HoldingError) as error:
                    _log.warning("Cannot publish the address of node %r: %s", self.node.name, error)
            self._notify_change()
            await change.wait()

    def _record(self, run: str) -> MemberInfo:
        listens = self.node.addresses
        address = self._address or (str(listens[0]) if listens else NO_ADDRESS)
        return attrs.evolve(self._info, address=address, metadata={**self._info.metadata, RUN: run})

    async def _publish(self) -> None:
        membership = self._membership
        if membership is not None:
            info = self._record(membership.member.metadata[RUN])
            await membership.update(address=info.address, capabilities=info.capabilities, metadata=info.metadata)

    def _notify_change(self) -> None:
        self._change.set()
        self._change = trio.Event()


def _describe_member(member: Member, is_linked: bool) -> ClusterMember:
    metadata = {key: value for key, value in member.metadata.items() if key != RUN}
    return ClusterMember(member.name, member.address, member.capabilities, metadata, member.incarnation, is_linked)
