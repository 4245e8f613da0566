"""The stored format of an ID counter.

    ids/1 64 9f3a0c1d2e3f4a5b 00d1c2b3a4958677

The fields are the format version, the highest reserved ID, and one nonce per reservation, newest first. A nonce proves
that the store knows the reservation, which resolves lost replies and validates cached blocks. Every write adds one, so
no value repeats. A bare decimal number is also valid, so that operators can set a counter.
"""

import re
from typing import Final

import attrs

from leases._errors import ArgumentRefused, IdCounterBound, NewerFormat, counter_damaged
from lifecycle._util._environment import id_random
lazy from leases._store._values import KeyValue

COUNTER_FORMAT: Final = 1
"""The format version that is written, and the newest that can be read."""

MAX_ID: Final = 2**63 - 1

MAX_NONCES: Final = 32
"""Maximum nonces per counter. An allocator whose nonce was evicted discards its unused IDs."""

_VALUE: Final = re.compile(rb"ids/1 (0|[1-9][0-9]{0,18})((?: [0-9a-f]{16}){0,64})")
_BARE: Final = re.compile(rb"([0-9]{1,19})\s*")
_FORMAT: Final = re.compile(rb"ids/([1-9][0-9]{0,8}) ")


@attrs.frozen
class CounterLocation:
    """A counter's store UID, key and lease."""

    store: str
    key: str
    lease: int


@attrs.frozen
class IdCounter:
    """A counter value. No ID up to `last` is available for a new block."""

    last: int
    nonces: tuple[str, ...] = ()

    @classmethod
    def of(cls, place: CounterLocation, item: KeyValue) -> IdCounter:
        """Parse a stored counter. Raises `IdCounterBound`, `NewerFormat`, or `StoreError` if it is corrupt."""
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
            raise counter_damaged(place.store, place.key, "its value is not a valid ID")
        if counter.last > MAX_ID:
            raise counter_damaged(place.store, place.key, f"its value exceeds {MAX_ID}")
        return counter

    def pack(self) -> bytes:
        """Serialize to the stored format."""
        return b"ids/%d %d" % (COUNTER_FORMAT, self.last) + b"".join(b" " + mark.encode() for mark in self.nonces)


def counter_key(name: object) -> str:
    """Return the key of the counter `name`. Raises `ArgumentRefused` if the name is invalid."""
    if not isinstance(name, str) or not all(name.split("/")):
        raise ArgumentRefused("name", "must be a non-empty string without leading, trailing or doubled slashes")
    return f"ids/{name}"


def new_nonce() -> str:
    """Return a random nonce for a reservation."""
    return id_random().randbytes(8).hex()
