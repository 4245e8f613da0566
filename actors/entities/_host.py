"""The supervised actor that connects the parts of the entity runtime and shuts them down in order."""

from collections.abc import Collection
from functools import partial
from typing import ClassVar, Final, Never, final

import trio

from actors._errors import ActorStopped
from actors._model.core._actor import Actor
from actors._model.core._internals import cell_of
from actors._model.stopping._infrastructure import wait_for_other_actors
from actors._model.stopping._ranks import StopRank
from actors._model.supervision._policy import one_for_one
from lifecycle import leaves
lazy from actors._model.core._inbox import Inbox
lazy from actors._model.core._message import Exit
lazy from actors._model.core._ref import AnyRef
lazy from actors.node import Cluster

from ._hosts._gateway import Gateway
from ._hosts._links import ClusterLinks, LocalLinks
from ._hosts._ownership import Ownership
from ._hosts._peers import Peers
from ._hosts._protocol import register_messages
from ._runtime._activations import ActivationTable
from ._runtime._committer import GroupCommitter
from ._runtime._dispatcher import Dispatcher
from ._runtime._loader import Loader
from ._runtime._maintenance import maintain
from ._runtime._partitions import PartitionTable
lazy from ._runtime._context import EntityContext
lazy from ._runtime._router import Router
lazy from ._snapshot import EntitiesSnapshot

RELEASE_TIME: Final = 0.5
"""The seconds before the shutdown deadline that are reserved for releasing the partitions."""
DRAIN_POLL_INTERVAL: Final = 0.05


@final
class EntityHost(Actor[Never]):
    """Serves this process's partitions. A restart reloads them from the store, while requests wait in the router."""

    is_internal_: ClassVar[bool] = True
    outlasts_: ClassVar[StopRank] = StopRank.ENTITIES

    def __init__(self, shared: EntityContext, router: Router, cluster: Cluster | None) -> None:
        self._shared = shared
        self._router = router
        self._links = LocalLinks(shared) if cluster is None else ClusterLinks(shared, cluster)
        self._partitions = PartitionTable(shared)
        self._committer = GroupCommitter(shared, self._partitions)

    def snapshot(self) -> EntitiesSnapshot:
        """Return the statistics for the dashboard, which finds this actor in the tree."""
        return self._shared.entities.snapshot()

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        # The shutdown runs here and not in `stopping`, because a stopping actor cannot activate entities.
        try:
            async with trio.open_nursery() as nursery:
                ownership = await self._start(nursery)
                async for _ in inbox:
                    pass
                if self.context.stopping:
                    await self._drain(ownership)
                nursery.cancel_scope.cancel()
        except ExceptionGroup as group:
            if len(causes := leaves(group)) > 1:
                raise
            raise causes[0] from None  # Reports name the error, and not its group.
        finally:
            self._router.place({})
            self._partitions.close_all()
            self._committer.abort()

    async def stopping(self, reason: Exit) -> None:
        self._router.close()

    async def _start(self, nursery: trio.Nursery) -> Ownership:
        shared, router, links = self._shared, self._router, self._links
        supervision = await self.context.supervise(one_for_one(), name="active")
        nursery.start_soon(_require, supervision.ref)
        local = ActivationTable(shared, self._partitions, Loader(shared), self._committer, supervision)
        dispatcher, peers = Dispatcher(local), Peers(local, router, links, nursery)

        def wake_owners(partitions: Collection[str]) -> None:
            peers.wake(partitions)
            if not self._partitions.open.keys().isdisjoint(partitions):
                dispatcher.wake()

        shared.wake_dispatcher, shared.wake_owners = dispatcher.wake, wake_owners
        self._committer.on_messages += [dispatcher.notice, peers.notice]
        await nursery.start(links.run)
        ownership = Ownership(links.record, local, router, peers, dispatcher.wake)
        router.on_waiting = ownership.hurry
        if links.node is not None:
            register_messages(links.node.messages)
            gateway = await self.context.spawn(Gateway, local, peers, dispatcher.wake, ownership.hurry, name="gateway")
            links.node.export(gateway, shared.host_id)
            nursery.start_soon(_require, gateway)
        for component in (local.loader, local.request_index, local.isolation, self._committer, local, dispatcher):
            nursery.start_soon(component.run)
        if shared.jobs is not None:
            nursery.start_soon(shared.jobs.wake_workers)
        await nursery.start(ownership.run)
        nursery.start_soon(maintain, shared)
        return ownership

    async def _drain(self, ownership: Ownership) -> None:
        system, router, partitions = self._shared.system, self._router, self._partitions
        started = trio.current_time()

        def end(reserve: float = 0.0) -> float:
            deadline = min(system.deadline.work, started + system.within_)
            return deadline - min(reserve, (deadline - started) / 4)

        def is_drained() -> bool:
            if partitions.has_lost_store:  # Nothing can commit, and other hosts may have taken over.
                return not router.in_flight and not any(each.running for each in partitions.open.values())
            return not router.in_flight and partitions.is_idle

        if system.stopping.is_set():
            until = partial(end, self._shared.drain_time)
            await wait_for_other_actors(system, lambda: not router.is_draining, until, rank=self.outlasts_)
        router.is_draining = partitions.is_leaving = True
        if not is_drained():
            partitions.must_renew.set()
        while not is_drained() and trio.current_time() < end(RELEASE_TIME):  # noqa: ASYNC110 (the deadline can move)
            await trio.sleep_until(min(trio.current_time() + DRAIN_POLL_INTERVAL, end(RELEASE_TIME)))
        await ownership.leave(end())
        with trio.move_on_at(min(end(), trio.current_time() + RELEASE_TIME)):
            await self._links.close()


async def _require(child: AnyRef) -> None:
    """Crash the host, so that it is restarted, if someone else stops `child`."""
    exit_ = await cell_of(child).wait_ended()
    raise ActorStopped(child.path, exit_)
