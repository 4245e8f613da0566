"""The queue of a claim, without I/O: whose turn it is by what a prefix holds, and what to wait for until it is mine.

Everybody who wants a claim writes one key, `claims/{name}/{lease}`. The revision at which it was created is its place
in the queue and its fencing token. The lowest holds. Since a key that comes later is created at a higher revision,
nobody gets in before those who are there: who was first once stays it until its key goes.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Literal

import attrs

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from leases._store._values import KeyValue

_LEASE = re.compile(r"[0-9a-f]{16}")

LossReason = Literal["lease", "unseated", "rebound"]
"""Why a place is lost: *lease* (the lease is lost, or may be), *unseated* (the key was deleted), *rebound* (somebody
has written it and bound it to another lease, or to none)."""


def prefix_of(name: str) -> str:
    """What the keys of all contenders begin with."""
    return f"claims/{name}/"


def key_of(name: str, lease: int) -> str:
    """The key of the contender with this lease."""
    return f"claims/{name}/{lease:016x}"


@attrs.frozen
class Place:
    """A place in the queue: `token` is the revision that the key was created at, `lease` what it is bound to now."""

    key: str
    token: int
    lease: int


def places(prefix: str, items: Iterable[KeyValue]) -> list[Place]:
    """Who queues, the holder first. Keys that are no place are passed over: those of a claim whose name goes on."""
    found = [
        Place(item.key, item.create_revision, item.lease)
        for item in items
        if _LEASE.fullmatch(item.key, len(prefix)) is not None and item.key.startswith(prefix)
    ]
    found.sort(key=lambda place: (place.token, place.key))
    return found


@attrs.frozen
class First:
    """Nobody is before me."""


@attrs.frozen
class Behind:
    """`ahead` contenders are before me; the last of them is `predecessor`, and until it goes nothing changes for me."""

    ahead: int
    predecessor: Place


@attrs.frozen
class Unseen:
    """What is seen is older than my key."""


@attrs.frozen
class Gone:
    """My key is there no more, or not as I wrote it."""

    reason: LossReason


Standing = First | Behind | Unseen | Gone
"""Where a contender stands."""


class ClaimOrder:
    """One contender's view of its queue. It is shown what the prefix holds at some revision, again and again; what it
    is shown may be old, but never goes back, unless the store itself has."""

    def __init__(self, prefix: str, key: str, lease: int, token: int) -> None:
        self._prefix: str = prefix
        self._key: str = key
        self._lease: int = lease
        self.token: int = token
        self._seen: bool = False
        self.last: Standing = Unseen()

    def look(self, items: Mapping[str, KeyValue], revision: int) -> Standing:
        """Where I stand. Takes time in proportion to the queue: ask when `stirred` says so."""
        self.last = self._own(items, revision) or self._among(items)
        return self.last

    def stirred(self, items: Mapping[str, KeyValue], revision: int) -> bool:
        """Whether `look` would answer otherwise than the last time in what matters: takes the same time however long
        the queue is, so that a thousand who wait in one process may all ask at each change."""
        own = self._own(items, revision)
        last = self.last
        if own is not None or not isinstance(last, Behind):
            return own != last and not (own is None and isinstance(last, First))
        before = items.get(last.predecessor.key)
        return before is None or before.create_revision != last.predecessor.token

    def _own(self, items: Mapping[str, KeyValue], revision: int) -> Unseen | Gone | None:
        item = items.get(self._key)
        if item is not None and item.create_revision == self.token:
            self._seen = True
            return None if item.lease == self._lease else Gone("rebound")
        if self._seen or revision >= self.token:
            return Gone("unseated")
        return Unseen()

    def _among(self, items: Mapping[str, KeyValue]) -> First | Behind:
        ahead, last, start = 0, None, len(self._prefix)
        for item in items.values():  # not sorted: a thousand who wait in one process may all look at the whole queue
            if item.create_revision < self.token and _LEASE.fullmatch(item.key, start) is not None:
                ahead += 1
                if last is None or last.create_revision < item.create_revision:
                    last = item
        return First() if last is None else Behind(ahead, Place(last.key, last.create_revision, last.lease))
