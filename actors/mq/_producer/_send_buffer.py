"""What a producer wants to put: where each message goes, what is written for it, and what has come of it."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, Literal
from zlib import crc32

from actors.mq._channel._capacity import Taking
from actors.mq._channel._limits import MESSAGE_OVERHEAD
from actors.mq._channel._members import sub_order
from actors.mq._channel._records import FORMAT, Batch, Traits, encode_packed
from leases import Compare, Get, Put

if TYPE_CHECKING:
    from collections.abc import Container

    import trio

    from actors.mq._channel._capacity import Room
    from actors.mq._channel._keys import ChannelKeys
    from actors.mq._channel._members import Roster, SubChannel
    from actors.mq._channel._records import Meta, Stored
    from leases import Action

MOST_AT_ONCE: Final = 1024
"""Messages in one transaction."""

MOST_TARGETS: Final = 32
"""Sub-channels that one transaction writes to."""

PLENTY: Final = 8192
"""Messages that there is room for, if the room is plenty."""

PLENTY_BYTES: Final = 64 * 1024 * 1024
"""The same in bytes."""

ParcelState = Literal["waiting", "sent", "put", "withdrawn"]


class Parcel:
    """One message on its way into a channel."""

    __slots__ = ("body", "error", "size", "state", "task", "traits")

    def __init__(self, body: bytes | Stored, traits: Traits | None) -> None:
        self.body: bytes | Stored = body
        self.traits: Traits | None = traits
        self.size: int = len(body) if isinstance(body, bytes) else body.size
        self.state: ParcelState = "waiting"
        self.error: Exception | None = None
        self.task: trio.lowlevel.Task | None = None  # who waits for it

    @property
    def is_unsent(self) -> bool:
        """Whether it is sure that it was not put, and will not be."""
        return self.state in ("waiting", "withdrawn")


class Shipment:
    """What is put by one transaction, and how the transaction is to be written."""

    __slots__ = ("actions", "batches", "compares", "counts", "parcels", "payloads", "sizes", "taking", "weight")

    def __init__(self) -> None:
        self.parcels: list[Parcel] = []
        self.counts: dict[str, int] = {}  # messages for each sub-channel
        self.sizes: dict[str, int] = {}  # and their bytes
        self.weight: int = 0  # those bytes that the transaction itself carries
        self.taking: Taking | None = None  # the room that it takes, if it has a transaction for itself
        self.batches: list[Batch] = []
        self.compares: list[Compare] = []
        self.actions: list[Action] = []
        self.payloads: list[str] = []  # what was stored for it


class Outbox:
    """The messages of one producer that are not put yet, in order. Plain: it plans transactions, and is told how they
    went.

    Messages take turns over the sub-channels that somebody reads, or over all if nobody reads any. Each producer
    numbers its messages anew in every sub-channel, and numbers are given when they are put: so there are no holes.
    """

    def __init__(self, keys: ChannelKeys, meta: Meta, roster: Roster, room: Room, member: str, weight: int) -> None:
        self.waiting: deque[Parcel] = deque()
        self.weight: int = weight
        self.revision: int = 0
        """When the producer's own record was last written. Every transaction compares it: so nothing is put by a
        producer that is gone, or by a transaction that arrives after it was given up."""
        self.stream: str = ""
        """The first member id of a producer that has rejoined; consumers keep its messages in order."""
        self._keys = keys
        self._lease = meta.shared_lease
        self._roster = roster
        self._room = room
        self._member = member
        self._role = keys.producer(member)
        self._numbers: dict[str, int] = {}
        self._sizes: dict[str, int] = {}
        self._targets: list[SubChannel] = []
        self._avoided: dict[str, int] = {}
        self._turn = crc32(member.encode())  # not all begin with the same sub-channel

    def aim(self) -> None:
        """The roster has changed: look at it anew."""
        subs = [
            sub for sub in self._roster.subs.values() if sub.is_open and self._avoided.get(sub.name) != sub.revision
        ]
        owners = self._roster.owners
        subs = [sub for sub in subs if sub.name in owners] or subs
        if not self._room.per_sub:
            # One sub-channel per owner, so that a lone consumer sees the producer's order and surplus ones drain.
            lowest: dict[str | None, SubChannel] = {}
            for sub in sorted(subs, key=lambda sub: sub_order(sub.name)):
                lowest.setdefault(owners.get(sub.name), sub)
            subs = list(lowest.values())
        self._targets = subs

    @property
    def has_target(self) -> bool:
        """Whether there is a sub-channel to put messages into."""
        return bool(self._targets)

    @property
    def has_plenty(self) -> bool:
        """Whether the room is so large that what all producers hold back for a moment does not matter."""
        if not self._room.is_limited:
            return True
        count, size = min(self._room.left(sub.name) for sub in self._targets)
        return count >= PLENTY and size >= PLENTY_BYTES

    def conditions(self) -> list[Compare]:
        """Return compares that hold only if the next transaction would succeed."""
        compares = [Compare.unmodified(self._keys.sub(sub.name), sub.revision) for sub in self._targets]
        compares += {self._room.is_current(sub.name): None for sub in self._targets}
        return [Compare.unmodified(self._role, self.revision), *compares]

    def plan(self, now: float, taking: Taking | None = None) -> Shipment | None:
        """The next transaction; None if nothing waits, or the channel has no room for what is next. If it is to be a
        part of one, `taking` is the room that this takes."""
        if not self.waiting or not self._targets:
            return None
        shipment = Shipment()
        shared = taking is not None
        taking = taking or Taking(self._room)
        chosen = self._choose(shipment, taking)
        if not chosen:
            return None
        shipment.compares.append(Compare.unmodified(self._role, self.revision))
        for sub, parcels in chosen:
            self._write(shipment, sub, parcels, now)
            taking.add(sub.name, len(parcels), shipment.sizes[sub.name])
        if not shared:
            shipment.taking = taking
            compares, actions = taking.plan()
            shipment.compares += compares
            shipment.actions += actions
        return shipment

    def _left(self, taking: Taking) -> dict[str, tuple[float, float]] | None:
        """The room there is, by scope; None if there is no limit."""
        room = self._room
        subs = self._targets if room.per_sub else self._targets[:1]
        return {room.scope(sub.name): taking.left(sub.name) for sub in subs} if room.is_limited else None

    def reads(self, shipment: Shipment) -> list[Get]:
        """What to read if the transaction finds the store other than it should be; for `refused`."""
        return [Get(compare.key) for compare in shipment.compares]

    def avoid(self, sub: str, revision: int) -> None:
        """The store has another record of a sub-channel than the roster of this revision: wait for news of it."""
        self._avoided[sub] = revision
        self.aim()

    # ---------------------------------------------------------------- how it went

    def put(self, shipment: Shipment, revision: int) -> None:
        """The transaction was done."""
        for sub, count in shipment.counts.items():
            self._numbers[sub] = self._numbers.get(sub, 0) + count
            self._sizes[sub] = self._sizes.get(sub, 0) + shipment.sizes[sub]
        if shipment.taking is not None:
            shipment.taking.done(revision)
        for parcel in shipment.parcels:
            parcel.state = "put"

    def evidence(self, shipment: Shipment) -> tuple[str, str, int]:
        """What shows whether a transaction was done: the key of a batch of it, that of the offsets which say so when it
        is done with, and the number of its first message."""
        sub = next(iter(shipment.counts))
        first = self._numbers.get(sub, 0)
        return self._keys.batch(sub, self._member, first), self._keys.offsets(sub, self._member), first

    def take_back(self, shipment: Shipment) -> None:
        """It was not done: the messages wait again, before all others."""
        for parcel in reversed(shipment.parcels):
            parcel.state = "waiting"
            self.waiting.appendleft(parcel)

    # ---------------------------------------------------------------- inside

    def _choose(self, shipment: Shipment, taking: Taking) -> list[tuple[SubChannel, list[Parcel]]]:
        """Take messages that there is room for out of those that wait, each for the sub-channel whose turn it is."""
        chosen: dict[str, tuple[SubChannel, list[Parcel]]] = {}
        if len(self._targets) == 1 and self._take_all(shipment, taking):
            return [(self._targets[0], shipment.parcels)]
        left = self._left(taking)
        max_bytes, max_targets = self._room.limits.size, min(MOST_TARGETS, self._room.limits.keys - 1)
        while self.waiting and len(shipment.parcels) < MOST_AT_ONCE:
            parcel = self.waiting[0]
            weight = MESSAGE_OVERHEAD + (len(parcel.body) if isinstance(parcel.body, bytes) else 0)
            if shipment.weight and shipment.weight + weight > max_bytes:
                break
            target = self._next(parcel, left, None if len(chosen) < max_targets else chosen)
            if target is None:
                break
            self.waiting.popleft()
            parcel.state = "sent"
            shipment.weight += weight
            shipment.parcels.append(parcel)
            if target.name in chosen:
                chosen[target.name][1].append(parcel)
            else:
                chosen[target.name] = (target, [parcel])
        return list(chosen.values())

    def _take_all(self, shipment: Shipment, taking: Taking) -> bool:
        """Take all waiting messages for the only target, if they fit. This is the usual case, and much cheaper."""
        waiting = self.waiting
        free_count, free_size = taking.left(self._targets[0].name)
        if len(waiting) > min(free_count, MOST_AT_ONCE):
            return False
        size = sum([parcel.size for parcel in waiting])
        if size > min(free_size, self._room.limits.size - MESSAGE_OVERHEAD * len(waiting)):
            return False
        for parcel in waiting:
            parcel.state = "sent"
            shipment.weight += MESSAGE_OVERHEAD + (parcel.size if isinstance(parcel.body, bytes) else 0)
        shipment.parcels += waiting
        waiting.clear()
        return True

    def _next(
        self, parcel: Parcel, left: dict[str, tuple[float, float]] | None, among: Container[str] | None = None
    ) -> SubChannel | None:
        """The next sub-channel with room for it; of these, if any are named."""
        targets = self._targets
        for _ in targets:
            self._turn += 1
            target = targets[self._turn % len(targets)]
            if among is not None and target.name not in among:
                continue
            if left is None:
                return target
            scope = self._room.scope(target.name)
            count, size = left[scope]
            if count >= 1 and size >= parcel.size:
                left[scope] = (count - 1, size - parcel.size)
                return target
        return None

    def _write(self, shipment: Shipment, sub: SubChannel, parcels: list[Parcel], now: float) -> None:
        keys, name = self._keys, sub.name
        first = self._numbers.get(name, 0)
        traits: dict[int, Traits] = {}
        bodies: list[bytes | Stored] = []
        size = 0
        for place, parcel in enumerate(parcels):
            size += parcel.size
            bodies.append(parcel.body)
            if parcel.traits is not None:
                traits[place] = parcel.traits
        batch = Batch(FORMAT, now, self.weight, bodies, traits or None, None, self._sizes.get(name, 0), "", self.stream)
        shipment.counts[name] = len(parcels)
        shipment.sizes[name] = size
        shipment.compares.append(Compare.unmodified(keys.sub(name), sub.revision))
        shipment.batches.append(batch)  # its action has the same place
        shipment.actions.append(Put(keys.batch(name, self._member, first), encode_packed(batch), lease=self._lease))
