"""The conditions, actions and results of transactions."""

from lifecycle._util._struct import Struct

from ._values import ComparedField, KeyValue, Page, Relation


class Compare(Struct, frozen=True, gc=False):
    """A transaction condition on one key. Create it with one of the class methods."""

    key: str
    field: ComparedField
    relation: Relation
    operand: int | bytes

    def __repr__(self) -> str:
        return f"Compare(key={self.key!r}, field={self.field!r}, relation={self.relation!r})"

    @classmethod
    def absent(cls, key: str) -> Compare:
        """Require that the key does not exist."""
        return cls(key, "create_revision", "=", 0)

    @classmethod
    def present(cls, key: str) -> Compare:
        """Require that the key exists."""
        return cls(key, "create_revision", "!=", 0)

    @classmethod
    def created_at(cls, key: str, revision: int) -> Compare:
        """Require that the key was created at `revision`. Use this to check a fencing token."""
        return cls(key, "create_revision", "=", revision)

    @classmethod
    def unmodified(cls, key: str, revision: int) -> Compare:
        """Require that the key was last written at `revision`, or with 0 that it does not exist."""
        return cls(key, "mod_revision", "=", revision)

    @classmethod
    def version_is(cls, key: str, version: int) -> Compare:
        """Require that the key has been written `version` times since its creation."""
        return cls(key, "version", "=", version)

    @classmethod
    def value_is(cls, key: str, value: bytes) -> Compare:
        """Require that the key exists and has this value."""
        return cls(key, "value", "=", value)

    @classmethod
    def leased_by(cls, key: str, lease: int) -> Compare:
        """Require that the key is attached to `lease`. `NO_LEASE` also matches a missing key."""
        return cls(key, "lease", "=", lease)


class _Write(Struct, frozen=True, gc=False):
    key: str
    value: bytes


class Put(_Write, frozen=True, gc=False, kw_only=True):
    """An action that writes a key.

    `lease` is required because every write replaces the key's lease; pass `NO_LEASE` for a permanent key.
    """

    lease: int

    def __repr__(self) -> str:
        return f"Put(key={self.key!r}, lease={self.lease})"


class Delete(Struct, frozen=True, gc=False):
    """An action that deletes a key. Its result is the number of keys deleted: 0 or 1."""

    key: str


class DeletePrefix(Struct, frozen=True, gc=False):
    """An action that deletes all keys under a prefix. Its result is their number."""

    prefix: str


class Get(Struct, frozen=True, gc=False):
    """An action that reads a key. Its result is a `KeyValue`, or None if the key is missing."""

    key: str


class List(Struct, frozen=True, gc=False):
    """An action that reads up to `limit` keys (0 for all) under a prefix. Its result is a `Page`."""

    prefix: str
    limit: int = 0
    keys_only: bool = False


Action = Put | Delete | DeletePrefix | Get | List
"""An operation in a transaction."""

Answer = KeyValue | Page | int | None
"""The result of one action. It is None for a `Put`."""


class TransactionResult(Struct, frozen=True, gc=False):
    """A transaction's outcome: whether its conditions held, the new revision, and one result per executed action."""

    succeeded: bool
    revision: int
    answers: tuple[Answer, ...]
