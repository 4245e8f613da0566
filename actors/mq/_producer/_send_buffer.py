"""A producer's queue of unsent messages, and the planning of their batches."""

from collections import deque
from collections.abc import Container
from typing import Final, Literal
from zlib import crc32

lazy import trio

from actors.mq._channel._limits import MESSAGE_OVERHEAD
from actors.mq._channel._members import ChannelMembers, SubChannel, sub_order
from actors.mq._channel._records import Batch, DeliveryOptions, PayloadRef, batch_format, encode_packed
from leases import Action, Compare, Put
lazy from actors.mq._channel._capacity import CapacityReservation, CapacityTracker
lazy from actors.mq._channel._keys import ChannelKeys

MAX_MESSAGES: Final = 1024
"""Messages per transaction."""

MAX_TARGETS: Final = 32
"""Sub-channels per transaction."""

PendingState = Literal["waiting", "sent", "put", "withdrawn"]


class PendingMessage:
    """A message that is not stored yet."""

    __slots__ = ("body", "error", "options", "size", "state", "task")

    def __init__(self, body: bytes | PayloadRef, options: DeliveryOptions | None) -> None:
        self.body: bytes | PayloadRef = body
        self.options: DeliveryOptions | None = options
        self.size: int = len(body) if isinstance(body, bytes) else body.size
        self.state: PendingState = "waiting"
        self.error: Exception | None = None
        self.task: trio.lowlevel.Task | None = None  # the task that waits for it

    @property
    def is_unsent(self) -> bool:
        """Whether it is certain that the message has not been stored."""
        return self.state in ("waiting", "withdrawn")


class WriteBatch:
    """One producer's part of a transaction."""

    __slots__ = ("actions", "batches", "compares", "counts", "payloads", "pending", "sizes", "weight")

    def __init__(self) -> None:
        self.pending: list[PendingMessage] = []
        self.counts: dict[str, int] = {}  # messages by sub-channel
        self.sizes: dict[str, int] = {}  # bytes by sub-channel
        self.weight: int = 0  # bytes in the transaction itself
        self.batches: list[Batch] = []
        self.compares: list[Compare] = []
        self.actions: list[Action] = []
        self.payloads: list[str] = []  # the names of its bundles


class SendBuffer:
    """The unsent messages of one producer, in order. Sans-I/O.

    Messages go to the consumers' sub-channels in round-robin order. They are numbered per sub-channel at commit time,
    so the numbers have no gaps.
    """

    def __init__(
        self, keys: ChannelKeys, lease: int, roster: ChannelMembers, capacity: CapacityTracker, member: str, weight: int
    ) -> None:
        self.waiting: deque[PendingMessage] = deque()
        self.weight: int = weight
        self.revision: int = 0
        """The revision of the producer's record. Comparing it fences departed producers and delayed requests."""
        self.stream: str = ""
        """The first member id of a producer that has rejoined; consumers keep its messages in order."""
        self._keys = keys
        self._lease = lease
        self._roster = roster
        self._capacity = capacity
        self._member = member
        self._role = keys.producer(member)
        self._numbers: dict[str, int] = {}
        self._sizes: dict[str, int] = {}
        self._targets: list[SubChannel] = []
        self._avoided: dict[str, int] = {}
        self._cursor = crc32(member.encode())  # producers start at different sub-channels

    def update_targets(self) -> None:
        """Choose the target sub-channels from the current member list."""
        subs = [
            sub for sub in self._roster.subs.values() if sub.is_open and self._avoided.get(sub.name) != sub.revision
        ]
        owners = self._roster.owners
        owned = [sub for sub in subs if sub.name in owners]
        subs = [sub for sub in owned if self._roster.is_ready(owners[sub.name])] or owned or subs
        if not self._capacity.per_sub:
            # One sub-channel per owner, so that a lone consumer sees the producer's order and surplus ones drain.
            lowest: dict[str | None, SubChannel] = {}
            for sub in sorted(subs, key=lambda sub: sub_order(sub.name)):
                lowest.setdefault(owners.get(sub.name), sub)
            subs = list(lowest.values())
        self._targets = subs

    @property
    def has_target(self) -> bool:
        """Whether any sub-channel accepts messages."""
        return bool(self._targets)

    @property
    def is_full(self) -> bool:
        """Whether no target has capacity for the first waiting message, or for an empty one if none is waiting."""
        needed = self.waiting[0].size if self.waiting else 0
        left = (self._capacity.left(sub.name) for sub in self._targets)
        return not any(count >= 1 and size >= needed for count, size in left)

    def plan(self, now: float, reservation: CapacityReservation) -> WriteBatch | None:
        """Plan the next write and add it to `reservation`, or return None if nothing fits."""
        if not self.waiting or not self._targets:
            return None
        write_batch = WriteBatch()
        chosen = self._choose(write_batch, reservation)
        if not chosen:
            return None
        write_batch.compares.append(Compare.unmodified(self._role, self.revision))
        for sub, pending in chosen:
            self._write(write_batch, sub, pending, now)
            reservation.add(sub.name, len(pending), write_batch.sizes[sub.name])
        return write_batch

    def _left(self, reservation: CapacityReservation) -> dict[str, tuple[float, float]] | None:
        """Return the free capacity by scope, or None if it is unlimited."""
        capacity = self._capacity
        subs = self._targets if capacity.per_sub else self._targets[:1]
        return {capacity.scope(sub.name): reservation.left(sub.name) for sub in subs} if capacity.is_limited else None

    def avoid(self, sub: str, revision: int) -> None:
        """Skip a sub-channel until the member list shows a newer record than `revision`."""
        self._avoided[sub] = revision
        self.update_targets()

    # -- outcomes

    def put(self, write_batch: WriteBatch) -> None:
        """Record that a write was applied."""
        for sub, count in write_batch.counts.items():
            self._numbers[sub] = self._numbers.get(sub, 0) + count
            self._sizes[sub] = self._sizes.get(sub, 0) + write_batch.sizes[sub]
        for message in write_batch.pending:
            message.state = "put"

    def evidence(self, write_batch: WriteBatch) -> tuple[str, str, int]:
        """Return a batch key, its offsets key and its first number, which together show whether a write was applied."""
        sub = next(iter(write_batch.counts))
        first = self._numbers.get(sub, 0)
        return self._keys.batch(sub, self._member, first), self._keys.offsets(sub, self._member), first

    def requeue(self, write_batch: WriteBatch) -> None:
        """Return the messages of an unapplied write to the front of the queue."""
        for message in reversed(write_batch.pending):
            message.state = "waiting"
            self.waiting.appendleft(message)

    # -- internals

    def _choose(
        self, write_batch: WriteBatch, reservation: CapacityReservation
    ) -> list[tuple[SubChannel, list[PendingMessage]]]:
        """Take the queued messages that fit, and assign each to a sub-channel."""
        chosen: dict[str, tuple[SubChannel, list[PendingMessage]]] = {}
        if len(self._targets) == 1 and self._take_all(write_batch, reservation):
            return [(self._targets[0], write_batch.pending)]
        left = self._left(reservation)
        max_bytes, max_targets = self._capacity.limits.size, min(MAX_TARGETS, self._capacity.limits.keys - 1)
        while self.waiting and len(write_batch.pending) < MAX_MESSAGES:
            message = self.waiting[0]
            weight = MESSAGE_OVERHEAD + (len(message.body) if isinstance(message.body, bytes) else 0)
            if write_batch.weight and write_batch.weight + weight > max_bytes:
                break
            target = self._next(message, left, None if len(chosen) < max_targets else chosen)
            if target is None:
                break
            self.waiting.popleft()
            message.state = "sent"
            write_batch.weight += weight
            write_batch.pending.append(message)
            if target.name in chosen:
                chosen[target.name][1].append(message)
            else:
                chosen[target.name] = (target, [message])
        return list(chosen.values())

    def _take_all(self, write_batch: WriteBatch, reservation: CapacityReservation) -> bool:
        """Take all waiting messages for the only target, if they fit. This is the usual case, and much cheaper."""
        waiting = self.waiting
        free_count, free_size = reservation.left(self._targets[0].name)
        if len(waiting) > min(free_count, MAX_MESSAGES):
            return False
        size = sum([message.size for message in waiting])
        if size > min(free_size, self._capacity.limits.size - MESSAGE_OVERHEAD * len(waiting)):
            return False
        for message in waiting:
            message.state = "sent"
            write_batch.weight += MESSAGE_OVERHEAD + (message.size if isinstance(message.body, bytes) else 0)
        write_batch.pending += waiting
        waiting.clear()
        return True

    def _next(
        self, message: PendingMessage, left: dict[str, tuple[float, float]] | None, among: Container[str] | None = None
    ) -> SubChannel | None:
        """Return the next sub-channel (optionally one of `among`) that has capacity for the message."""
        targets = self._targets
        for _ in targets:
            self._cursor += 1
            target = targets[self._cursor % len(targets)]
            if among is not None and target.name not in among:
                continue
            if left is None:
                return target
            scope = self._capacity.scope(target.name)
            count, size = left[scope]
            if count >= 1 and size >= message.size:
                left[scope] = (count - 1, size - message.size)
                return target
        return None

    def _write(self, write_batch: WriteBatch, sub: SubChannel, pending: list[PendingMessage], now: float) -> None:
        keys, name = self._keys, sub.name
        first = self._numbers.get(name, 0)
        options: dict[int, DeliveryOptions] = {}
        bodies: list[bytes | PayloadRef] = []
        size = 0
        for index, message in enumerate(pending):
            size += message.size
            bodies.append(message.body)
            if message.options is not None:
                options[index] = message.options
        before = self._sizes.get(name, 0)
        batch = Batch(
            format=batch_format(bodies),
            at=now,
            weight=self.weight,
            bodies=bodies,
            traits=options or None,
            before=before,
            stream=self.stream,
        )
        write_batch.counts[name] = len(pending)
        write_batch.sizes[name] = size
        write_batch.compares.append(Compare.unmodified(keys.sub(name), sub.revision))
        write_batch.batches.append(batch)  # at the same index as its action
        write_batch.actions.append(Put(keys.batch(name, self._member, first), encode_packed(batch), lease=self._lease))
