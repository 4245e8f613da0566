"""The actor that makes a node a member of its cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, final

import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Request
from actors._core._shutdown_order import wait_for_other_actors
from lifecycle._util._released_name import released_as

from ._cluster import ClusterMember

if TYPE_CHECKING:
    from ._cluster import Cluster


@final
class GetMembers(Request[tuple[ClusterMember, ...]]):
    """A request for `Cluster.members`."""

    shield: ClassVar[bool] = True


@released_as("ClusterKeeper")
class ClusterActor(Actor[GetMembers]):
    """The actor that runs a cluster: `Child(ClusterActor, cluster, name="cluster")`.

    It is ready once the node has joined, and needs the other actors in `Cluster.children`. At shutdown it remains a
    member while other actors are stopping, then leaves. After a crash the node rejoins, and peers see it as restarted.
    """

    outlasts_: ClassVar[int] = 1

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    async def started(self) -> None:
        ready = trio.Event()
        self.context.start_service(self._run, ready, name="membership")
        await ready.wait()  # Canceled if joining fails permanently.

    async def _run(self, ready: trio.Event) -> None:
        stopping = self.context.service.stopping
        async with trio.open_nursery() as nursery:

            async def join() -> None:
                await nursery.start(self.cluster.run)
                ready.set()

            nursery.start_soon(join)
            await stopping.wait()
            if self.context.stopping and self.cluster.has_joined:
                system = self.context.system
                await wait_for_other_actors(
                    system, lambda: bool(self.cluster.node.others), lambda: system.deadline.work, rank=1
                )
                await self.cluster.leave()
            nursery.cancel_scope.cancel()

    @handles(GetMembers)
    def get(self, msg: GetMembers) -> tuple[ClusterMember, ...]:
        """Return the current members."""
        return self.cluster.members


ClusterKeeper = ClusterActor  # the released name
