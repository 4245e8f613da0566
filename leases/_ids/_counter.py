"""What the key of a counter holds: the last id that is reserved, and the marks of reservations.

    ids/1 64 9f3a0c1d2e3f4a5b 00d1c2b3a4958677

The format, the last id, and the marks, newest first. A mark is random and of one reservation. While it is there the
reservation is one that the store knows of: that is how a reservation is known again whose reply was lost, and how a
block that was kept in a file is proved. Since each write brings a new one, no two values are alike. Bare digits are a
counter too: that is how an operator sets one.
"""

from __future__ import annotations

import re
import secrets
from typing import TYPE_CHECKING, Final

import attrs

from leases._errors import ArgumentRefused, IdCounterBound, IdCounterDamaged, NewerFormat

if TYPE_CHECKING:
    from leases._store._values import KeyValue

COUNTER_FORMAT: Final = 1
"""The format of the counters that this version writes, and the newest that it reads."""

LARGEST_ID: Final = 2**63 - 1
"""The last id that there can be."""

MOST_MARKS: Final = 32
"""Of how many reservations a counter keeps the marks. Whoever finds its own pushed out gives up what it has left."""

_VALUE: Final = re.compile(rb"ids/1 (0|[1-9][0-9]{0,18})((?: [0-9a-f]{16}){0,64})")
_BARE: Final = re.compile(rb"([0-9]{1,19})\s*")
_FORMAT: Final = re.compile(rb"ids/([1-9][0-9]{0,8}) ")


@attrs.frozen
class CounterPlace:
    """Where a counter is: the uid of its store, its key, and the lease that it is bound to."""

    store: str
    key: str
    lease: int


@attrs.frozen
class Counter:
    """The counter stands at `last`: all ids up to it are reserved, or are not to be given."""

    last: int
    marks: tuple[str, ...] = ()

    @classmethod
    def of(cls, place: CounterPlace, item: KeyValue) -> Counter:
        """Raises IdCounterBound, IdCounterDamaged, which does not show the value, and NewerFormat."""
        if item.lease != place.lease:
            raise IdCounterBound(place.store, place.key, item.lease, place.lease)
        found = _VALUE.fullmatch(item.value)
        if found is not None:
            counter = cls(int(found[1]), tuple(found[2].decode().split()))
        elif (found := _BARE.fullmatch(item.value)) is not None:
            counter = cls(int(found[1]))
        elif (found := _FORMAT.match(item.value)) is not None and int(found[1]) > COUNTER_FORMAT:
            raise NewerFormat(place.store, place.key, int(found[1]), COUNTER_FORMAT)
        else:
            raise IdCounterDamaged(place.store, place.key, "its value is not a valid ID")
        if counter.last > LARGEST_ID:
            raise IdCounterDamaged(place.store, place.key, f"its value exceeds {LARGEST_ID}")
        return counter

    def pack(self) -> bytes:
        """As it is stored."""
        return b"ids/%d %d" % (COUNTER_FORMAT, self.last) + b"".join(b" " + mark.encode() for mark in self.marks)


def counter_key(name: object) -> str:
    """Where the counter of a name is. Raises ArgumentRefused if that cannot be a name."""
    if not isinstance(name, str) or not all(name.split("/")):
        raise ArgumentRefused("name", "must be a non-empty string without leading, trailing or doubled slashes")
    return f"ids/{name}"


def new_mark() -> str:
    """One that no other reservation has, in this process or in any other."""
    return secrets.token_hex(8)
