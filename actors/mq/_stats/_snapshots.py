"""Immutable snapshots of stored channels."""

from __future__ import annotations

import attrs

lazy from actors.mq._channel._settings import ChannelSettings
lazy from leases import PayloadUsage


@attrs.frozen
class MemberSnapshot:
    """A producer or consumer of the client `instance`, which joined at `since` (seconds since the epoch)."""

    member: str
    instance: str
    weight: int
    since: float


@attrs.frozen
class OffsetSnapshot:
    """One producer's progress in a sub-channel: `done` of `put` messages are finished, and `size` bytes remain.

    A moved message counts as done in its old sub-channel and as put in its new one.
    """

    producer: str
    put: int
    done: int
    size: int


@attrs.frozen
class SubChannelSnapshot:
    """A sub-channel with `messages` unacknowledged messages of `size` bytes.

    `owner` is its consumer's member id, or None. `in_hand` messages were in flight at the owner's last commit, up to
    ten seconds ago. `oldest` is as in `ChannelSnapshot`. Producers write to it only while it `is_open`.
    """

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
    """A channel's dead letters: their number, their reader (`owner`), and how many the limit has `dropped`.

    `oldest` is the greatest age in seconds among the first dead letters of each consumer.
    """

    messages: int = 0
    oldest: float | None = None
    owner: str | None = None
    dropped: int = 0


@attrs.frozen
class DamagedRecord:
    """A corrupt key, whose contents are missing from the snapshot."""

    key: str
    problem: str


@attrs.frozen
class ChannelSnapshot:
    """A channel at one store `revision`.

    `messages` of `size` bytes are unacknowledged, and `in_hand` of them are in flight. That count includes the messages
    that consumers have prefetched, and can be 10 seconds old. `oldest` is the most seconds for which one has been due,
    or None if none is. It can miss one behind over 128 of its producer's batches that are not due. `age` is that of the
    channel, or None if unknown. `settings` is None if the channel's record is missing or corrupt (see `damaged`).
    `payloads` is the payload store's usage, if it was requested.

    `finished` counts the messages that have left the channel: acknowledged, expired, purged or now dead letters. With
    `scope="sub-channel"`, it also counts moves between sub-channels.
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
    finished: int = 0
