"""What the keys of channels hold. Every record begins with the number of its format, and a newer one is refused.

Records that people look at are JSON; those that are written for each group of messages are msgpack.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Final, Literal, TypeVar

import msgspec

from leases import NewerFormat, RecordDamaged
from lifecycle._util._struct import Struct, field

if TYPE_CHECKING:
    from leases import KeyValue

FORMAT: Final = 1
"""The format of the records that this version writes, and the newest that it reads."""

Kind = Literal["mpsc", "mpmc"]
Scope = Literal["channel", "sub-channel"]
DeadLetterPolicy = Literal["drop_oldest", "drop_newest"]
Weight = Annotated[int, msgspec.Meta(ge=1)]


class Migration(Struct, frozen=True):
    """The values that `Meta` gets when a move to a longer retention completes."""

    retention: int
    shared_lease: int
    payload_lease: int
    payload_store: str


class Meta(Struct, frozen=True, kw_only=True, forbid_unknown_fields=False):
    """A channel's settings and leases. `since` is its creation time.

    The random id `payload_lease`, which is stored in the payload store, identifies that store. Its addresses
    (`payload_store` and `payload_aliases`) matter only after it has lost its data.
    """

    format: int = FORMAT
    kind: Kind
    name: str | None
    ttl: int
    capacity: int | None
    capacity_bytes: int | None
    scope: Scope
    max_deliveries: int
    shared_lease: int
    payload_lease: int
    payload_store: str
    since: float = 0.0
    max_dead_letters: int = 10_000
    dead_letter_policy: DeadLetterPolicy = "drop_oldest"
    retention: int | None = None
    payload_aliases: tuple[str, ...] = ()
    migration: Migration | None = None
    retired_lease: int = 0  # the payload lease before the last migration, in case revoking it failed

    @property
    def lifetime(self) -> int:
        """Seconds that the channel lasts with no member: the TTL of its two leases."""
        return max(self.ttl, self.retention or 0)

    def knows_address(self, address: str) -> bool:
        """Whether a member has reached the payload store at this address."""
        return address in ((self.migration or self).payload_store, *self.payload_aliases)


class MemberRecord(Struct, frozen=True, kw_only=True):
    """A producer or a consumer."""

    format: int = FORMAT
    instance: str
    since: float
    weight: Weight = 1


class SubChannelRecord(Struct, frozen=True, kw_only=True):
    """A sub-channel. When it is `closing`, nothing is put there any more."""

    format: int = FORMAT
    closing: bool = False


class DeliveryOptions(Struct, frozen=True, array_like=True):
    """What is special about one message. Times are seconds since the epoch; 0 is none."""

    priority: int = 0
    due: float = 0.0
    expires: float = 0.0


class Fate(Struct, frozen=True, array_like=True):
    """Why a message is a dead letter, and what it was before."""

    reason: str
    deliveries: int
    producer: str
    number: int


class PayloadRef(Struct, frozen=True, array_like=True):
    """A message that is in the payload store, under `name`."""

    name: str
    size: int


class Origin(Struct, frozen=True, array_like=True):
    """The identity and delivery history that a message keeps when it moves to another batch."""

    id: str
    at: float
    failures: int = 0
    returns: int = 0
    is_suspect: bool = False


class Batch(Struct, array_like=True, gc=False):
    """Messages that one producer has put at once: each here, or in the payload store. `before` are the bytes that it
    had put into the sub-channel until then. Those without a name are in the payload store together, as `bundle`.

    `stream` is the first member id of a producer that has rejoined. Moved messages have `origins`, one per body.
    """

    format: int
    at: float
    weight: Weight
    bodies: Annotated[list[bytes | PayloadRef], msgspec.Meta(min_length=1)]
    traits: dict[int, DeliveryOptions] | None = None
    fate: Fate | None = None
    before: int = 0
    bundle: str = ""
    stream: str = ""
    origins: list[Origin] | None = None


class Offsets(Struct, array_like=True):
    """How far a producer's messages in one sub-channel are done.

    `next` is one more than the highest number that is done; `count` and `size` are messages and bytes that are. A
    number below `handed` may have been handed over by a consumer that ended without a word. `done` are numbers that are
    done in batches that are not. Of numbers that are not done, `failures` are how often a delivery has failed, and
    `trials` how often one was begun to see whether the consumer survives it, which it has not. `put` and `put_size` are
    the messages and bytes that had been put when it was written, as far as the consumer knew.
    `due` holds the end of each nack delay, and `returns` counts deliveries that an orderly close cut short.
    """

    format: int = FORMAT
    next: int = 0
    count: int = 0
    size: int = 0
    handed: int = 0
    done: list[int] = field(default_factory=list)
    failures: dict[int, int] = field(default_factory=dict)
    trials: dict[int, int] = field(default_factory=dict)
    put: int = 0
    put_size: int = 0
    due: dict[int, float] = field(default_factory=dict)
    returns: dict[int, int] = field(default_factory=dict)


class Total(Struct, array_like=True):
    """Messages and bytes. With what is done in a sub-channel stands how many were in hand when it was written."""

    format: int = FORMAT
    count: int = 0
    size: int = 0
    in_hand: int = 0


R = TypeVar("R", Meta, MemberRecord, SubChannelRecord, Batch, Offsets, Total)

encode_json = msgspec.json.Encoder().encode
encode_packed = msgspec.msgpack.Encoder().encode

_JSON: Final[dict[type[Any], msgspec.json.Decoder[Any]]] = {
    kind: msgspec.json.Decoder(kind) for kind in (Meta, MemberRecord, SubChannelRecord)
}
_PACKED: Final[dict[type[Any], msgspec.msgpack.Decoder[Any]]] = {
    kind: msgspec.msgpack.Decoder(kind) for kind in (Batch, Offsets, Total)
}


def read(kind: type[R], store: str, item: KeyValue) -> R:
    """What a key of a store holds. Raises NewerFormat, and RecordDamaged for what is no such record."""
    decoder = _JSON.get(kind) or _PACKED[kind]
    try:
        record: R = decoder.decode(item.value)
    except msgspec.MsgspecError as error:
        _refuse_newer(kind, store, item)
        raise RecordDamaged(store, item.key, f"it is no {kind.__name__.lower()} of a channel") from error
    if record.format != FORMAT:
        _refuse_newer(kind, store, item)
        raise RecordDamaged(store, item.key, f"there is no format {record.format}")
    return record


def _refuse_newer(kind: type[Any], store: str, item: KeyValue) -> None:
    """A newer format may have any fields: only its number is sure to be there."""
    try:
        if kind in _JSON:
            found = msgspec.json.decode(item.value, type=dict[str, Any]).get("format")
        else:
            found = msgspec.msgpack.decode(item.value, type=list[Any])[0]
    except (msgspec.MsgspecError, IndexError):
        return
    if isinstance(found, int) and found > FORMAT:
        raise NewerFormat(store, item.key, found, FORMAT)
