"""A minimal fake store for one sub-channel, which applies the commits of a `Backlog` atomically."""

from msgspec import msgpack

from actors.mq._channel._records import (
    FORMAT,
    Batch,
    DeliveryOptions,
    Offsets,
    PayloadRef,
    Total,
    encode_packed,
    size_of,
)
from actors.mq._consumer._backlog import Backlog, BacklogLimits
from actors.mq._consumer._offset_commit import OffsetCommit
from actors.mq._consumer._progress import UnackedMessage

Name = tuple[str, int]
"""A message: its producer and its number."""


class Written:
    """A copy of a commit's contents, taken when it was built."""

    def __init__(self, backlog: Backlog, changes: OffsetCommit) -> None:
        self.changes = changes
        self.freed = encode_packed(backlog.settlements.freed)
        self.offsets = {line.producer: encode_packed(offsets) for line, offsets in changes.producers}
        self.gone = [entry.key for entry in changes.entries]
        self.dead = {name_of(item): item.reason for item in changes.dead}


class FakeSubChannel:
    """The stored batches, offsets and dead letters of a sub-channel."""

    def __init__(self) -> None:
        self.batches: dict[str, tuple[str, int, Batch]] = {}
        self.offsets: dict[str, Offsets] = {}
        self.freed = Total()
        self.dead: dict[Name, str] = {}
        self.next: dict[str, int] = {}
        self.sizes: dict[str, int] = {}

    def put(
        self,
        producer: str,
        bodies: list[bytes | PayloadRef],
        options: dict[int, DeliveryOptions] | None = None,
        weight: int = 1,
    ) -> str:
        """Store a batch and return its key."""
        first, before = self.next.get(producer, 0), self.sizes.get(producer, 0)
        key = f"{producer}/{first:016x}"
        self.batches[key] = producer, first, Batch(FORMAT, 0.0, weight, bodies, options, None, before)
        self.next[producer] = first + len(bodies)
        self.sizes[producer] = before + sum(map(size_of, bodies))
        return key

    def show(self, backlog: Backlog, key: str, now: float = 0.0) -> None:
        """Notify a backlog that a batch was added or deleted."""
        if key in self.batches:
            backlog.arrived(key, *self.batches[key], now)
        else:
            backlog.batches.vanished(key)

    def new_owner(self, limits: BacklogLimits | None = None, now: float = 0.0) -> Backlog:
        """Return the backlog of a new owner, loaded from the stored state."""
        backlog = Backlog(limits or BacklogLimits())
        backlog.settlements.freed = msgpack.decode(encode_packed(self.freed), type=Total)
        for producer, offsets in self.offsets.items():
            backlog.batches.load(producer, msgpack.decode(encode_packed(offsets), type=Offsets))
        for key in list(self.batches):
            self.show(backlog, key, now)
        backlog.is_loaded = True
        return backlog

    def write(self, written: Written) -> None:
        """Apply a commit."""
        self.freed = msgpack.decode(written.freed, type=Total)
        for producer, offsets in written.offsets.items():
            self.offsets[producer] = msgpack.decode(offsets, type=Offsets)
        for key in written.gone:
            self.batches.pop(key, None)
        self.dead |= written.dead

    def write_some(self, backlog: Backlog, most: int = 100) -> None:
        """Apply and confirm the backlog's next commit."""
        changes = backlog.settlements.changes(most)
        written = Written(backlog, changes)
        self.write(written)
        backlog.written(changes)
        for key in written.gone:
            self.show(backlog, key)

    def write_all(self, backlog: Backlog, most: int = 100) -> None:
        """Apply all pending commits."""
        while backlog.settlements.has_changes:
            self.write_some(backlog, most)

    def take(self, backlog: Backlog, now: float = 0.0) -> UnackedMessage | None:
        """Take the next message, applying any commit that it waits for."""
        while (item := backlog.take(now)) is None and backlog.settlements.awaits_commit:
            self.write_all(backlog)
        if item is not None and item.is_suspect:
            backlog.start(item)
            self.write_all(backlog)
        return item

    def is_done(self, name: Name) -> bool:
        """Return whether a message is stored as finished."""
        return name not in self.left()

    def left(self) -> set[Name]:
        """Return the stored messages that are unfinished."""
        return {
            (producer, number)
            for producer, first, batch in self.batches.values()
            for number in range(first, first + len(batch.bodies))
            if number not in self.offsets.get(producer, Offsets()).done
        }


def name_of(item: UnackedMessage) -> Name:
    """Return a message's producer and number."""
    return item.entry.progress.producer, item.number
