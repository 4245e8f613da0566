"""Render channel snapshots for `tenure channels`."""

from collections.abc import Iterable, Iterator, Sequence

from actors.cli._format import columns, duration, printable, size
lazy from actors.mq import ChannelSnapshot


def table(channels: Sequence[ChannelSnapshot]) -> str:
    """Format one line per channel, followed by any unreadable records."""
    if not channels:
        return "No channels found."
    head = ["ID", "CHANNEL", "KIND", "MESSAGES", "BYTES", "OLDEST", "IN FLIGHT", "DEAD", "PRODUCERS", "CONSUMERS"]
    rows = [
        [
            str(channel.id),
            printable(channel.name),
            "-" if channel.settings is None else printable(channel.settings.kind),
            f"{channel.messages:,}",
            size(channel.size),
            duration(channel.oldest),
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


def channel_details(channel: ChannelSnapshot) -> str:
    """Format the detail view of a channel."""
    parts = (_summary(channel), _subs(channel), _members(channel), _offsets(channel), _damaged([channel]))
    return "\n\n".join(text for text in map("\n".join, parts) if text)


def _summary(channel: ChannelSnapshot) -> Iterator[str]:
    settings, dead = channel.settings, channel.dead_letters
    yield f"{printable(channel.name)}, channel {channel.id}" + _optional_duration(channel.age, ", created {} ago")
    if settings is not None:
        capacity = f"{settings.capacity:,} messages"
        if settings.capacity_bytes is not None:
            capacity += f" and {size(settings.capacity_bytes)}"
        where = "in total" if settings.scope == "channel" else "in each sub-channel"
        retention = "until empty" if settings.retention is None else f"{settings.retention:.0f} s"
        yield f"{settings.kind}, capacity {capacity} {where}; ttl {settings.ttl} s, retention {retention}"
        limit = "none" if settings.max_dead_letters is None else f"{settings.max_dead_letters:,}"
        yield (
            f"max_deliveries {settings.max_deliveries:,}, max_dead_letters {limit} "
            f"({settings.dead_letter_policy}), unless a worker has its own"
        )
    yield (
        f"{channel.messages:,} messages ({size(channel.size)}) unacknowledged, {channel.in_hand:,} in flight"
        + _optional_duration(channel.oldest, "; oldest put {} ago")
    )
    reader = "" if dead.owner is None else f"; read by {printable(dead.owner)}"
    dropped = f"; {dead.dropped:,} dropped on overflow" if dead.dropped else ""
    hint = "; list them with --dead-letters" if dead.messages else ""
    oldest = _optional_duration(dead.oldest, ", oldest put {} ago")
    yield f"{dead.messages:,} dead letters{oldest}{reader}{dropped}{hint}"
    if channel.payloads is not None:
        yield f"{channel.payloads.count:,} payloads ({size(channel.payloads.bytes)}) are stored"


def _subs(channel: ChannelSnapshot) -> Iterator[str]:
    head = ["SUB-CHANNEL", "STATE", "CONSUMER", "MESSAGES", "BYTES", "OLDEST", "IN FLIGHT"]
    rows = [
        [
            printable(sub.name),
            "open" if sub.is_open else "closing",
            printable(sub.owner),
            f"{sub.messages:,}",
            size(sub.size),
            duration(sub.oldest),
            f"{sub.in_hand:,}",
        ]
        for sub in channel.subs
    ]
    return columns([head, *rows], left=(0, 1, 2))


def _members(channel: ChannelSnapshot) -> Iterator[str]:
    head = ["MEMBER", "ROLE", "INSTANCE", "WEIGHT"]
    rows = [
        [printable(one.member), role, printable(one.instance), str(one.weight)]
        for role, ones in (("producer", channel.producers), ("consumer", channel.consumers))
        for one in ones
    ]
    return columns([head, *rows], left=(0, 1, 2))


def _offsets(channel: ChannelSnapshot) -> Iterator[str]:
    head = ["PRODUCER", "SUB-CHANNEL", "PUT", "ACKED", "LAG"]
    rows = [
        [printable(row.producer), printable(sub.name), f"{row.put:,}", f"{row.done:,}", f"{row.put - row.done:,}"]
        for sub in channel.subs
        for row in sub.offsets
    ]
    return columns([head, *rows], left=(0, 1))


def _damaged(channels: Iterable[ChannelSnapshot]) -> Iterator[str]:
    for channel in channels:
        for record in channel.damaged:
            yield f"unreadable record: {printable(record.key)}: {printable(record.problem)}"


def _optional_duration(seconds: float | None, template: str) -> str:
    """Format a duration into `template`, or return an empty string for None."""
    return "" if seconds is None else template.format(duration(seconds))
