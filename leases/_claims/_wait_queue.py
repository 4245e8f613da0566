"""The keys of a claim's wait queue: their stored format and their order. Sans-I/O.

Each contender writes `claims/{name}/{lease}`, whose value is a header line with a nonce, followed by the published
value. The key's creation revision is both its position and its fencing token, and the lowest holds the claim. Revisions
only increase, so the first contender stays first until its key is deleted.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Literal

import attrs

from leases._errors import NewerFormat
from lifecycle._util._environment import id_random
lazy from leases._store._values import KeyValue

_LEASE = re.compile(r"[0-9a-f]{16}")

ClaimLossReason = Literal["lease", "unseated", "rebound"]
"""Why a queue entry was lost; see `ClaimLost`."""

FORMAT = 1
"""The format version that is written, and the newest that can be read."""

_HEADER = re.compile(rb"claim/([0-9]{1,9}) ([0-9a-f]{16})\n")


@attrs.frozen
class ClaimRecord:
    """The value of a claim key.

    `nonce` is random for each attempt. After a lost reply, it distinguishes this contender's write from that of another
    process on the same lease. The header is text so that store tools can display it.
    """

    nonce: bytes
    value: bytes = attrs.field(repr=False)

    @classmethod
    def new(cls, value: bytes) -> ClaimRecord:
        """Create a record with a new nonce."""
        return cls(id_random().randbytes(8).hex().encode(), value)

    @classmethod
    def of(cls, store: str, item: KeyValue) -> ClaimRecord:
        """Parse a stored record. Data without a header is a value with no nonce. Raises `NewerFormat`."""
        head = _HEADER.match(item.value)
        if head is None:
            return cls(b"", item.value)
        if int(head[1]) > FORMAT:
            raise NewerFormat(store, item.key, int(head[1]), FORMAT)
        return cls(head[2], item.value[head.end() :])

    def pack(self) -> bytes:
        """Serialize to the stored format."""
        return b"claim/%d %b\n%b" % (FORMAT, self.nonce, self.value)


def prefix_of(name: str) -> str:
    """Return the key prefix shared by a claim's contenders."""
    return f"claims/{name}/"


def key_of(name: str, lease: int) -> str:
    """Return the key of the contender with this lease."""
    return f"claims/{name}/{lease:016x}"


@attrs.frozen
class Contender:
    """A contender's key, its creation revision (`token`) and its current lease."""

    key: str
    token: int
    lease: int


def contenders(prefix: str, items: Iterable[KeyValue]) -> list[Contender]:
    """Return the contenders, holder first. Keys of nested claims, such as `a/b` under `a`, are skipped."""
    found = [
        Contender(item.key, item.create_revision, item.lease)
        for item in items
        if _LEASE.fullmatch(item.key, len(prefix)) is not None and item.key.startswith(prefix)
    ]
    found.sort(key=lambda contender: (contender.token, contender.key))
    return found


@attrs.frozen
class AtHead:
    """Position: at the head of the queue."""


@attrs.frozen
class Queued:
    """Position: behind `ahead` contenders, of which `predecessor` is the nearest."""

    ahead: int
    predecessor: Contender


@attrs.frozen
class NotYetVisible:
    """Position: unknown, because the view predates this contender's key."""


@attrs.frozen
class Evicted:
    """Position: none, because the key was deleted or rebound."""

    reason: ClaimLossReason


QueuePosition = AtHead | Queued | NotYetVisible | Evicted
"""A contender's position in the wait queue, according to a view that may lag behind the store."""


class PositionTracker:
    """A contender's position in the wait queue, according to a view that may lag behind the store."""

    def __init__(self, prefix: str, key: str, lease: int, token: int) -> None:
        self._prefix: str = prefix
        self._key: str = key
        self._lease: int = lease
        self.token: int = token
        self._seen: bool = False
        self.last: QueuePosition = NotYetVisible()

    def update(self, items: Mapping[str, KeyValue], revision: int) -> QueuePosition:
        """Recompute and return the position. This is O(n), so call it only if `is_affected` is true."""
        self.last = self._check_own_key(items, revision) or self._rank(items)
        return self.last

    def is_affected(self, items: Mapping[str, KeyValue], revision: int) -> bool:
        """Return whether the position needs recomputing. This is O(1), so every waiter can call it on each change."""
        own = self._check_own_key(items, revision)
        last = self.last
        if own is not None or not isinstance(last, Queued):
            return own != last and not (own is None and isinstance(last, AtHead))
        before = items.get(last.predecessor.key)
        return before is None or before.create_revision != last.predecessor.token

    def _check_own_key(self, items: Mapping[str, KeyValue], revision: int) -> NotYetVisible | Evicted | None:
        item = items.get(self._key)
        if item is not None and item.create_revision == self.token:
            self._seen = True
            return None if item.lease == self._lease else Evicted("rebound")
        if self._seen or revision >= self.token:
            return Evicted("unseated")
        return NotYetVisible()

    def _rank(self, items: Mapping[str, KeyValue]) -> AtHead | Queued:
        ahead, last, start = 0, None, len(self._prefix)
        for item in items.values():  # Avoid sorting: every local waiter may scan the queue.
            if item.create_revision < self.token and _LEASE.fullmatch(item.key, start) is not None:
                ahead += 1
                if last is None or last.create_revision < item.create_revision:
                    last = item
        return AtHead() if last is None else Queued(ahead, Contender(last.key, last.create_revision, last.lease))
