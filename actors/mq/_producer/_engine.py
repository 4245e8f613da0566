"""The producer engine, which serializes messages, stores their payloads and runs the send loop."""

from collections.abc import Iterable, Sequence
from datetime import timedelta
from typing import Final

import attrs
import trio

from actors.mq._channel._engine import CHANNEL_ENDED, EndpointEngine
from actors.mq._channel._members import ChannelMembers
from actors.mq._channel._records import DeliveryOptions, PayloadRef, payload_name
from actors.mq._channel._settings import ChannelSettings, check_integer
from actors.mq._errors import ChannelClosed, PayloadTooLarge, PutInterrupted, SettingRefused
from actors.mq._payload._codec import Headers, Packed, Payload, pack
from actors.mq._stats._local import ProducerSnapshot
from leases import LeaseNotFound, LeasesError, ValueTooLarge
from lifecycle._util._background import running
from lifecycle._util._contents import class_only
from lifecycle._util._durations import to_optional_seconds, to_seconds
from lifecycle._util._validation import is_integer, is_number
lazy from actors.mq._channel._client_context import ClientContext
lazy from actors.mq._channel._membership import ChannelMembership

from ._group_commit import GroupCommitter
from ._send_buffer import PendingMessage, SendBuffer
from ._sender import MessageSender

FINISH_WITHIN: Final = 1.0
"""Seconds allowed for resolving a put in flight when the producer closes."""


@attrs.frozen
class Outgoing:
    """A message with its options, for `Producer.put_many` and `PutMessages`; see `Producer.put`."""

    payload: Payload = attrs.field(repr=class_only)
    headers: Headers | None = attrs.field(default=None, repr=class_only)
    ttl: float | timedelta | None = None
    delay: float | timedelta = 0.0
    priority: int = 0

    def traits(self, now: float) -> DeliveryOptions | None:
        """Return its delivery options as of `now`, or None if all are defaults. Raises `SettingRefused`."""
        return delivery_options(self.ttl, self.delay, self.priority, now)


def delivery_options(
    ttl: float | timedelta | None, delay: float | timedelta, priority: int, now: float
) -> DeliveryOptions | None:
    """Validate delivery options and make their times absolute. Return None for the defaults."""
    if ttl is None and delay == 0 and priority == 0:
        return None
    ttl, delay = to_optional_seconds(ttl), to_seconds(delay)
    if not is_number(delay) or delay < 0:
        raise SettingRefused("delay", delay, "it must be a non-negative number of seconds")
    if ttl is not None and (not is_number(ttl) or ttl <= 0):
        raise SettingRefused("ttl", ttl, "it must be a positive number of seconds")
    if not is_integer(priority, -1000, 1000):
        raise SettingRefused("priority", priority, "it must be an integer from -1000 to 1000")
    return DeliveryOptions(priority, now + delay if delay else 0.0, 0.0 if ttl is None else now + ttl)


class ProducerEngine(EndpointEngine):
    """The engine of a producer. A put that a session could not write continues in the next one."""

    def __init__(
        self,
        context: ClientContext,
        target: str | int | None,
        settings: ChannelSettings,
        *,
        weight: int,
        keep_shared_leases: bool,
    ) -> None:
        check_integer(weight, "weight")
        super().__init__(context, target, "producer", settings, keep_shared_leases)
        self.weight: int = weight
        self._small: int = 0  # bytes up to which a message is inline and cannot exceed the capacity
        self._payload_count: int = 0
        self._storing: set[trio.CancelScope] = set()
        self._sender: MessageSender | None = None
        self._awaiting_session: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self._stream: str = ""  # the member id of the first session
        self._past_put: int = 0  # totals of earlier sessions
        self._past_bytes: int = 0

    def snapshot(self) -> ProducerSnapshot:
        """Return the producer's counters."""
        sender, membership = self._sender, self.membership
        assert sender is not None, "the first session has started"
        return ProducerSnapshot(
            channel=membership.channel,
            name=membership.meta.name,
            put=self._past_put + sender.tracker.put,
            size=self._past_bytes + sender.tracker.put_bytes,
            waiting=sender.waiting + len(self._awaiting_session),
            closed=None if self.closed is None else self.closed.reason,
        )

    @property
    def is_full(self) -> bool:
        """Whether the last attempt to write found no capacity."""
        return self._sender is not None and self._sender.closed is None and self._sender.is_full

    async def set_weight(self, weight: int) -> None:
        """Change the weight, also for messages that were put earlier. A checkpoint."""
        check_integer(weight, "weight")
        sender = await self._current_sender()
        self.weight = weight
        await sender.tracker.set_weight(weight)

    # -- putting

    async def put(self, outgoing: Iterable[Outgoing | Payload], *, persist: bool = False) -> None:
        """Put messages in order; see `Producer.put`.

        `persist` is for messages whose sender cannot be given an error. Refused writes are then retried, and so are
        writes whose outcome is unknown, at the risk of a duplicate.
        """
        now = self._context.clock.now()
        messages = [
            (pack(one.payload, one.headers), one.traits(now)) if isinstance(one, Outgoing) else (pack(one), None)
            for one in outgoing
        ]
        if messages:
            await self._put(messages, persist)
        else:
            await trio.lowlevel.checkpoint()

    async def put_one(
        self,
        payload: Payload,
        headers: Headers | None,
        ttl: float | timedelta | None,
        delay: float | timedelta,
        priority: int,
    ) -> None:
        """Put one message, by a shorter path if it is small."""
        content = pack(payload, headers)
        is_plain = ttl is None and delay == 0 and priority == 0
        options = None if is_plain else delivery_options(ttl, delay, priority, self._context.clock.now())
        if self._sender is not None and not content.buffers and len(content.head) <= self._small:
            message = PendingMessage(content.head, options)
            try:
                await self._sender.send((message,))
                return
            except ChannelClosed:
                if not message.is_unsent:
                    raise
        await self._put([(content, options)], False)

    async def _put(self, messages: Sequence[tuple[Packed, DeliveryOptions | None]], persist: bool) -> None:
        retry, total = None, len(messages)
        pending: list[PendingMessage] = []

        def outcome() -> PutInterrupted:
            is_unsent = len(messages) == total and all(message.is_unsent for message in pending)
            return PutInterrupted("not put" if is_unsent else "unknown")

        while True:
            try:
                sender = await self._current_sender()
            except (trio.Cancelled, ChannelClosed) as error:
                raise error from outcome()
            if pending:  # of the last attempt, whose outcome is final by now
                for message in pending:
                    if message.state == "sent" and message.error is not None and not persist:
                        raise message.error
                messages = [one for one, message in zip(messages, pending, strict=True) if message.state != "put"]
            stored: dict[str, Packed] = {}
            pending = [PendingMessage(self._body(content, stored), options) for content, options in messages]
            try:
                await self._send(sender, pending, stored)
                return
            except trio.Cancelled as cancelled:
                raise cancelled from outcome()
            except ChannelClosed:
                continue  # only the session has ended, unless the next round raises
            except LeasesError as error:
                if not persist:
                    raise
                retry = retry or self.membership.retry("put messages")
                await retry.wait(error)

    async def _current_sender(self) -> MessageSender:
        """Return the sender of the running session, waiting for a rejoin if needed. Raises `ChannelClosed`."""
        while self.closed is None:
            if self._sender is not None and self._sender.closed is None:
                return self._sender
            await self._awaiting_session.park()
        raise attrs.evolve(self.closed)

    async def _send(self, sender: MessageSender, pending: Sequence[PendingMessage], stored: dict[str, Packed]) -> None:
        membership = self.membership
        try:
            if stored:
                with trio.CancelScope() as scope:  # cancelled when the session ends; send() then raises
                    self._storing.add(scope)
                    try:
                        await self._store(membership, stored)
                    finally:
                        self._storing.remove(scope)
            await sender.send(pending)
        except BaseException:
            membership.add_orphans(
                one.body.name for one in pending if one.is_unsent and isinstance(one.body, PayloadRef)
            )
            raise

    def _body(self, content: Packed, stored: dict[str, Packed]) -> bytes | PayloadRef:
        if not content.buffers and len(content.head) <= self._small:
            return content.head
        size = content.size
        limit = self.membership.meta.capacity_bytes
        if limit is not None and size > limit:
            raise PayloadTooLarge(self.membership.name, size, limit)
        self._payload_count += 1
        name = payload_name(self.membership.member, self._payload_count, content.head)
        stored[name] = content
        return PayloadRef(name, size)

    async def _store(self, membership: ChannelMembership, stored: dict[str, Packed]) -> None:
        """Store payloads, retrying while the payload store is full or failing."""
        retry, is_lease_lost = None, False
        values = {name: (content.head, *content.buffers) for name, content in stored.items()}
        while True:
            try:
                if is_lease_lost and not await membership.restore_payloads():
                    self.interrupt(CHANNEL_ENDED)
                if membership.orphans:
                    await membership.delete_orphans()
                await self._context.payloads.put(membership.meta.payload_lease, values)
                if retry is not None:
                    retry.reset()
                return
            except ValueTooLarge as error:
                raise PayloadTooLarge(membership.name, error.size, error.limit) from error
            except LeasesError as error:
                if error.is_permanent_:
                    raise
                is_lease_lost = isinstance(error, LeaseNotFound)
                retry = retry or membership.retry("store payloads")
                await retry.wait(error)

    # -- sessions

    async def _serve(self) -> None:
        membership, context = self.membership, self._context

        def resume() -> None:
            if self._sender is not None:
                self._sender.wake()

        async def keep_member_lease() -> None:
            # The store fences every put, so the session can outlast an outage for as long as the lease does.
            await membership.keep_alive("member", resume)
            self.interrupt("its member lease has expired")

        async with context.hub.view(membership.keys.roster) as view, running(keep_member_lease):
            roster = ChannelMembers(context.control.uid, membership.keys.roster, view)
            sender = self._new_sender(roster)

            def changed() -> None:
                self._follow_members(roster, view.revision)
                self._small = min(context.inline, membership.meta.capacity_bytes or context.inline)
                sender.wake()

            roster.on_change = changed
            changed()
            self._started.set()
            self._awaiting_session.unpark_all()
            try:
                await sender.run()
            except LeasesError as error:  # such as a corrupt capacity record, which rejoining does not repair
                sender.tracker.refuse_waiting(error)
                raise

    def _new_sender(self, roster: ChannelMembers) -> MessageSender:
        membership, context = self.membership, self._context
        committer = context.committers.get(membership.meta.shared_lease)
        if committer is None or committer.capacity.was_reset:
            committer = context.committers[membership.meta.shared_lease] = GroupCommitter(membership)
        buffer = SendBuffer(
            membership.keys, membership.backlog_lease, roster, committer.capacity, membership.member, self.weight
        )
        buffer.revision, buffer.stream = membership.created, self._stream
        self._stream = self._stream or membership.member
        if self._sender is not None:
            committer.capacity.forget()  # the store may have been restored since
            self._past_put += self._sender.tracker.put
            self._past_bytes += self._sender.tracker.put_bytes
        self._sender = MessageSender(membership, buffer, committer)
        self._sender.on_closed = self.interrupt
        return self._sender

    def shut(self, reason: str) -> None:
        super().shut(reason)
        self._suspend(reason)
        self._awaiting_session.unpark_all()

    def _suspend(self, reason: str) -> None:
        if self._sender is not None:
            self._sender.close(reason)
        for scope in self._storing:
            scope.cancel()

    async def _finish_session(self) -> None:
        if self._sender is not None:
            await self._sender.tracker.settle()
            self._sender.abandon()

    async def _finish_last_session(self) -> None:
        if self._sender is not None:
            try:
                with trio.move_on_after(FINISH_WITHIN):
                    await self._sender.tracker.settle()
            finally:
                self._sender.abandon()
