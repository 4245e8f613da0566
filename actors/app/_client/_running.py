"""The client of a process that runs the app."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar, final

from actors.aio._bridge import Bridge
from actors.app._queues import needs_table

from ._base import ON_TRIO, Client, Command

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Sequence

    from actors import Ref, System
    from actors.app._queues import JobQueues, JobRequest
    from actors.app._registry._definition import Registry
    from actors.entities import Entities
    from leases._jobs._protocol import JobStore
    from leases._jobs._values import NewJob

T = TypeVar("T")


@final
class RunningApp(Client):
    """The parts of a running app that its public methods use. Create it in the app's Trio run."""

    caller = ON_TRIO

    def __init__(self, registry: Registry, url: str, system: System, queues: JobQueues, jobs: JobStore | None) -> None:
        super().__init__(registry, url)
        self.system: System = system
        self.bridge: Bridge = Bridge(system.name)
        self.queues: JobQueues = queues
        self.jobs: JobStore | None = jobs
        """The job table, or None if jobs are channel messages."""
        self.entities: Entities | None = None
        self.feeds: dict[str, Any] = {}
        """The `TopicFeed` of each topic."""
        self.actors: dict[str, Ref[Any]] = {}

    def call(self, function: Callable[[], Awaitable[T]]) -> Coroutine[Any, Any, T]:
        return self.bridge.call(function)

    def call_blocking(self, function: Callable[[], Awaitable[T]]) -> T:
        return self.bridge.call_blocking(function)

    @property
    def needs_this_thread(self) -> bool:
        return self.bridge.is_own_thread

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        if is_batch:
            return await self.queues.enqueue_all(requests)
        await self.queues.enqueue(requests[0])
        return [requests[0].id]

    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        return not await self._table("Calling an entity").insert([row])

    async def run(self, feature: str, command: Command[T]) -> T:
        return await command(self._table(feature).control)

    def _table(self, feature: str) -> JobStore:
        if self.jobs is None:
            raise needs_table(feature)
        return self.jobs
