"""What there is beside actors, as tables: tubes, channels, schedules, leases, nodes.

The page draws any table from what is said here about its columns.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, TypeAlias

from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from actors.mq import ChannelSnapshot
    from actors.node import NodeSnapshot
    from actors.tubes._jobs._tube import Tube
    from leases import LeaseManagerSnapshot
    from lifecycle import ScheduleSnapshot

MOST_ROWS: Final = 500
"""Rows of a table that are sent."""

Kind: TypeAlias = Literal["text", "state", "count", "bytes", "time"]
"""How a value is shown. A *time* is in seconds."""


class Column(Struct, frozen=True):
    """A column of a table."""

    title: str
    kind: Kind


class Table(Struct, frozen=True):
    """A table, and a few words about it."""

    title: str
    note: str
    columns: tuple[Column, ...]
    rows: Sequence[tuple[object, ...]]


def table(title: str, what: str, columns: Iterable[tuple[str, Kind]], rows: list[tuple[object, ...]]) -> Table:
    """A table of so many `what`, of which the first rows are shown."""
    note = f"{len(rows)} {what}" if len(rows) <= MOST_ROWS else f"the first {MOST_ROWS} of {len(rows)} {what}"
    return Table(title, note, tuple(Column(*column) for column in columns), rows[:MOST_ROWS])


TUBE_COLUMNS: Final[tuple[tuple[str, Kind], ...]] = (
    ("Tube", "text"), ("Ready", "count"), ("Urgent", "count"), ("Reserved", "count"), ("Delayed", "count"),
    ("Buried", "count"), ("Workers waiting", "count"), ("Put", "count"), ("Deleted", "count"),
)  # fmt: skip


def tubes_table(tubes: Iterable[Tube]) -> Table:
    """Tubes, in the order in which they were made."""
    rows: list[tuple[object, ...]] = [
        (
            tube.name.decode("ascii", "replace"), tube.ready_jobs, tube.urgent, tube.reserved, tube.delays,
            len(tube.buried), len(tube.waiting), tube.total, tube.deletes,
        )
        for tube in sorted(tubes, key=lambda tube: tube.number)
    ]  # fmt: skip
    return table("Tubes", "tubes", TUBE_COLUMNS, rows)


SCHEDULE_COLUMNS: Final[tuple[tuple[str, Kind], ...]] = (
    ("Schedule", "text"), ("Kind", "text"), ("State", "state"), ("Next run in", "time"), ("Running", "count"),
    ("Runs", "count"), ("Failures", "count"), ("Left out", "count"), ("Last took", "time"), ("Longest", "time"),
)  # fmt: skip


def schedules_table(schedules: Iterable[ScheduleSnapshot]) -> Table:
    """Schedules, with the time until they are due."""
    rows: list[tuple[object, ...]] = [
        (
            seen.name, seen.mode.replace("_", " "), seen.state, seen.next_due, seen.active, seen.runs, seen.failures,
            seen.skips, seen.last_elapsed, seen.max_elapsed,
        )
        for seen in schedules
    ]  # fmt: skip
    return table("Schedules", "schedules", SCHEDULE_COLUMNS, rows)


LEASE_COLUMNS: Final[tuple[tuple[str, Kind], ...]] = (
    ("Held for", "text"), ("Lease", "text"), ("Store", "text"), ("State", "state"), ("Time left", "time"),
    ("Time to live", "time"), ("Renewed", "time"), ("Renewals", "count"), ("Failures", "count"), ("Holders", "count"),
)  # fmt: skip


def leases_table(manager: LeaseManagerSnapshot) -> Table:
    """The leases of a manager, those that are lost first come first."""
    rows: list[tuple[object, ...]] = [
        (
            ", ".join(lease.labels), f"{lease.lease_id:x}", lease.backend, lease.state, lease.deadline_in, lease.ttl,
            lease.last_success, lease.renewals, lease.failures, lease.contributions,
        )
        for lease in manager.leases
    ]  # fmt: skip
    return table("Leases", f"leases, {manager.losses} lost so far", LEASE_COLUMNS, rows)


NODE_COLUMNS: Final[tuple[tuple[str, Kind], ...]] = (
    ("Other node", "text"), ("Link", "state"), ("Round trip", "time"), ("Actors known", "count"),
    ("Asked, unanswered", "count"), ("To answer", "count"), ("Sent", "bytes"), ("Received", "bytes"),
    ("Waits to leave", "bytes"),
)  # fmt: skip


def nodes_table(node: NodeSnapshot) -> Table:
    """The other nodes, as one sees them."""
    rows: list[tuple[object, ...]] = []
    for peer in node.peers:
        link = peer.link
        wire = (
            (None,) * 3
            if link is None
            else (link.bytes_sent, link.bytes_received, link.control_queued + link.bulk_queued)
        )
        round_trip = None if link is None else link.round_trip
        state = "up" if peer.up else "down"
        rows.append((peer.node, state, round_trip, peer.refs, peer.waiting, peer.in_hand, *wire))
    return table(f"Nodes, as {node.name} sees them", "others", NODE_COLUMNS, rows)


CHANNEL_COLUMNS: Final[tuple[tuple[str, Kind], ...]] = (
    ("Channel", "text"), ("Kind", "text"), ("Waiting", "count"), ("Size", "bytes"), ("Oldest", "time"),
    ("In hand", "count"), ("Producers", "count"), ("Consumers", "count"), ("Dead letters", "count"),
)  # fmt: skip


def channels_table(channels: Iterable[ChannelSnapshot]) -> Table:
    """All channels of a cluster."""
    rows: list[tuple[object, ...]] = [
        (
            str(seen.id) if seen.name is None else seen.name, None if seen.settings is None else seen.settings.kind,
            seen.messages, seen.size, seen.oldest, seen.in_hand, len(seen.producers), len(seen.consumers),
            seen.dead_letters.messages,
        )
        for seen in channels
    ]  # fmt: skip
    return table("Channels", "channels", CHANNEL_COLUMNS, rows)
