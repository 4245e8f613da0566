"""Member records and their stored format."""

from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import Final

import attrs
lazy import msgspec

from leases._errors import ArgumentRefused, NewerFormat, RecordDamaged, ValueTooLarge
lazy from leases._store._values import KeyValue

lazy from ._json import MemberJson, MemberJsonHeader

MEMBER_FORMAT: Final = 1
"""The format version that is written, and the newest that can be read."""

MEMBER_LIMIT: Final = 16 * 1024
"""Maximum record size in bytes. Every process holds all records in memory."""


def _capabilities(given: Iterable[str]) -> frozenset[str]:
    if isinstance(given, str):
        raise ArgumentRefused("capabilities", f"must be a collection of strings, such as [{given!r}]")
    return frozenset(given)


def _metadata(given: Mapping[str, str]) -> Mapping[str, str]:
    return MappingProxyType(dict(given))


@attrs.frozen
class MemberInfo:
    """The information that a member publishes, visible to anyone who can read the store.

    `name` identifies the instance and stays the same across restarts. `address` is in any format that the cluster
    agrees on. `capabilities` lists its features, and `metadata` is a small mapping of strings.
    """

    name: str
    address: str
    capabilities: frozenset[str] = attrs.field(default=frozenset(), converter=_capabilities)
    metadata: Mapping[str, str] = attrs.field(factory=dict[str, str], converter=_metadata, hash=False)

    def __attrs_post_init__(self) -> None:
        check_name("member name", self.name)
        _check_text("address", self.address)
        for capability in self.capabilities:
            _check_text("capabilities", capability)
        for key, value in self.metadata.items():
            _check_text("metadata", key)
            _check_text("metadata", value, empty=True)


@attrs.frozen
class Member:
    """A member of a cluster.

    `incarnation` is the record's creation revision. It is unique and increases with each join, which distinguishes a
    restarted process from its predecessor. `lease`, `key` and `revision` are the record's lease ID, key and last write.
    """

    cluster: str
    info: MemberInfo
    incarnation: int
    lease: int
    key: str
    revision: int

    @property
    def name(self) -> str:
        """The member's name."""
        return self.info.name

    @property
    def address(self) -> str:
        """The member's advertised address."""
        return self.info.address

    @property
    def capabilities(self) -> frozenset[str]:
        """The member's advertised capabilities."""
        return self.info.capabilities

    @property
    def metadata(self) -> Mapping[str, str]:
        """The member's application-defined metadata."""
        return self.info.metadata


def cluster_prefix(cluster: str) -> str:
    """Return the key prefix of a cluster's records."""
    check_name("cluster", cluster)
    return f"members/{cluster}/"


def member_key(cluster: str, name: str, lease: int) -> str:
    """Return a member's key.

    It includes the lease so that a restarted process need not wait for its old record to expire.
    """
    check_name("member name", name)
    return f"{cluster_prefix(cluster)}{name}/{lease:016x}"


def pack_member(key: str, info: MemberInfo, *, mark: str = "") -> bytes:
    """Serialize a member record. `mark` is a nonce that readers ignore. Raises `ValueTooLarge` above `MEMBER_LIMIT`."""
    record = {
        "format": MEMBER_FORMAT,
        "name": info.name,
        "address": info.address,
        "capabilities": sorted(info.capabilities),
        "metadata": dict(sorted(info.metadata.items())),
    }
    if mark:
        record["mark"] = mark
    packed = msgspec.json.encode(record)
    if len(packed) > MEMBER_LIMIT:
        raise ValueTooLarge(key, len(packed), MEMBER_LIMIT)
    return packed


def unpack_member(store: str, cluster: str, item: KeyValue) -> Member:
    """Parse a member record, ignoring unknown fields. Raises `NewerFormat` or `RecordDamaged`."""
    try:
        found = msgspec.json.decode(item.value, type=MemberJsonHeader).format
        if found > MEMBER_FORMAT:
            raise NewerFormat(store, item.key, found, MEMBER_FORMAT)
        record = msgspec.json.decode(item.value, type=MemberJson)
    except msgspec.MsgspecError as error:
        raise RecordDamaged(store, item.key, "it is not a valid JSON member record") from error
    if item.key != f"members/{cluster}/{record.name}/{item.lease:016x}":
        raise RecordDamaged(store, item.key, "its name or lease does not match the key")
    try:
        info = MemberInfo(record.name, record.address, frozenset(record.capabilities), record.metadata)
    except ArgumentRefused as error:
        raise RecordDamaged(store, item.key, f"invalid {error.argument}") from error
    return Member(cluster, info, item.create_revision, item.lease, item.key, item.mod_revision)


def check_name(what: str, name: str) -> None:
    """Raise `ArgumentRefused` unless `name` is a non-empty string without a slash."""
    _check_text(what, name)
    if "/" in name:
        raise ArgumentRefused(what, f"must not contain a slash (got {name!r})")


def _check_text(what: str, text: str, *, empty: bool = False) -> None:
    if not isinstance(text, str):  # pyright: ignore[reportUnnecessaryIsInstance]  # For untyped callers.
        raise ArgumentRefused(what, f"must be a string, not {type(text).__name__}")
    if not text and not empty:
        raise ArgumentRefused(what, "must not be empty")
    try:
        text.encode()
    except UnicodeEncodeError as error:
        raise ArgumentRefused(what, f"{text!r} cannot be encoded as UTF-8") from error
