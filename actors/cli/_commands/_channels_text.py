"""Channels as text for people at a terminal."""

from __future__ import annotations

from typing import TYPE_CHECKING

from actors.cli._format import columns, plain, size, span

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from actors.mq import ChannelSnapshot


def table(channels: Sequence[ChannelSnapshot]) -> str:
    """A line for each channel, and one for each record that cannot be read."""
    if not channels:
        return "there is no channel"
    head = ["ID", "CHANNEL", "KIND", "MESSAGES", "BYTES", "OLDEST", "IN HAND", "DEAD", "PRODUCERS", "CONSUMERS"]
    rows = [
        [
            str(channel.id),
            plain(channel.name),
            "-" if channel.settings is None else plain(channel.settings.kind),
            f"{channel.messages:,}",
            size(channel.size),
            span(channel.oldest),
            f"{channel.in_hand:,}",
            f"{channel.dead_letters.messages:,}",
            str(len(channel.producers)),
            str(len(channel.consumers)),
        ]
        for channel in channels
    ]
    if any(channel.payloads is not None for channel in channels):
        head.append("STORED")
        for row, channel in zip(rows, channels, strict=True):
            row.append("-" if channel.payloads is None else size(channel.payloads.bytes))
    return "\n".join([*columns([head, *rows], left=(1, 2)), *_damaged(channels)])


def one_channel(channel: ChannelSnapshot) -> str:
    """All about one."""
    parts = (_facts(channel), _subs(channel), _members(channel), _offsets(channel), _damaged([channel]))
    return "\n\n".join(text for text in map("\n".join, parts) if text)


def _facts(channel: ChannelSnapshot) -> Iterator[str]:
    settings, dead = channel.settings, channel.dead_letters
    yield f"{plain(channel.name)}, channel {channel.id}" + _if(channel.age, ", made {} ago")
    if settings is not None:
        room = f"{settings.capacity:,} messages"
        if settings.capacity_bytes is not None:
            room += f" and {size(settings.capacity_bytes)}"
        where = "in all" if settings.scope == "channel" else "in each sub-channel"
        retention = "none" if settings.retention is None else f"{settings.retention:.0f} s"
        yield f"{settings.kind}, capacity {room} {where}; ttl {settings.ttl} s, retention {retention}"
    yield (
        f"{channel.messages:,} messages ({size(channel.size)}) are not done, {channel.in_hand:,} of them in hand"
        + _if(channel.oldest, "; the first came {} ago")
    )
    reader = "" if dead.owner is None else f"; {plain(dead.owner)} reads them"
    dropped = f"; {dead.dropped:,} were too many, and were dropped" if dead.dropped else ""
    yield f"{dead.messages:,} dead letters" + _if(dead.oldest, ", the first put {} ago") + reader + dropped
    if channel.payloads is not None:
        yield f"{channel.payloads.count:,} payloads ({size(channel.payloads.bytes)}) are stored"


def _subs(channel: ChannelSnapshot) -> Iterator[str]:
    head = ["SUB-CHANNEL", "STATE", "READ BY", "MESSAGES", "BYTES", "OLDEST", "IN HAND"]
    rows = [
        [
            plain(sub.name),
            "open" if sub.is_open else "closing",
            plain(sub.owner),
            f"{sub.messages:,}",
            size(sub.size),
            span(sub.oldest),
            f"{sub.in_hand:,}",
        ]
        for sub in channel.subs
    ]
    return columns([head, *rows], left=(0, 1, 2))


def _members(channel: ChannelSnapshot) -> Iterator[str]:
    head = ["MEMBER", "ROLE", "INSTANCE", "WEIGHT"]
    rows = [
        [plain(one.member), role, plain(one.instance), str(one.weight)]
        for role, ones in (("producer", channel.producers), ("consumer", channel.consumers))
        for one in ones
    ]
    return columns([head, *rows], left=(0, 1, 2))


def _offsets(channel: ChannelSnapshot) -> Iterator[str]:
    head = ["PUT BY", "SUB-CHANNEL", "PUT", "DONE", "LEFT"]
    rows = [
        [plain(row.producer), plain(sub.name), f"{row.put:,}", f"{row.done:,}", f"{row.put - row.done:,}"]
        for sub in channel.subs
        for row in sub.offsets
    ]
    return columns([head, *rows], left=(0, 1))


def _damaged(channels: Iterable[ChannelSnapshot]) -> Iterator[str]:
    for channel in channels:
        for record in channel.damaged:
            yield f"cannot be read: {plain(record.key)}: {plain(record.problem)}"


def _if(seconds: float | None, words: str) -> str:
    """Words about a time span, if there is one."""
    return "" if seconds is None else words.format(span(seconds))
