"""What there is of channels in a store, as snapshots that hold no more than numbers and names."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from actors.mq._channel._settings import ChannelSettings
    from leases import PayloadUsage


@attrs.frozen
class MemberSnapshot:
    """A producer or a consumer. `instance` is what its client is called, `since` when it came, in seconds since the
    epoch."""

    member: str
    instance: str
    weight: int
    since: float


@attrs.frozen
class OffsetSnapshot:
    """How far one producer's messages in a sub-channel are done: of `put` messages, `done`. `size` are the bytes of
    those that are not. A moved message counts as done where it was, and as put where it is."""

    producer: str
    put: int
    done: int
    size: int


@attrs.frozen
class SubChannelSnapshot:
    """A sub-channel: `messages` of `size` bytes are not done. `owner` is the member that reads it, None if nobody does;
    `in_hand` messages it had in hand when it last wrote, which is some seconds ago at most. `oldest` is for how many
    seconds the first message has been there. One that is not open takes no messages any more."""

    name: str
    is_open: bool
    owner: str | None
    messages: int
    size: int
    in_hand: int
    oldest: float | None
    offsets: tuple[OffsetSnapshot, ...]


@attrs.frozen
class DeadLettersSnapshot:
    """How many dead letters there are, and which member reads them, if any does. `oldest` is how many seconds ago the
    first of them was put: the first of those that each consumer has given up. `dropped` were too many, and are lost."""

    messages: int = 0
    oldest: float | None = None
    owner: str | None = None
    dropped: int = 0


@attrs.frozen
class DamagedRecord:
    """A key that does not hold what it should. What it stands for is missing in the snapshot."""

    key: str
    problem: str


@attrs.frozen
class ChannelSnapshot:
    """A channel as it was at one reader, the store's `revision`.

    `messages` of `size` bytes are not done, `in_hand` of them in the hands of consumers; `oldest` is for how many
    seconds the first of them has been there, `age` for how many the channel has. None is what is not known, or what
    there is not. Without `settings`, what the channel is cannot be read (see `damaged`), or somebody has deleted it.
    `payloads` is what the payload store holds for it, if that was asked for.
    """

    id: int
    name: str | None
    settings: ChannelSettings | None
    age: float | None
    revision: int
    messages: int
    size: int
    in_hand: int
    oldest: float | None
    producers: tuple[MemberSnapshot, ...]
    consumers: tuple[MemberSnapshot, ...]
    subs: tuple[SubChannelSnapshot, ...]
    dead_letters: DeadLettersSnapshot
    damaged: tuple[DamagedRecord, ...]
    payloads: PayloadUsage | None = None
