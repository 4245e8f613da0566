"""Where the scans of one *line* begin: the unfinished jobs with one lock key, or those of one queue with a limit.

To pass on a lock key, the server looks for the first job of its line, and to enforce a limit, it counts the line's
running jobs. Both scans meet the dead index entries that `_floors` describes, and both skip them by starting at a time,
the line's *floor*. But a claim that misses a job only delays it, whereas these scans would break the order or exceed
the limit. So these floors must be exact.

The difficulty is a transaction that is still open when the floor is computed. Its job is invisible, and may be older
than every visible one. For example, a scan at 10:05 finds that the line begins at 10:04, and then a transaction commits
a job that it inserted at 10:01.

Invariants:
- No job of a line has a time below its floor.
- A job's time does not decrease, and a new job's time is at most `MARGIN` before its transaction got an id. Whatever
  breaks that, such as a transfer, a step of the clock or a long wait for a commit, runs `DISCARD_FLOORS`.

Design: A scan that has visited many entries finds the lowest time in the line, and keeps it in a setting of the
server's session. The setting also lists the transactions that were open, each with a time at which it had no id yet.
When one of them has ended, the floor is lowered to that time. A floor is thus a fact about the table, so it is valid
for any client of a pooler, and whatever other workers and releases do.

Rejected:
- Starting at the time of the departing holder, or of the oldest running job. A late commit is older than those.
"""

from typing import Final

DISCARD_FLOORS: Final = "UPDATE tenure_job_meta SET confirmations = confirmations + 1 WHERE id > '';"

_MIN_VISITED: Final = 200
MARGIN: Final = 1.0
_MAX_AGE: Final = 30.0
"""Seconds until a line is scanned without a floor again."""

FLOOR_VARIABLES: Final = "floor_ float8 := '-infinity'; lowest float8; entry jsonb; visited bigint;"

NEEDS_FLOORS: Final = "clock * 1e6 < nullif(current_setting('tenure.floors_until', true), '')::bigint"
"""The condition that scans without floors have recently been slow in this server session."""


def _stored(seconds: str) -> str:
    """JSON would round a `float8`, possibly upward."""
    return f"(({seconds}) * 1e6)::bigint - 1"


def _entries_read(index: str) -> str:
    return f"pg_stat_get_xact_tuples_returned('{index}'::regclass)"


def note_slow_scans(index: str, lines: str, scans: str) -> str:
    """Return statements that run `scans` of `lines` lines, and set `NEEDS_FLOORS` if those visit many entries.

    They need the variable `entries`.
    """
    return f"""entries := {_entries_read(index)};
        {scans}
        IF {_entries_read(index)} - entries > {_MIN_VISITED} * {lines} THEN
            PERFORM set_config('tenure.floors_until', ({_stored(f"clock + {_MAX_AGE}")})::text, false);
        END IF;"""


def with_floor(index: str, name: str, scan: str, find_lowest: str) -> str:
    """Return statements for a `STABLE` function, which therefore have one snapshot.

    `scan` reads the line `name` in `index` from the time `floor_`. `find_lowest` sets `lowest` to the line's lowest
    time, or leaves it NULL.
    """
    returned = _entries_read(index)
    line = f"concat_ws(' ', '{index}'::regclass::oid, app_, chr(9), {name})"
    slot = f"'tenure.floor_' || (hashtext({line}) & 255)"
    version = f"concat_ws(' ', {line}, (SELECT confirmations FROM tenure_job_meta WHERE id > ''))"
    return f"""
    entry := nullif(current_setting({slot}, true), '')::jsonb;
    IF entry IS NOT NULL THEN
        IF entry ->> 'line' = {version} AND clock * 1e6 BETWEEN (entry -> 'time')::bigint AND (entry -> 'end')::bigint
        THEN
            SELECT least((entry -> 'floor')::bigint, min(since::bigint)) / 1e6 INTO floor_
            FROM jsonb_each(entry -> 'open') other (id, since)
            WHERE pg_visible_in_snapshot(id::xid8, pg_current_snapshot());
        ELSE
            entry := NULL;
        END IF;
    END IF;
    visited := {returned};
    {scan}
    visited := {returned} - visited;
    IF visited > {_MIN_VISITED} + coalesce((entry -> 'unavoidable')::bigint, 0) THEN
        {find_lowest}
        lowest := least(lowest, date_part('epoch', now()) - {MARGIN});
        PERFORM set_config({slot}, jsonb_build_object('line', {version}, 'floor', {_stored("lowest")},
            'time', {_stored("date_part('epoch', now())")},
            'end', coalesce((entry -> 'end')::bigint, {_stored(f"clock + {_MAX_AGE}")}),
            'unavoidable', CASE WHEN lowest < floor_ + 1e-5 THEN visited ELSE 0 END,
            'open', coalesce(jsonb_object_agg(id,
                coalesce((entry -> 'open' -> id)::bigint, (entry -> 'time')::bigint - {int(MARGIN * 1e6)}, 0)), '{{}}')
            )::text, false)
        FROM (SELECT pg_snapshot_xip(pg_current_snapshot())::text UNION ALL
            SELECT generate_series(pg_snapshot_xmax(pg_current_snapshot())::text::bigint,
                pg_current_xact_id()::text::bigint - 1)::text) others (id);
    END IF;"""
