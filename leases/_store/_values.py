"""What a coordination store holds and answers. The words are etcd's: revisions, versions, leases.

What a store makes for each write is a msgspec struct: quickly made, and no work for the garbage collector.
"""

from __future__ import annotations

from typing import Literal

import attrs

from lifecycle._util._struct import Struct

NO_LEASE = 0
"""The lease id of a key that is bound to no lease and stays until it is deleted."""


class KeyValue(Struct, frozen=True, gc=False):
    """A key as it was at some revision.

    `create_revision` is the store's revision when the key was created, `mod_revision` when it was last written;
    `version` counts its writes since creation, from 1; `lease` is the id of the lease it is bound to, or `NO_LEASE`.
    """

    key: str
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int = NO_LEASE

    def __repr__(self) -> str:
        numbers = f"create_revision={self.create_revision}, mod_revision={self.mod_revision}, version={self.version}"
        return f"KeyValue(key={self.key!r}, {numbers}, lease={self.lease})"  # the value may be a secret


class Page(Struct, frozen=True, gc=False):
    """A part of what a prefix holds, in the order of the keys.

    `count` is how many keys the prefix has in all, `more` whether some follow after the last item, and `revision` the
    one that the page shows: give it to the next call, to see all pages at the same moment.
    """

    items: tuple[KeyValue, ...]
    more: bool
    count: int
    revision: int


@attrs.frozen
class StoreStatus:
    """Where a store stands: `cluster` changes when it is made anew, `revision` grows with every change to it."""

    cluster: str
    revision: int
    version: str


@attrs.frozen
class LeaseGrant:
    """A lease that was granted: its id, and the TTL that the store gave it, in seconds (it may be more than asked)."""

    id: int
    ttl: int


@attrs.frozen
class LeaseInfo:
    """What a store says of a lease: the granted TTL, the seconds that are left, and the keys bound to it, in order, if
    they were asked for."""

    id: int
    ttl: int
    remaining: float
    keys: tuple[str, ...] = ()


@attrs.frozen
class StoreLimits:
    """What a store takes. `min_ttl`, `max_ttl` and `long_ttl` in seconds, sizes in bytes.

    `long_ttl` is deprecated and has no effect. It is still accepted so that existing programs keep working.
    """

    min_ttl: int = 1
    max_ttl: int = 9_000_000_000
    long_ttl: int = 1800
    max_key: int = 4096
    max_value: int = 1_048_576
    max_transaction: int = 1_500_000
    max_operations: int = 128


class Changed(Struct, frozen=True, gc=False):
    """A key was written: `item` is what it holds now."""

    item: KeyValue

    @property
    def key(self) -> str:
        """The key that was written."""
        return self.item.key

    @property
    def revision(self) -> int:
        """The revision of the write."""
        return self.item.mod_revision


class Removed(Struct, frozen=True, gc=False):
    """A key was deleted, or went with its lease, at `revision`."""

    key: str
    revision: int


Change = Changed | Removed
"""One change to one key."""


class Batch(Struct, frozen=True, gc=False):
    """Changes in the order of their revisions; all changes of one revision are in one batch. `revision` is the last."""

    changes: tuple[Change, ...]
    revision: int


Relation = Literal["=", "!=", "<", ">"]
"""How a compared field stands to the operand."""

ComparedField = Literal["create_revision", "mod_revision", "version", "value", "lease"]
"""What of a key is compared. The numbers of a key that is not there are 0; its value equals nothing and differs from
nothing."""
