"""Tables for the entities, tubes, channels, schedules, leases and nodes tabs.

Each table describes its own columns, so the front end needs no component-specific code.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, Literal

from lifecycle._util._struct import Struct, replace
from lifecycle._util._text import counted
lazy from actors._leader import Candidate
lazy from actors.entities import EntitiesSnapshot
lazy from actors.mq import ChannelSnapshot
lazy from actors.node import NodeSnapshot
lazy from actors.tubes._job_store._tube import Tube
lazy from leases import ClaimHolder, LeaseManagerSnapshot
lazy from lifecycle import Schedule

from ._text import WholeText, public
lazy from ._cached_read import CachedRead

MAX_ROWS: Final = 500

PUBLIC_COLUMNS: Final = frozenset((
    "Actor", "Channel", "Job", "Kind", "Link", "Outcome", "Partitions owned", "Peer", "Schedule", "State", "Store",
    "Tube", "Type",
))  # fmt: skip
"""The columns whose text is visible without authorization. Lease labels are not, since they name locked keys."""

type ColumnFormat = Literal["text", "error", "state", "count", "rate", "bytes", "time", "date"]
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
    age: float | None = None
    """Seconds since its rows were read from a store."""
    problem: str | None = None
    """The reason that they cannot be read now."""


def table(
    title: str,
    noun: str,
    columns: Iterable[tuple[str, ColumnFormat]],
    rows: list[tuple[object, ...]],
    remark: str = "",
    omitted: int = 0,
) -> Table:
    """Build a table truncated to `MAX_ROWS`. Its note counts each row as a `noun`, also the `omitted` ones."""
    total = len(rows) + omitted
    note = f"{f'the first {MAX_ROWS} of ' if total > MAX_ROWS else ''}{counted(total, noun)}{remark}"
    heads = tuple(Column(public(name), public(kind)) for name, kind in columns)
    shown = [tuple(map(_cell, heads, row, strict=False)) for row in rows[:MAX_ROWS]]
    return Table(public(title), public(note), heads, shown)


def loading(title: str) -> Table:
    """Return the placeholder for a table that has not been read yet."""
    return Table(public(title), public("loading"), (), ())


def with_age(tables: list[Table], source: CachedRead[Any]) -> list[Table]:
    """Add how current they are to tables that show the value of `source`."""
    return [replace(each, age=source.age, problem=source.problem) for each in tables]


def _cell(column: Column, value: object) -> object:
    if not isinstance(value, str):
        return value
    if column.kind == "error":  # This may be the only view of it.
        return WholeText(value)
    return public(value) if column.title in PUBLIC_COLUMNS else value


TUBE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Tube", "text"), ("Ready", "count"), ("Urgent", "count"), ("Reserved", "count"), ("Delayed", "count"),
    ("Buried", "count"), ("Workers waiting", "count"), ("Put", "count"), ("Deleted", "count"),
)  # fmt: skip


def tubes_table(tubes: Iterable[Tube]) -> Table:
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
    return table("Tubes", "tube", TUBE_COLUMNS, rows)


SCHEDULE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Schedule", "text"), ("Kind", "text"), ("State", "state"), ("Next run in", "time"), ("Running", "count"),
    ("Runs", "count"), ("Failures", "count"), ("Skipped", "count"), ("Last run time", "time"), ("Longest", "time"),
    ("Last error", "error"),
)  # fmt: skip


def schedules_table(schedules: Iterable[Schedule]) -> Table:
    """List schedules with the time until their next run."""
    rows: list[tuple[object, ...]] = [
        (
            seen.name,
            seen.mode.replace("_", " "),
            "failing" if schedule.is_failing_ and not schedule.paused else seen.state,
            seen.next_due,
            seen.active,
            seen.runs,
            seen.failures,
            seen.skips,
            seen.last_elapsed,
            seen.max_elapsed,
            schedule.last_problem_,
        )
        for schedule in schedules
        for seen in [schedule.snapshot()]
    ]
    return table("Schedules", "schedule", SCHEDULE_COLUMNS, rows)


LEASE_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Labels", "text"), ("Lease", "text"), ("Store", "text"), ("State", "state"), ("Time left", "time"),
    ("Time to live", "time"), ("Renewed", "time"), ("Renewals", "count"), ("Failures", "count"), ("Holders", "count"),
)  # fmt: skip


def leases_table(managers: Sequence[LeaseManagerSnapshot]) -> Table:
    """List the leases of all managers, earliest deadline first."""
    leases = sorted((lease for each in managers for lease in each.leases), key=lambda lease: lease.deadline_in)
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
        for lease in leases
    ]
    losses, left_out = sum(each.losses for each in managers), sum(each.left_out for each in managers)
    return table("Leases", "lease", LEASE_COLUMNS, rows, f", {losses} lost so far", left_out)


LOCK_COLUMNS: Final[tuple[tuple[str, ColumnFormat], ...]] = (
    ("Actor", "text"), ("State", "state"), ("Lock", "text"), ("Holder", "text"), ("Holder's lease", "text"),
)  # fmt: skip


def leaders_table(candidates: Iterable[Candidate], holders: Mapping[Candidate, ClaimHolder | None]) -> Table:
    """List the actors that run in one process at a time. `holders` may lack the newest."""
    rows: list[tuple[object, ...]] = [
        (
            each.path,
            "leader" if each.is_leader else "standby",
            each.lock.name,
            *(_holder_cells(holders[each]) if each in holders else (None, None)),
        )
        for each in candidates
    ]
    return table("Leaders", "lock", LOCK_COLUMNS, rows)


def _holder_cells(holder: ClaimHolder | None) -> tuple[object, object]:
    if holder is None:
        return public("nobody"), None
    return holder.value.decode(errors="replace") or public("an unnamed process"), f"{holder.lease_id:x}"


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
    return table(f"Peers of {node.name}", "peer", NODE_COLUMNS, rows)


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
    return table(title, "channel", CHANNEL_COLUMNS, rows)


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
        table("Entity types", "type", ENTITY_TYPE_COLUMNS, types, " in this process"),
        table("Entity stores", "open store", ENTITY_STORE_COLUMNS, stores),
    ]
