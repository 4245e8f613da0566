"""Tables for the entities, tubes, channels, schedules, leases and nodes tabs.

Each table describes its own columns, so the front end needs no component-specific code.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, Protocol, TypeAlias

from lifecycle._util._struct import Struct, replace

from ._text import public

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence, Sized

    from actors.entities import EntitiesSnapshot
    from actors.mq import ChannelSnapshot
    from actors.node import NodeSnapshot
    from leases import LeaseManagerSnapshot
    from lifecycle import ScheduleSnapshot

MAX_ROWS: Final = 500

PUBLIC_COLUMNS: Final = frozenset(
    ("Channel", "Job", "Kind", "Link", "Partitions owned", "Peer", "Schedule", "State", "Store", "Tube", "Type")
)
"""The columns whose text is visible without authorization. Lease labels are not, since they name locked keys."""

ColumnFormat: TypeAlias = Literal["text", "state", "count", "rate", "bytes", "time", "date"]
"""The display format of a column. Times are in seconds, and dates in seconds since the epoch."""


class Column(Struct, frozen=True):
    title: str
    kind: str
    """A `ColumnFormat`."""


class Table(Struct, frozen=True):
    """A table with a title and a status note."""

    title: str
    note: str
    columns: tuple[Column, ...]
    rows: Sequence[tuple[object, ...]]


def table(title: str, noun: str, columns: Iterable[tuple[str, ColumnFormat]], rows: list[tuple[object, ...]]) -> Table:
    """Build a table truncated to `MAX_ROWS`. `noun` labels the row count."""
    note = f"{len(rows)} {noun}" if len(rows) <= MAX_ROWS else f"the first {MAX_ROWS} of {len(rows)} {noun}"
    heads = tuple(Column(public(name), public(kind)) for name, kind in columns)
    shown = [tuple(map(_cell, heads, row)) for row in rows[:MAX_ROWS]]
    return Table(public(title), public(note), heads, shown)


def mark_stale(tables: list[Table], problem: str | None) -> list[Table]:
    """Replace the notes of tables whose store cannot be read, if there is a `problem`."""
    return [replace(each, note=f"stale: cannot read the store ({problem})") for each in tables] if problem else tables


def _cell(column: Column, value: object) -> object:
    return public(value) if isinstance(value, str) and column.title in PUBLIC_COLUMNS else value


class TubeCounters(Protocol):
    """The attributes of a tube that the dashboard reads."""

    name: bytes
    number: int
    urgent: int
    reserved: int
    delays: int
    buried: Sized
    waiting: Sized
    total: int
    deletes: int

    @property
    def ready_jobs(self) -> int: ...


TUBE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Tube", "text"), ("Ready", "count"), ("Urgent", "count"), ("Reserved", "count"), ("Delayed", "count"),
    ("Buried", "count"), ("Workers waiting", "count"), ("Put", "count"), ("Deleted", "count"),
)  # fmt: skip


def tubes_table(tubes: Iterable[TubeCounters]) -> Table:
    """List tubes in creation order."""
    rows: list[tuple[object, ...]] = [
        (
            tube.name.decode("ascii", "replace"),
            tube.ready_jobs,
            tube.urgent,
            tube.reserved,
            tube.delays,
            len(tube.buried),
            len(tube.waiting),
            tube.total,
            tube.deletes,
        )
        for tube in sorted(tubes, key=lambda tube: tube.number)
    ]
    return table("Tubes", "tubes", TUBE_COLUMNS, rows)


SCHEDULE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Schedule", "text"), ("Kind", "text"), ("State", "state"), ("Next run in", "time"), ("Running", "count"),
    ("Runs", "count"), ("Failures", "count"), ("Skipped", "count"), ("Last run time", "time"), ("Longest", "time"),
)  # fmt: skip


def schedules_table(schedules: Iterable[ScheduleSnapshot]) -> Table:
    """List schedules with the time until their next run."""
    rows: list[tuple[object, ...]] = [
        (
            seen.name,
            seen.mode.replace("_", " "),
            seen.state,
            seen.next_due,
            seen.active,
            seen.runs,
            seen.failures,
            seen.skips,
            seen.last_elapsed,
            seen.max_elapsed,
        )
        for seen in schedules
    ]
    return table("Schedules", "schedules", SCHEDULE_COLUMNS, rows)


LEASE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Labels", "text"), ("Lease", "text"), ("Store", "text"), ("State", "state"), ("Time left", "time"),
    ("Time to live", "time"), ("Renewed", "time"), ("Renewals", "count"), ("Failures", "count"), ("Holders", "count"),
)  # fmt: skip


def leases_table(manager: LeaseManagerSnapshot) -> Table:
    """List a manager's leases, earliest deadline first."""
    rows: list[tuple[object, ...]] = [
        (
            ", ".join(map(str, lease.labels)),
            f"{lease.lease_id:x}",
            lease.backend,
            lease.state,
            lease.deadline_in,
            lease.ttl,
            lease.last_success,
            lease.renewals,
            lease.failures,
            lease.contributions,
        )
        for lease in manager.leases
    ]
    return table("Leases", f"leases, {manager.losses} lost so far", LEASE_COLUMNS, rows)


NODE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Peer", "text"), ("Link", "state"), ("Round trip", "time"), ("Remote refs", "count"),
    ("Outbound asks", "count"), ("Inbound asks", "count"), ("Sent", "bytes"), ("Received", "bytes"),
    ("Send queue", "bytes"),
)  # fmt: skip


def nodes_table(node: NodeSnapshot) -> Table:
    """List a node's peers."""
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
    return table(f"Peers of {node.name}", "peers", NODE_COLUMNS, rows)


CHANNEL_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Channel", "text"), ("Kind", "text"), ("Waiting", "count"), ("Size", "bytes"), ("Oldest", "time"),
    ("In flight", "count"), ("Producers", "count"), ("Consumers", "count"), ("Dead letters", "count"),
)  # fmt: skip


def channels_table(channels: Iterable[ChannelSnapshot], title: str) -> Table:
    """List the channels of a cluster."""
    rows: list[tuple[object, ...]] = [
        (
            str(seen.id) if seen.name is None else seen.name,
            None if seen.settings is None else seen.settings.kind,
            seen.messages,
            seen.size,
            seen.oldest,
            seen.in_hand,
            len(seen.producers),
            len(seen.consumers),
            seen.dead_letters.messages,
        )
        for seen in channels
    ]
    return table(title, "channels", CHANNEL_COLUMNS, rows)


ENTITY_TYPE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Type", "text"), ("Store", "text"), ("Partitions owned", "text"), ("Active", "count"), ("Activations", "count"),
    ("Turns", "count"), ("Failures", "count"), ("Duplicates", "count"),
)  # fmt: skip

ENTITY_STORE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Store", "text"), ("In flight", "count"), ("Timeouts", "count"), ("Rejected", "count"), ("Commits", "count"),
    ("Mean commit time", "time"), ("Store errors", "count"), ("Fenced", "count"), ("Due messages", "count"),
    ("Dead letters", "count"),
)  # fmt: skip


def entities_tables(snapshots: Sequence[EntitiesSnapshot]) -> list[Table]:
    """List entity types and their stores. The size does not depend on the number of keys."""
    types: list[tuple[object, ...]] = [
        (
            each.name,
            seen.store,
            f"{each.partitions} of {seen.partitions}",
            each.active,
            each.activations,
            each.turns,
            each.failures,
            each.duplicates,
        )
        for seen in snapshots
        for each in seen.types
    ]
    stores: list[tuple[object, ...]] = [
        (
            seen.store,
            seen.in_flight,
            seen.timeouts,
            seen.rejected,
            seen.commits,
            seen.commit_seconds / seen.commits if seen.commits else None,
            seen.store_errors,
            seen.fenced,
            seen.due,
            seen.dead_letters,
        )
        for seen in snapshots
    ]
    return [
        table("Entity types", "in this process", ENTITY_TYPE_COLUMNS, types),
        table("Entity stores", "open", ENTITY_STORE_COLUMNS, stores),
    ]
