"""Decide which ticks of a schedule a process must enqueue. Sans-I/O, except for reading records.

The store records the spans of wall-clock time whose ticks have been enqueued. Each process adds the time that its own
clock passes through, under a lock, so each tick is enqueued once by the first process to reach it.

The record also says since when its expression has applied without a break, and no earlier tick is caught up. A process
that finds another expression there replaces it. While two expressions run side by side, they replace each other, so the
record names the one that ran last. A stored record may lack that time.

A single high-water mark was rejected. A process whose clock is ahead would move it past ticks that others are still
going to reach, and a clock that was once wrong by a year would stop the schedule for that year.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from itertools import islice
from math import inf
from typing import Final

import msgspec

from leases import NewerFormat, RecordDamaged
from lifecycle._util._struct import Struct
lazy from leases import CoordinationStore, KeyValue
lazy from lifecycle import Cron

Span = tuple[float, float]
"""The times after the first number, up to and including the second, in seconds since the epoch."""

FORMAT: Final = 1

MAX_LATENESS: Final = 60.0
"""Seconds by which a running process can miss a tick, as in a store failover, before that counts as downtime."""

MAX_SKEW: Final = 600.0
"""Seconds of ticks that a stopping process enqueues early, because a process whose clock is ahead has skipped them."""

MAX_SPANS: Final = 8

MAX_COUNTED: Final = 1000
"""The skipped ticks that are counted for the log. A downtime can span millions."""

CHECK_INTERVAL: Final = 30.0
"""Seconds between readings of the wall clock, which can be set at any time, and of the record's expression."""


class TickRecord(Struct, frozen=True, kw_only=True):
    """The stored progress of a schedule, as JSON. `schedule` is the expression and zone of the last writer."""

    format: int = FORMAT
    schedule: str
    spans: tuple[Span, ...]
    last_tick: float | None = None
    applies_since: float | None = None
    """The time before which `schedule` has missed no tick, because another expression applied."""


def record_key(app: str, job: str) -> str:
    """Return the key of a schedule's `TickRecord`, and the name of its lock."""
    return f"apps/{app}/schedules/{job}"


async def read_record(store: CoordinationStore, app: str, job: str) -> TickRecord | None:
    """Return a schedule's record, or None before its first deploy. Raises store errors."""
    item = await store.get(record_key(app, job))
    return None if item is None else _decode(store, item)


async def read_records(store: CoordinationStore, app: str, jobs: Sequence[str]) -> dict[str, TickRecord]:
    """Return the records that these schedules have, in at most one call. Raises store errors."""
    names = {record_key(app, job): job for job in jobs}
    items = (await store.range(record_key(app, ""))).items if jobs else ()
    return {names[item.key]: _decode(store, item) for item in items if item.key in names}


def _decode(store: CoordinationStore, item: KeyValue) -> TickRecord:
    key = item.key
    try:
        if (found := msgspec.json.decode(item.value, type=_Numbered).format) != FORMAT:
            raise NewerFormat(store.uid, key, found, FORMAT)
        return msgspec.json.decode(item.value, type=TickRecord)
    except msgspec.MsgspecError as error:
        raise RecordDamaged(store.uid, key, "it is not a valid schedule record") from error


class _Numbered(Struct):
    format: int


def zone_name(zone: object) -> str:
    """Return the text of a zone without the memory address of a default `repr`, which differs between processes."""
    return re.sub(r" at 0x[0-9a-fA-F]+", "", str(zone))


def _identity(schedule: str) -> str:
    """Reduce a record's `schedule` to what all machines and releases agree on. dateutil names a zone by its file."""
    return re.sub(r"'[^']*/zoneinfo/", "'", zone_name(schedule))


def is_displaced(cron: Cron, record: TickRecord | None) -> bool:
    """Return whether the record's last writer had another expression or zone."""
    return record is not None and _identity(record.schedule) != _identity(_schedule(cron))


def first_open_tick(cron: Cron, record: TickRecord | None, started: float, now: float) -> float:
    """Return the next tick that a process has to enqueue, as one that has `started` at that time sees it.

    It is infinite while another expression applies, which may be that of a newer version.
    """
    if record is None:
        return cron.after(started)
    if is_displaced(cron, record):
        return inf
    recorded = max((end for start, end in record.spans if start <= now), default=now)
    return cron.after(max(recorded, record.applies_since or -inf))


def missed_tick(cron: Cron, record: TickRecord | None, now: float) -> float | None:
    """Return the latest tick if the schedule applied then, and no process has enqueued it."""
    if record is None or not record.spans or is_displaced(cron, record):
        return None
    since = record.spans[0][0] if record.last_tick is None else record.last_tick
    return _latest_tick(cron, max(since, record.applies_since or -inf), now)


def tick_id(job: str, tick: float) -> str:
    """Return the id of a schedule's run."""
    return f"{job}-{datetime.fromtimestamp(tick, UTC):%Y%m%dT%H%M%SZ}"


def _schedule(cron: Cron) -> str:
    # Records have `*` for `?`. With another spelling, the schedule would count as changed, and not catch up.
    return f"{cron.expression.replace('?', '*')} {zone_name(cron.zone)}"


def plan(
    cron: Cron,
    record: TickRecord | None,
    since: float,
    now: float,
    *,
    catch_up: bool,
    is_first: bool,
    is_last: bool,
) -> tuple[list[float], TickRecord]:
    """Return the ticks to enqueue, and the record to store afterward.

    The process has dealt with its own time up to `since`, or started then if this `is_first` call. It stops after the
    one that `is_last`.
    """
    spans = () if record is None else record.spans
    since = min(since, now)
    applies_since = _applies_since(cron, record, since, now, is_first)
    missed_since = since
    if is_first:
        recorded = max((end for start, end in spans if start <= since), default=since)
        missed_since = min(since, recorded if applies_since is None else max(recorded, applies_since))
    if next(_open_ticks(cron, spans, since, now - MAX_LATENESS), None) is not None:
        since = now
    if catch_up and (latest := _latest_tick(cron, missed_since, since)) is not None:
        since = latest - 0.5  # Ticks are whole seconds.
    ahead = min((start for start, _ in spans if start > now), default=inf)
    until = ahead if is_last and ahead - now <= MAX_SKEW else now
    ticks = [*_open_ticks(cron, spans, since, until)]
    last_tick = ticks[-1] if ticks else None if record is None else record.last_tick
    if ticks or is_first:  # Otherwise the span could only hide a tick of another expression.
        spans = _merged(cron, [*spans, (since, until)], now)
    return ticks, TickRecord(schedule=_schedule(cron), spans=spans, last_tick=last_tick, applies_since=applies_since)


def count_skipped(cron: Cron, old: TickRecord | None, new: TickRecord, now: float) -> int:
    """Return how many ticks a downtime has cost between two records, up to `MAX_COUNTED`."""
    if old is None or is_displaced(cron, old):
        return 0
    # A span that begins a little later is from a process that has already counted them.
    recorded = max((end for start, end in old.spans if start <= now + MAX_SKEW), default=now)
    skipped = _open_ticks(cron, new.spans, max(recorded, new.applies_since or -inf), now)
    return sum(1 for _ in islice(skipped, MAX_COUNTED))


def _applies_since(cron: Cron, record: TickRecord | None, since: float, now: float, is_first: bool) -> float | None:
    # A process that was displaced while it ran may be the old one of a deploy. The other expression then applies, and
    # says so again at its next check.
    undisputed = now + 2 * CHECK_INTERVAL
    if is_displaced(cron, record):
        return since if is_first else undisputed
    if record is None or record.applies_since is None:
        return None
    return min(record.applies_since, undisputed)  # It may be from a clock that was far ahead.


def _open_ticks(cron: Cron, spans: Sequence[Span], since: float, until: float) -> Iterator[float]:
    """Yield the ticks after `since` and up to `until` that are in no span."""
    while (tick := cron.after(since)) <= until:
        since = next((end for start, end in spans if start < tick <= end), -inf)
        if since == -inf:
            yield (since := tick)


def _latest_tick(cron: Cron, since: float, until: float) -> float | None:
    """Return the last tick after `since` and up to `until`. It bisects, because downtime can span millions."""
    if cron.after(since) > until:
        return None
    beyond = until
    while beyond - since > 0.5:
        middle = (since + beyond) / 2
        since, beyond = (middle, beyond) if cron.after(middle) <= until else (since, middle)
    return cron.after(since)


def _merged(cron: Cron, spans: list[Span], now: float) -> tuple[Span, ...]:
    """Join the spans that have no tick between them, and keep those that are closest to `now`."""
    joined: list[Span] = []
    for start, end in sorted(spans):
        if joined and cron.after(joined[-1][1]) > start:
            joined[-1] = (joined[-1][0], max(joined[-1][1], end))
        else:
            joined.append((start, end))
    return tuple(sorted(sorted(joined, key=lambda span: max(span[0] - now, now - span[1]))[:MAX_SPANS]))
