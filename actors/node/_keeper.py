"""The actor that runs a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, final

import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Request
from actors._core._shutdown_order import wait_for_other_actors
from actors._supervision._child import Child
from actors._supervision._policy import one_for_one
from lifecycle import leaves

from ._snapshot import NodeSnapshot, take_snapshot

if TYPE_CHECKING:
    from actors._core._ref import Ref

    from ._node import Node
    from ._remoting._spawn_spec import SpawnSpec


@final
class GetNode(Request[NodeSnapshot]):
    """Answered with what the node holds."""

    shield: ClassVar[bool] = True


class NodeKeeper(Actor[GetNode]):
    """Runs a node: `Child(NodeKeeper, node, name="node")`. Ready when it listens.

    After a crash links are made anew; if that is quick, others notice no more than requests of unknown outcome. Told to
    end, it goes on while other actors are ending and may need it, and then takes leave of the other nodes.
    """

    outlasts_: ClassVar[int] = 2

    def __init__(self, node: Node) -> None:
        self.node = node

    async def started(self) -> None:
        self.node.bind(self.context.system)
        self._spawned = await self.context.supervise(one_for_one(), name="guests")
        self.node.spawn_by(self._spawn)
        ready = trio.Event()
        self.context.start_service(self._run, ready, name="links")
        await ready.wait()  # cancelled, if the node cannot begin

    async def _run(self, ready: trio.Event) -> None:
        try:
            await self._links(ready)
        except ExceptionGroup as group:
            causes = leaves(group)
            if len(causes) > 1:
                raise
            raise causes[0] from None  # as a port that is taken

    async def _links(self, ready: trio.Event) -> None:
        stopping = self.context.service.stopping
        async with trio.open_nursery() as nursery:
            await nursery.start(self.node.run)
            ready.set()
            await stopping.wait()
            system = self.context.system
            if self.context.stopping:  # and has not crashed, to be back at once
                await wait_for_other_actors(system, lambda: bool(self.node.others), lambda: system.deadline.work)
                await self.node.leave()
            nursery.cancel_scope.cancel()

    async def _spawn(self, spec: SpawnSpec, args: tuple[object, ...], name: str) -> Ref[Any]:
        return await self._spawned.start(Child[Any](spec.body, *args, name=name or None, restart="temporary"))

    @handles(GetNode)
    def get(self, msg: GetNode) -> NodeSnapshot:
        """See `GetNode`."""
        return take_snapshot(self.node)
