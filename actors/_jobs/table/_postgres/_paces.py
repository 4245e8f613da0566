"""The parts of `EXCHANGE` that apply rate limits. See "Rates" in `_protocol.py`.

Invariants: A pace is read and written only under the app's lock for limits, and the clock is read after that lock.

Design: A pace is `finished`, in microseconds, of a row of its own in `tenure_job_counts`. That needs no new table, and
therefore no new format or grant.

Rejected: A column of the queue's row. Every insert reads that row, and would have to read past its dead versions.
"""

from typing import Final

from .._values import PACE_SLACK
from ._sql import CLOCK, TICK, lock

_LOCK_LIMITS: Final = lock("tenure_jobs", "hashtext(app_)")
_PREFIX: Final = "'rate:'"

PACE_VARIABLES: Final = """pace float8; has_stepped_back boolean; allowed bigint; granted bigint; rivals bigint;
    refunded bigint[]"""

LIMIT_TO_PACE: Final = f"""{_LOCK_LIMITS}
                clock := {CLOCK};
                SELECT finished / 1e6 INTO pace FROM tenure_job_counts
                WHERE app = app_ AND queue = {_PREFIX} || queues[i];
                has_stepped_back := pace > clock + {TICK};
                pace := least(clock, greatest(pace, clock - gaps[i] - {PACE_SLACK}));
                allowed := floor((clock - pace) / gaps[i]);
                room := least(room, allowed);
                granted := room;"""
"""Before the first range of a claim, it lowers `room` to the starts that are `allowed` now."""

ADVANCE_PACE: Final = f"""n := granted - room;
            pace := pace + n * gaps[i];
            IF n > 0 OR has_stepped_back THEN
                INSERT INTO tenure_job_counts (app, queue, finished)
                VALUES (app_, {_PREFIX} || queues[i], ceil(least(pace, clock) * 1e6))
                ON CONFLICT (app, queue) DO UPDATE SET finished = excluded.finished;
            END IF;
            rivals := 0;
            IF allowed = 0 THEN
                SELECT count(*) INTO rivals FROM tenure_job_workers w
                WHERE app = app_ AND id <> me AND queue_ = ANY (w.queues);
            END IF;
            reply := reply || boolsend(n = allowed) || float8send(pace + gaps[i] - clock) || int8send(rivals);"""
"""After the last range of a claim of `queue_`, it stores the pace. It adds to the reply whether the rate is used up,
and the fields of a `RateWait`."""

REFUND: Final = f"""IF refunded IS NOT NULL THEN
        {_LOCK_LIMITS}
        FOREACH n IN ARRAY refunded LOOP
            UPDATE tenure_job_counts c SET finished = finished - floor(other_refunds[n] * 1e6)::bigint
            FROM (SELECT queue, started_at FROM tenure_jobs WHERE app = app_ AND id = other_ids[n] OFFSET 0) job
            WHERE c.app = app_ AND c.queue = {_PREFIX} || job.queue AND finished / 1e6 <= job.started_at + 2 * {TICK};
        END LOOP;
    END IF;"""
"""It gives back the starts of the settlements whose indexes in `other_*` are in `refunded`. The ticks allow for the
rounding of the stored pace."""
