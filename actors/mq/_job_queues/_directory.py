"""Find and read the channels of a cluster, including the queues of its app. Nothing here writes or creates a table."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

import attrs

from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import QueueRecord, State, StoredJob
from actors.mq._channel._keys import ChannelKeys
from actors.mq._channel._records import Meta, read
from actors.mq._channel._settings import ChannelSettings, stated
from actors.mq._errors import ChannelNotFound, SettingRefused
from actors.mq._stats._inspector import ChannelInspector
from leases import NewerFormat, PermissionRefused, RecordDamaged
lazy from actors._jobs.table._protocol import JobStore
lazy from actors.mq._stats._snapshots import ChannelSnapshot
lazy from leases import CoordinationStore, PayloadStore

from ._conversion import QUEUE_ID_BASE, queue_settings, queue_snapshot

_UNREADABLE: Final = (PermissionRefused, NewerFormat)
"""A client that cannot read the job tables must still be able to use its own channels."""


@attrs.frozen
class Queue:
    """A queue that exists in `table`. `channel` is the id of the real channel of its name, if there is one."""

    table: JobStore
    name: str
    channel: int | None

    async def record(self) -> QueueRecord:
        """Return its settings and counts. Raises `ChannelNotFound` if it has been deleted."""
        for found in await self.table.queues(self.name):
            return found
        raise ChannelNotFound(repr(self.name))

    async def failed_job(self, id: str) -> StoredJob | None:
        """Return the failed job with this id or message id."""
        job = await self.table.get(self.name, id) if id.isprintable() else None  # PostgreSQL cannot compare a NUL.
        return job if job is not None and job.state == State.FAILED else None


@final
class ChannelDirectory:
    """The channels and queues of one cluster. Without job tables, it adds one store call to those of `inspector`."""

    def __init__(
        self, store: CoordinationStore, cluster: str, now: Callable[[], float], payloads: PayloadStore | None = None
    ) -> None:
        self.inspector = ChannelInspector(store, cluster, now, payloads)
        self._store = store
        self._cluster = cluster
        self._table: JobStore | None = None

    async def channels(self) -> list[ChannelSnapshot]:
        """Return all channels and queues, ordered by id."""
        # Jobs move from channels to the table, so reading in this order misses none that moves meanwhile.
        channels, queues = await self.inspector.channels(), dict[str, "QueueRecord"]()
        with suppress(*_UNREADABLE):
            if (table := await self._open()) is not None:
                queues = {queue.name: queue for queue in await table.queues()}
        found = [queue_snapshot(queue, one) if (queue := queues.pop(one.name or "", None)) else one for one in channels]
        return sorted([*found, *(queue_snapshot(queue, None) for queue in queues.values())], key=lambda one: one.id)

    async def channel(self, target: str | int) -> ChannelSnapshot:
        """Return one channel or queue by name or id. Raises `ChannelNotFound`."""
        if (queue := await self.queue(target)) is None:
            return await self.inspector.channel(target)
        channel = None if queue.channel is None else await self.inspector.find(queue.channel)
        return queue_snapshot(await queue.record(), channel)

    async def queue(self, target: str | int | None) -> Queue | None:
        """Return the queue with this name or id, or the one whose real channel has this id."""
        ids: dict[str, int] = {}
        with suppress(*_UNREADABLE):
            if target is not None and (table := await self._open()) is not None:
                ids = await table.queue_ids()
        if not ids or self._table is None:
            return None
        name = await self._name_of(target, ids) if isinstance(target, int) else target
        if name is None or name not in ids:
            return None
        return Queue(self._table, name, await self.inspector.named(name))

    async def check_consumable(self, target: str | int | None) -> None:
        """Raise `SettingRefused` for a queue, whose jobs a consumer would never receive."""
        if (queue := await self.queue(target)) is not None:
            problem = (
                f"{queue.name!r} is a job queue of the app {self._cluster!r}, and a consumer cannot read the job table."
                " Run its jobs with the app, and manage failed ones with dead_letters(), redrive() and purge()"
            )
            raise SettingRefused("channel", target, problem)

    async def producer_target(self, target: str | int | None) -> str | int | None:
        """Replace a queue's own id, which no real channel has, with its name."""
        queue = await self.queue(target) if isinstance(target, int) and target > QUEUE_ID_BASE else None
        return target if queue is None else queue.name

    async def settings_for_new(self, name: str | None, wanted: ChannelSettings) -> ChannelSettings:
        """Complete the settings of a new channel. A queue's must keep its messages until an app moves them."""
        if (queue := await self.queue(name)) is not None:
            with suppress(ChannelNotFound):
                defaults = queue_settings(await queue.record())
                names = [name for name in ("kind", "capacity", "retention") if not stated(wanted, [name])]
                return attrs.evolve(wanted, **{name: getattr(defaults, name) for name in names})
        return wanted

    async def _open(self) -> JobStore | None:
        if self._table is None:  # An app can create the tables at any time.
            self._table = await open_job_store(self._store, self._cluster, create=False)
        return self._table

    async def _name_of(self, target: int, ids: dict[str, int]) -> str | None:
        if target > QUEUE_ID_BASE:
            return next((name for name, id_ in ids.items() if id_ == target - QUEUE_ID_BASE), None)
        item = await self._store.get(ChannelKeys.of(self._cluster, target).meta)
        try:
            return None if item is None else read(Meta, self._store.uid, item).name
        except RecordDamaged, NewerFormat:  # The calls for channels report that.
            return None
