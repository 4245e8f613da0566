"""The supervised actor that connects the parts of the entity runtime and shuts them down in order."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, Never, final

import trio

from actors._core._actor import Actor
from actors._core._shutdown_order import wait_for_other_actors
from actors._errors import ActorStopped
from actors._supervision._policy import one_for_one

from ._cluster._gateway import Gateway
from ._cluster._ownership import Ownership
from ._cluster._peers import Peers
from ._cluster._protocol import register_messages
from ._runtime._activations import ActivationTable
from ._runtime._committer import GroupCommitter
from ._runtime._dispatcher import Dispatcher
from ._runtime._loader import Loader
from ._runtime._maintenance import maintain
from ._runtime._partitions import HANDOVER_TIMEOUT, PartitionTable

if TYPE_CHECKING:
    from actors._core._message import Exit
    from actors._core._ref import AnyRef
    from actors._mailbox._inbox import Inbox
    from actors.node import Cluster

    from ._runtime._context import EntityContext
    from ._runtime._router import Router
    from ._snapshot import EntitiesSnapshot


@final
class EntityHost(Actor[Never]):
    """Serves this process's partitions. A restart reloads them from the store, while requests wait in the router."""

    outlasts_: ClassVar[float] = 0.5
    """It stops after application actors, but before the cluster membership and channel clients that it uses."""

    def __init__(self, shared: EntityContext, router: Router, cluster: Cluster | None) -> None:
        self._shared = shared
        self._router = router
        self._cluster = cluster
        self._partitions = PartitionTable(shared)
        self._loader = Loader(shared, self._partitions)
        self._committer = GroupCommitter(shared, self._partitions)
        self._ownership: Ownership | None = None

    def snapshot(self) -> EntitiesSnapshot:
        """Return the statistics for the dashboard, which finds this actor in the tree."""
        return self._shared.entities.snapshot()

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        # The shutdown runs here and not in `stopping`, because a stopping actor cannot activate entities.
        try:
            async with trio.open_nursery() as nursery:
                await self._start(nursery)
                async for _ in inbox:
                    pass
                if self.context.stopping:
                    await self._drain()
                nursery.cancel_scope.cancel()
        finally:
            self._router.place({})
            self._partitions.assign((), ())
            self._committer.abort()

    async def stopping(self, reason: Exit) -> None:
        self._router.close()

    async def _start(self, nursery: trio.Nursery) -> None:
        shared, router, partitions, cluster = self._shared, self._router, self._partitions, self._cluster
        supervision = await self.context.supervise(one_for_one(), name="active")
        activations = ActivationTable(shared, partitions, self._loader, self._committer, supervision)
        dispatcher = Dispatcher(shared, partitions, activations, self._committer)
        partitions.on_acquired += [router.flush, dispatcher.wake]
        self._committer.on_messages.append(dispatcher.notice)
        nursery.start_soon(_require, supervision.ref)
        nursery.start_soon(maintain, shared)
        for component in (partitions, self._loader, self._committer, activations, dispatcher):
            nursery.start_soon(component.run)
        if cluster is None:
            router.place(dict.fromkeys(shared.partition_names, activations))
            partitions.assign(shared.partition_names, shared.partition_names)
            return
        register_messages(cluster.node.messages)
        gateway = await self.context.spawn(Gateway, shared, router, dispatcher, name="gateway")
        cluster.node.export(gateway, shared.host_id)
        nursery.start_soon(_require, gateway)
        peers = Peers(shared, router, activations, cluster.node, nursery)
        self._committer.on_messages.append(peers.notice)
        self._ownership = Ownership(shared, cluster, partitions, peers.place)
        await nursery.start(self._ownership.run)

    async def _drain(self) -> None:
        system, router = self._shared.system, self._router
        started = trio.current_time()

        def handover_time() -> float:
            end = min(system.deadline.work, started + system.within_)
            return end - min(HANDOVER_TIMEOUT, (end - started) / 4)

        if system.stopping.is_set():
            await wait_for_other_actors(system, lambda: not router.is_draining, handover_time, rank=self.outlasts_)
        router.is_draining = True
        with trio.move_on_at(handover_time()):
            await router.wait_for_local_callers()
        if self._ownership is None:
            self._partitions.assign((), self._shared.partition_names)
            await self._partitions.wait_empty()
        else:
            await self._ownership.leave()
        await self._committer.wait_idle()


async def _require(child: AnyRef) -> None:
    """Crash the host, so that it is restarted, if someone else stops `child`."""
    exit_ = await child.box_.cell.wait_ended()
    raise ActorStopped(child.path, exit_)
