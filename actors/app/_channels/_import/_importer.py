"""The actor that moves the jobs of release 0.2.0 from their channels into the table.

Invariants:

- It takes only sub-channels without an owner, so it takes no job that an old worker is running.
- It touches only the channels of jobs that this process serves. Any other job may still need an old worker, which
  cannot see the table.
- If a schedule has a channel, this process claims its ticks only while it is that channel's one consumer. Old workers
  then stand by, so their runs cannot overlap with ours. While an old worker is the consumer, no tick is scheduled here.

Design: One watch covers all channels, and a queue gets a task only once it has a channel. An emptied channel is never
deleted, because an old producer may be writing to it. Sub-channels are released after each pass, so an old worker that
starts later can have them.

Rejected: Importing in processes that serve no jobs. One upgraded script could move a backlog out of the reach of old
workers that are only restarting.
"""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final, Never, final

import attrs
import trio

from actors._core._inbox import Inbox
from actors._store_retry import StoreRetry
from actors.app._channels._queues import channel_options
from actors.mq import ChannelError, ChannelNotFound, ChannelSettings
from actors.mq._job_queues._transfers import marker_key, sources
from actors.mq._transfer import ChannelState, ChannelWatch, LockLost, hold_transfer_lock
from leases import LeasesError

from ._transfer import Transfer, import_settings

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._job_table._protocol import JobStore
    from actors.app._registry._definition import JobDefinition
    from actors.mq import ChannelClient
    from actors.mq._transfer import TransferLock

LINGER: Final = 2.0
"""Seconds that an idle importer keeps a channel's lock, because an old producer may write again."""

SURVEY_INTERVAL: Final = 60.0
"""Seconds between looks for held rows while a channel exists. No key shows those that a paused process writes late."""

MAX_HEAD_START: Final = 5.0
"""Seconds for which a starting process imports a backlog before it runs any of it, so that priorities apply to all."""


@attrs.define(eq=False)
class _Queue:
    job: JobDefinition
    channel: ChannelState
    changed: trio.Event = attrs.field(factory=trio.Event)
    checked: int | None = None
    """The id of the channel whose settings have been read."""
    is_foreign: bool = False
    """Whether that channel is of a kind that no job of this name can have used."""
    needs_recovery: bool = False
    has_head_start: bool = False
    is_consumer: bool = False
    is_suspended: bool = False
    lock: TransferLock | None = None
    """The lock that this process holds, or whose block has ended with an error."""

    @property
    def has_channel(self) -> bool:
        return self.channel.id is not None and not (self.is_foreign and self.checked == self.channel.id)

    def wake(self) -> None:
        self.changed.set()
        self.changed = trio.Event()


@final
class Importer:
    """An actor body for the `jobs` that a process serves. Call `load` before it claims any, and stop it last.

    `suspend` gets a queue, and whether the process must not claim its jobs from now on.
    """

    def __init__(
        self,
        client: ChannelClient,
        table: JobStore,
        jobs: Iterable[JobDefinition],
        suspend: Callable[[str, bool], None],
    ) -> None:
        self._client, self._stores, self._table, self._suspend = client, client.stores, table, suspend
        by_name = {job.channel: job for job in jobs}
        self._watch = ChannelWatch(self._stores, by_name, self._on_change)
        self._queues = {name: _Queue(job, self._watch.states[name]) for name, job in by_name.items()}
        self._followed = set[str]()
        self._has_followed = trio.Event()
        self._nursery: trio.Nursery | None = None

    async def load(self) -> None:
        """Find the channels, and suspend the claims that must wait for them. Raises store errors."""
        await self._watch.load()
        for queue in self._queues.values():
            queue.has_head_start = bool(queue.channel.unowned()) and not queue.channel.is_locked
            self._update_claims(queue)

    def may_schedule(self, queue: str) -> bool:
        """Return whether a schedule's ticks go into the table, which they do unless an old worker runs them."""
        return not (self._queues[queue].has_channel and self._queues[queue].channel.has_consumer)

    def next_change(self, queue: str) -> trio.Event:
        """Return an event that is set when `may_schedule` may have changed."""
        return self._queues[queue].changed

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        message: object
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run)
            async for message in inbox:
                inbox.refuse(message)
            nursery.cancel_scope.cancel()

    async def _run(self) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._watch.run)
                if any(queue.has_head_start for queue in self._queues.values()):
                    nursery.start_soon(self._end_head_starts)
                retry = StoreRetry(self._stores, "list", "look for interrupted imports")
                await retry.call(self._survey)
                self._nursery, self._followed = nursery, set[str]()
                for queue in self._queues.values():
                    self._on_change(queue.channel)
                await self._has_followed.wait()
                while True:
                    await trio.sleep(SURVEY_INTERVAL)
                    await retry.call(self._find_held)
        finally:
            self._nursery = None

    async def _survey(self) -> None:
        """Find the interrupted transfers, and the channels whose settings need not be read."""
        await self._find_held()
        if any(queue.has_channel for queue in self._queues.values()):
            prefix = marker_key(self._stores.cluster, "")
            for item in (await self._stores.control.range(prefix, keys_only=True)).items:
                if (known := self._queues.get(item.key.removeprefix(prefix))) is not None and not known.is_foreign:
                    known.checked = known.channel.id

    async def _find_held(self) -> None:
        held = {each.source for each in await self._table.held()}
        for name, queue in self._queues.items():
            if not held.isdisjoint(sources(name)):
                queue.needs_recovery = True
                self._on_change(queue.channel)

    async def _end_head_starts(self) -> None:
        await trio.sleep(MAX_HEAD_START)
        for queue in self._queues.values():
            self._end_head_start(queue)

    def _end_head_start(self, queue: _Queue) -> None:
        queue.has_head_start = False
        self._update_claims(queue)

    def _on_change(self, channel: ChannelState) -> None:
        queue = self._queues[channel.name]
        self._update_claims(queue)
        queue.wake()
        is_needed = queue.has_channel or queue.needs_recovery
        if is_needed and self._nursery is not None and channel.name not in self._followed:
            self._followed.add(channel.name)
            self._has_followed.set()
            self._nursery.start_soon(self._follow, queue, name=f"import {channel.name}")

    def _update_claims(self, queue: _Queue) -> None:
        stands_by = queue.job.cron is not None and queue.has_channel and not queue.is_consumer
        if (stands_by or queue.has_head_start) != queue.is_suspended:
            queue.is_suspended = not queue.is_suspended
            self._suspend(queue.channel.name, queue.is_suspended)

    async def _follow(self, queue: _Queue) -> None:
        retry = StoreRetry(self._stores, repr(queue.channel.name), "move its jobs into the job table")
        while True:
            changed = queue.changed
            try:
                if queue.lock is not None:
                    await queue.lock.revoke()
                    queue.lock = None
                if await self._has_work(queue):
                    await self._hold(queue, retry)
                    queue.lock = None
                    continue
                retry.log_recovery()
                self._end_head_start(queue)
                if not changed.is_set():
                    async with self._watch.removing_dead_owners(queue.channel):
                        await changed.wait()
            except (LockLost, ChannelNotFound):  # The watch is about to show why.
                self._end_head_start(queue)
                await retry.sleep()
            except (LeasesError, ChannelError) as error:
                await retry.wait(error)

    async def _has_work(self, queue: _Queue) -> bool:
        """Return whether to take the lock. Reading first keeps the processes from taking it in turn for nothing."""
        channel = queue.channel
        if (channel_id := channel.id) is not None and channel_id != queue.checked:
            await self._check_settings(queue, channel_id)
        if channel_id is None or not queue.has_channel:
            return queue.needs_recovery and channel.id is None
        if channel.is_locked:
            return False
        if queue.needs_recovery or (queue.job.cron is not None and not channel.has_consumer):
            return True
        if not (unowned := channel.unowned()):
            return False
        if await self._watch.has_messages(channel_id, unowned):
            return True
        for source in sources(channel.name):
            if await self._table.held(source):
                return True
        for sub, revision in unowned.items():
            channel.mark_read(sub, revision)
        return bool(channel.unowned())

    async def _check_settings(self, queue: _Queue, channel_id: int) -> None:
        if (settings := await self._watch.settings(channel_id)) is None:
            raise ChannelNotFound(str(channel_id))
        is_foreign = settings.kind != self._settings(queue).kind
        if not is_foreign:
            await import_settings(self._stores, self._table, queue.channel.name, settings)
        queue.checked, queue.is_foreign = channel_id, is_foreign
        self._on_change(queue.channel)

    def _settings(self, queue: _Queue) -> ChannelSettings:
        return ChannelSettings.of(channel_options(self._client, queue.channel.name, queue.job.capacity))

    async def _hold(self, queue: _Queue, retry: StoreRetry) -> None:
        """Import under the lock until there is nothing to do. A schedule's consumer keeps it until it is lost."""
        channel, settings = queue.channel, self._settings(queue)
        as_consumer = queue.job.cron is not None and not channel.has_consumer
        # Only the recovery after a deletion creates a channel, because the lock is one of its keys.
        target, settings = (channel.name, settings) if channel.id is None else (channel.id, _only_ttl(settings))
        async with hold_transfer_lock(self._stores, target, settings, as_consumer=as_consumer) as lock:
            transfer, queue.needs_recovery, queue.lock = Transfer(self._table, channel.name, lock), True, lock
            try:
                while not channel.has_lost(lock):
                    changed = queue.changed
                    try:
                        has_more = await self._import(queue, transfer, lock)
                    except LeasesError as error:  # Keeping the lock keeps old workers from a tick that is running.
                        queue.needs_recovery = True
                        await retry.wait(error)
                        continue
                    retry.reset()
                    queue.is_consumer = as_consumer
                    self._end_head_start(queue)
                    if not has_more:
                        with trio.move_on_after(inf if as_consumer else LINGER) as idle:
                            await changed.wait()
                        if idle.cancelled_caught or (queue.job.cron is not None and not as_consumer):
                            return
            finally:
                queue.is_consumer = False
                self._update_claims(queue)

    async def _import(self, queue: _Queue, transfer: Transfer, lock: TransferLock) -> bool:
        """Make one pass over the sub-channels without an owner, and return whether another is due."""
        if queue.needs_recovery:
            await transfer.recover()
            queue.needs_recovery = False
        has_read = False
        for sub, written in sorted(queue.channel.unowned(lock).items()):
            if (revision := await transfer.import_sub(sub, queue.job.capacity)) is not None:
                queue.channel.mark_read(sub, max(revision, written))
                has_read = True
        return has_read


def _only_ttl(settings: ChannelSettings) -> ChannelSettings:
    return ChannelSettings(ttl=settings.ttl)
