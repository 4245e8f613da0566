"""Connect an app's job table to the commits of its entities."""

from collections.abc import Sequence
from typing import Final, final

import msgspec
import trio

from actors._errors import ActorError
from actors._jobs._queues import JobRequest
from actors._jobs.table._control import START
from leases import LeasesError
lazy from actors._jobs.registry._definition import JobDefinition, Registry
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._jobs.table._values import NewJob
lazy from actors._jobs.worker._enqueuer import Enqueuer

OUTBOX_FORMATS: Final = (1, 2)
"""A job of format 2 can have a lock key and an entity."""


@final
class TurnJobs:
    """The `JobTable` of an app's entities, whose docstrings apply."""

    def __init__(
        self, registry: Registry, jobs: JobStore, enqueuer: Enqueuer, requests: Sequence[JobDefinition]
    ) -> None:
        self.app: str = registry.name
        self.outbox: str = registry.outbox
        self._registry = registry
        self._jobs = jobs
        self._enqueuer = enqueuer
        self._requests = requests
        self._hints: dict[str | None, None] = {}
        self._has_hints = trio.Event()

    def from_outbox(self, data: bytes, /) -> NewJob:
        try:
            request = msgspec.msgpack.decode(data, type=JobRequest)
        except msgspec.MsgspecError as error:
            raise ActorError(f"Cannot read a stored payload: it is not a job ({error})") from error
        if request.format not in OUTBOX_FORMATS:
            raise ActorError(
                f"Cannot read a stored payload: the job has format {request.format}, which needs a newer Tenure"
            )
        return request.row(self._registry, self._enqueuer.stores.clock.now())

    def admit_in_memory(self, jobs: Sequence[NewJob], /) -> None:
        self._jobs.admit_in_memory(jobs)

    def on_committed(self, jobs: Sequence[NewJob], /) -> None:
        for job in jobs:
            self._enqueuer.count(job)
            self._hints[job.hint] = None
        self._has_hints.set()

    async def has_waiting_requests(self) -> bool:
        try:
            for job in self._requests:
                if await self._jobs.control.newest(job.channel, "waiting", 1, START, prefix=0):
                    return True
        except LeasesError:
            return True
        return False

    async def wake_workers(self) -> None:
        while True:
            await self._has_hints.wait()
            hints, self._hints, self._has_hints = self._hints, {}, trio.Event()
            for hint in hints:
                self._enqueuer.on_stored(hint)
            await self._jobs.announce_admitted(hints)
