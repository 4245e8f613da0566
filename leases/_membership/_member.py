"""The record of a member: what a process tells of itself, and how it is stored."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

import attrs

from leases._errors import ArgumentRefused, NewerFormat, RecordDamaged, ValueTooLarge

if TYPE_CHECKING:
    from leases._store._values import KeyValue

MEMBER_FORMAT: Final = 1
"""The format of the records that this version writes, and the newest that it reads."""

MEMBER_LIMIT: Final = 16 * 1024
"""The most bytes that a record may have: every process in the cluster holds all records."""


def _capabilities(given: Iterable[str]) -> frozenset[str]:
    if isinstance(given, str):
        raise ArgumentRefused("capabilities", f"must be a collection of strings, such as [{given!r}]")
    return frozenset(given)


def _metadata(given: Mapping[str, str]) -> Mapping[str, str]:
    return MappingProxyType(dict(given))


@attrs.frozen
class MemberInfo:
    """What a process tells of itself when it joins.

    `name` is the same after a restart (the instance's, not the process's); `address` is where it is reached, in
    whatever form the cluster has agreed on; `capabilities` say what it can do. `metadata` is a small mapping of text
    to text. All of it is public to everybody who can read the store.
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
    """A process that is a member.

    `incarnation` is the store's revision when its record was created: unique, and greater for each later life, so that
    a restarted process is told from its predecessor of the same name. `lease` is what the record is bound to, `key`
    where it is, and `revision` when it was last written.
    """

    cluster: str
    info: MemberInfo
    incarnation: int
    lease: int
    key: str
    revision: int

    @property
    def name(self) -> str:
        """The name that it joined under."""
        return self.info.name

    @property
    def address(self) -> str:
        """Where it is reached."""
        return self.info.address

    @property
    def capabilities(self) -> frozenset[str]:
        """What it can do."""
        return self.info.capabilities

    @property
    def metadata(self) -> Mapping[str, str]:
        """What else it tells."""
        return self.info.metadata


def cluster_prefix(cluster: str) -> str:
    """Where the records of a cluster are."""
    check_name("cluster", cluster)
    return f"members/{cluster}/"


def member_key(cluster: str, name: str, lease: int) -> str:
    """Where the record of a member is. The lease is in it, so that a process that comes back does not meet the record
    that its predecessor has left: both are there until the TTL of the older is over."""
    check_name("member name", name)
    return f"{cluster_prefix(cluster)}{name}/{lease:016x}"


def pack_member(key: str, info: MemberInfo, *, mark: str = "") -> bytes:
    """The record as it is stored. `mark` tells it from another one with the same `info`; readers pass it over. Raises
    ValueTooLarge if it is over `MEMBER_LIMIT`."""
    import msgspec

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
    """The member whose record a key holds. Fields that this version does not know are passed over. Raises NewerFormat,
    and RecordDamaged, which names the key, and does not show the value."""
    import msgspec

    from ._json import Head, Record

    try:
        found = msgspec.json.decode(item.value, type=Head).format
        if found > MEMBER_FORMAT:
            raise NewerFormat(store, item.key, found, MEMBER_FORMAT)
        record = msgspec.json.decode(item.value, type=Record)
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
    """Raises ArgumentRefused if it cannot be a part of a key: text of at least one character, without a slash."""
    _check_text(what, name)
    if "/" in name:
        raise ArgumentRefused(what, f"must not contain a slash (got {name!r})")


def _check_text(what: str, text: str, *, empty: bool = False) -> None:
    if not isinstance(text, str):  # pyright: ignore[reportUnnecessaryIsInstance]  # what callers without types send
        raise ArgumentRefused(what, f"must be a string, not {type(text).__name__}")
    if not text and not empty:
        raise ArgumentRefused(what, "must not be empty")
    try:
        text.encode()
    except UnicodeEncodeError as error:
        raise ArgumentRefused(what, f"{text!r} cannot be encoded as UTF-8") from error
