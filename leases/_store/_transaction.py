"""Transactions: compares, and what is done if all of them hold, or else."""

from __future__ import annotations

from lifecycle._util._struct import Struct

from ._values import ComparedField, KeyValue, Page, Relation


class Compare(Struct, frozen=True, gc=False):
    """A condition on one key. Use the constructors below: they say what is meant."""

    key: str
    field: ComparedField
    relation: Relation
    operand: int | bytes

    def __repr__(self) -> str:
        return f"Compare(key={self.key!r}, field={self.field!r}, relation={self.relation!r})"

    @classmethod
    def absent(cls, key: str) -> Compare:
        """The key is not there."""
        return cls(key, "create_revision", "=", 0)

    @classmethod
    def present(cls, key: str) -> Compare:
        """The key is there."""
        return cls(key, "create_revision", "!=", 0)

    @classmethod
    def created_at(cls, key: str, revision: int) -> Compare:
        """The key is there and is the one that was created at this revision: the compare of a fencing token."""
        return cls(key, "create_revision", "=", revision)

    @classmethod
    def unmodified(cls, key: str, revision: int) -> Compare:
        """The key was last written at this revision; 0 means that it is not there."""
        return cls(key, "mod_revision", "=", revision)

    @classmethod
    def version_is(cls, key: str, version: int) -> Compare:
        """The key was written so many times since its creation."""
        return cls(key, "version", "=", version)

    @classmethod
    def value_is(cls, key: str, value: bytes) -> Compare:
        """The key is there and holds this value."""
        return cls(key, "value", "=", value)

    @classmethod
    def leased_by(cls, key: str, lease: int) -> Compare:
        """The key is bound to this lease; `NO_LEASE` is also true of a key that is not there."""
        return cls(key, "lease", "=", lease)


class _Write(Struct, frozen=True, gc=False):
    key: str
    value: bytes


class Put(_Write, frozen=True, gc=False, kw_only=True):
    """Write a key. The lease is named at every write, since one without it would unbind the key: `NO_LEASE` says that
    the key is to stay."""

    lease: int

    def __repr__(self) -> str:
        return f"Put(key={self.key!r}, lease={self.lease})"


class Delete(Struct, frozen=True, gc=False):
    """Delete a key, if it is there. Answered by how many keys went: 0 or 1."""

    key: str


class DeletePrefix(Struct, frozen=True, gc=False):
    """Delete all keys that begin so. Answered by how many went."""

    prefix: str


class Get(Struct, frozen=True, gc=False):
    """Read a key. Answered by a `KeyValue`, or None if it is not there."""

    key: str


class List(Struct, frozen=True, gc=False):
    """Read what a prefix holds. Answered by a `Page`; `limit` 0 means all."""

    prefix: str
    limit: int = 0
    keys_only: bool = False


Action = Put | Delete | DeletePrefix | Get | List
"""What a transaction may do."""

Answer = KeyValue | Page | int | None
"""What one action is answered by: see each. A `Put` is answered by None."""


class TransactionResult(Struct, frozen=True, gc=False):
    """How a transaction went: whether the compares held, the store's revision after it, and an answer for each action
    of the branch that was taken."""

    succeeded: bool
    revision: int
    answers: tuple[Answer, ...]
