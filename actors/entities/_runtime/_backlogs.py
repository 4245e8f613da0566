"""Decide which partitions a read of due messages leaves out. Sans-I/O.

A read skips the recipients that are busy, but the store still passes each of their messages. If every read included the
partition of a busy recipient with a backlog, draining that backlog would take quadratic time.

Design: Such a partition is read only when one of its idle recipients is expected to have a message, because reads have
skipped it while it was busy, or because this process has stored one for it. If the recipient is not known, as when a
reminder becomes due or another process reports a message, the read is *wide*: it leaves out only the long backlogs. The
dispatcher finds all other messages by reading every partition once per poll interval. Without a full page, nothing is
left out.

Rejected:

- A cursor. PostgreSQL commits out of order, so it could skip a message and then find a later one of the same sender.
- A time budget for those partitions. It delays their other recipients, and the cost would depend on the machine's load.
"""

from collections.abc import Container, Mapping, Sequence
from math import inf
from typing import Final, final

lazy from actors.entities._stores._protocol import EntityId, StoredMessage

LONG_BACKLOG: Final = 32
"""A recipient with this many messages in a full page probably has many more in the store."""

MAX_EXPECTED: Final = 2048
"""The idle recipients that are remembered. A wide read finds the messages of any others."""


@final
class Backlogs:
    """What the pages so far suggest about each recipient's further messages. Each mapping gives its partition."""

    def __init__(self) -> None:
        self._busy: set[EntityId] = set()
        self._long: dict[EntityId, str] = {}
        """The busy recipients with a `LONG_BACKLOG`. Only the poll reads their partitions."""
        self._repeated: dict[EntityId, str] = {}
        """The busy recipients of a full page that have had several messages, in that page or in consecutive ones."""
        self._expected: dict[EntityId, str] = {}
        """The recipients that probably have messages beyond those in flight."""
        self.next_wide_read = inf
        """The wall-clock time at which a message may be due for a recipient that is not known."""

    def __bool__(self) -> bool:
        """Return whether a read may leave out any partition."""
        return bool(self._long or self._repeated)

    def is_long(self, entity: EntityId) -> bool:
        """Return whether the recipient is busy, and far behind."""
        return entity in self._long

    def expect_any(self, due: float = -inf) -> None:
        """Record that any recipient may have a message from the wall-clock time `due`."""
        self.next_wide_read = min(self.next_wide_read, due)

    def begin_wide_read(self, now: float) -> bool:
        """Return whether a wide read is due. If so, the caller passes the time of the next message to `expect_any`."""
        if is_due := now >= self.next_wide_read:
            self.next_wide_read = inf
        return is_due

    def omitted(self, *, is_wide: bool) -> set[str]:
        """Return the partitions in which a read would pass a backlog, and probably find nothing."""
        if is_wide or not self._repeated:
            return {*self._long.values()}
        promising = {partition for entity, partition in self._expected.items() if entity not in self._busy}
        return {*self._repeated.values()} - promising | {*self._long.values()}

    def record_stored(self, messages: Sequence[StoredMessage], now: float) -> None:
        """Record messages that this process has stored in its own partitions."""
        for message in messages:
            if message.due is not None and message.due > now:
                self.expect_any(message.due)
            else:
                self._expect((message.kind, message.key), message.partition)

    def begin_read(self, partitions: Container[str]) -> dict[EntityId, str]:
        """Return the expectations that a read will test, for `end_full_read`. Any that arise during the read remain."""
        tested = {
            entity: partition
            for entity, partition in self._expected.items()
            if partition in partitions and entity not in self._busy
        }
        for entity in tested:
            del self._expected[entity]
        return tested

    def end_full_read(self, tested: Mapping[EntityId, str], groups: Mapping[EntityId, Sequence[StoredMessage]]) -> None:
        """Record a full page, which says nothing about the messages that did not fit."""
        for entity, group in groups.items():
            partition = group[0].partition
            if len(group) >= LONG_BACKLOG:
                self._long[entity] = partition
            if len(group) > 1 or entity in tested:
                self._repeated[entity] = partition
        for entity, partition in tested.items():
            self._expect(entity, partition)

    def _expect(self, entity: EntityId, partition: str) -> None:
        self._expected[entity] = partition
        if len(self._expected) > MAX_EXPECTED:
            del self._expected[next(iter(self._expected))]
            self.expect_any()

    def record_busy(self, entity: EntityId) -> None:
        """Record that a delivery to the recipient has begun."""
        self._busy.add(entity)

    def record_idle(self, entity: EntityId, partition: str) -> None:
        """Record that the recipient's delivery has ended. The reads in the meantime have skipped its other messages."""
        self._expect(entity, partition)
        self._busy.discard(entity)
        self._long.pop(entity, None)
        self._repeated.pop(entity, None)
