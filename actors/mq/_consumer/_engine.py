"""The consumer engine, which connects membership, rebalancing and delivery."""

from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from functools import partial
from typing import Final

import trio

from actors.mq._channel._engine import EndpointEngine
from actors.mq._channel._members import ChannelMembers
from actors.mq._channel._records import encode_json
from actors.mq._errors import ChannelClosed, SettingRefused
from actors.mq._stats._local import ConsumerSnapshot, consumer_snapshot
from leases import LeasesError
from lifecycle._tasks._deadline import scope_until
from lifecycle._util._background import running
lazy from actors.mq._channel._client_context import ClientContext
lazy from actors.mq._channel._membership import RoleName
lazy from actors.mq._channel._settings import ChannelSettings
lazy from leases import PrefixView
lazy from lifecycle import ShutdownDeadline

from ._maintenance import ChannelMaintenance
from ._offsets import TAKEN_OVER
from ._rebalance import Rebalancer
from ._receiver import ConsumerOptions, MessageReceiver
from ._work_sharing import WorkSharing
lazy from ._subchannel_reader import SubChannelReader

FINISH_WITHIN: Final = 2.0
"""Seconds allowed for writing pending settlements when a session ends."""

IDLE_CHECK_INTERVAL: Final = 0.05

QUEUE_CHECK_INTERVAL: Final = 30.0
"""Seconds between checks of whether the channel has become a job queue. A row can create one without writing a key."""


class ConsumerEngine(EndpointEngine):
    """The engine of a consumer. Its `receiver` and the tasks waiting on it outlive each session."""

    def __init__(
        self,
        context: ClientContext,
        target: str | int | None,
        settings: ChannelSettings,
        options: ConsumerOptions,
        *,
        role: RoleName = "consumer",
        keep_shared_leases: bool = True,
    ) -> None:
        super().__init__(context, target, role, settings, keep_shared_leases)
        self._options: ConsumerOptions = options
        self.is_worker: bool = options.worker is not None
        self.receiver: MessageReceiver = MessageReceiver(context, options)
        self.is_draining: bool = False
        """Whether delivery was stopped on request, so that `async for` ends without an error."""
        self.failure: str = ""
        """The exception because of which the application is closing it, if any."""
        self.set_aside: Mapping[str, LeasesError] = {}
        """Sub-channels with unreadable offsets, and their errors."""
        self._deferred_until: ShutdownDeadline | None = None
        self._closing: trio.Lock = trio.Lock()
        self._idle_feeds: list[SubChannelReader] = []

    def snapshot(self) -> ConsumerSnapshot:
        """Return the consumer's counters."""
        return consumer_snapshot(self.membership, self.receiver, self.set_aside, self._context.clock.now())

    @property
    def has_deliveries(self) -> bool:
        """Whether the application holds messages that it can still settle."""
        return any(feed.delivered and not feed.is_over for feed in self.receiver.feeds.values())

    def drain(self, reason: str) -> None:
        """Stop delivering. Messages in flight can be settled until `close`."""
        if self.receiver.closed is None and self._membership is not None:
            self.is_draining = True
            self.receiver.close(ChannelClosed(self.membership.name, "consumer", reason))

    def defer_close(self, deadline: ShutdownDeadline) -> None:
        """Keep the messages in flight after the actor has stopped, until `close_deferred`."""
        self.drain("the actor system is shutting down")
        self._deferred_until = deadline

    async def close_deferred(self) -> None:
        """Close if `defer_close` was called. Shielded until the end of the shutdown; after that the lease expires."""
        if (deadline := self._deferred_until) is not None:
            with trio.CancelScope(shield=True), scope_until(deadline, lambda: deadline.return_by_(deadline.end)):
                async with self._closing:
                    if not self.has_left:
                        await self.close("it was closed")

    def shut(self, reason: str) -> None:
        super().shut(reason)
        if self.closed is not None:
            self.receiver.close(self.closed)

    def _announce(self, view: PrefixView) -> AbstractAsyncContextManager[None]:
        """Return a block during which this consumer has a ready key, if producers have a choice of consumers."""
        lease, membership = self._context.ready_lease, self.membership
        return nullcontext() if lease is None or membership.only_sub is not None else lease.announce(membership, view)

    async def _serve(self) -> None:
        context, membership, receiver = self._context, self.membership, self.receiver
        # Delivery must stop before the store gives the sub-channels to other consumers.
        membership.handles["member"].on_lost(partial(self.interrupt, "its member lease was not renewed in time"))
        if membership.role == "reader" and context.peer_monitor is not None:  # its owner key cannot name a lock
            key = membership.keys.reader(membership.member)
            await context.control.put(key, encode_json(membership.record), lease=membership.lease)
        async with context.hub.view(membership.keys.roster) as view, self._announce(view):
            roster = ChannelMembers(context.control.uid, membership.keys.roster, view)
            claims = Rebalancer(membership, roster, receiver)
            self.set_aside = claims.set_aside
            maintenance = ChannelMaintenance(membership, roster, receiver, self._options.stall_after)

            def changed() -> None:
                self._follow_members(roster, view.revision)
                claims.wake()
                receiver.update_members(roster, view.revision)
                maintenance.wake()

            roster.on_change = changed
            changed()
            tasks = [receiver.run, maintenance.run]
            if membership.only_sub is None:
                tasks.append(WorkSharing(membership, roster, receiver).run)
            if context.cluster != "default" and membership.meta.name is not None:  # An app's cluster has its name.
                tasks.append(self._end_at_job_queue)
            async with running(*tasks):
                self._started.set()
                await claims.run(view)
        for error in claims.set_aside.values():  # its only sub-channel is corrupt, which rejoining does not repair
            self.shut(str(error))
        self.interrupt(TAKEN_OVER)

    async def _end_at_job_queue(self) -> None:
        """Stop delivering, with an error, once an app's job table has a queue of this name."""
        while self.receiver.closed is None:
            await trio.sleep(QUEUE_CHECK_INTERVAL)
            try:
                with suppress(LeasesError):  # The other tasks report an outage.
                    await self._context.directory.check_consumable(self.membership.meta.name)
            except SettingRefused as refused:
                self.receiver.close(ChannelClosed(self.membership.name, "consumer", refused.problem))

    def _suspend(self, reason: str) -> None:
        for feed in list(self.receiver.feeds.values()):
            feed.end(reason)

    async def _wait_until_idle(self) -> None:
        with self.receiver.paused():
            await trio.lowlevel.checkpoint()
            while not self._is_idle:  # noqa: ASYNC110
                await trio.sleep(IDLE_CHECK_INTERVAL)
        # An ended feed may be dropped before `_finish_session`. Unfinished, its next messages would count as delivered.
        self._idle_feeds = list(self.receiver.feeds.values())

    @property
    def _is_idle(self) -> bool:
        return not self.has_deliveries and not any(feed.unwritten_acks() for feed in self.receiver.feeds.values())

    async def _wait_until_used(self) -> None:
        # The application may have given this consumer up after a `DeliveryEnded`. As a member, it would own messages
        # that nobody reads, and keep every other consumer out of an MPSC channel.
        if not self.is_worker:
            await self.receiver.wait_for_get()

    async def _finish_session(self) -> None:
        feeds, self._idle_feeds = list(dict.fromkeys([*self._idle_feeds, *self.receiver.feeds.values()])), []
        try:
            with trio.move_on_after(FINISH_WITHIN):
                async with trio.open_nursery() as nursery:
                    for feed in feeds:
                        nursery.start_soon(partial(feed.finish, failure=self.failure))
        finally:
            for feed in feeds:
                feed.end()
                if self.closed is None:  # the snapshot of a closed consumer shows its last sub-channels
                    self.receiver.drop_feed(feed)

    async def _finish_last_session(self) -> None:
        if self.has_left:  # abandoned, so nothing is written
            self._suspend("its consumer was garbage collected")
        else:
            await self._finish_session()
