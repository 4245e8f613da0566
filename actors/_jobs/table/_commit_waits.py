"""Recognize the jobs that wait for the commit of a web framework's transaction, which the store cannot join.

Such a job is inserted with `wait_delay`, so that it starts by itself after a crash, and `JobControl.release` gives it
its own time. Until then it has a *place*: the time that it would have without the wait. It keeps the jobs behind that
place from getting its lock key, and returns to the place when it is released or becomes due.

Design: The row has no column for this flag, so a release that knows nothing of it treats the row as an ordinary delayed
job. The flag is instead a difference between its times, and `wait_delay` chooses the delay that sets it:

    The job's own delay   at - enqueued_at     at - scheduled_at        Its place
    none                  20 s + offset        about 20 s               enqueued_at + offset
    under 20 s            20.25 s + offset     20.25 s - its own delay  scheduled_at + offset
    20 s or more          its own delay        about 0                  It needs no wait, and has no flag.

`at` is when the row becomes due, and `enqueued_at` is when it was inserted, both by the store's clock. `scheduled_at`
is the time that the caller asked for. The *offset*, under 0.25 s, keeps the jobs of one insert in order.

The first difference alone would also match an ordinary job with a delay of 20 s. The second tells them apart, because
an ordinary job is due at the time that was asked for. `scheduled_at` is from the producer's clock, so the place of a
job without a delay of its own does not use it. The extra 0.25 s shows which of the two rules for the place applies.

A transaction can outlast the wait, so its process *renews* the row with `JobControl.renew`. That writes the second
form, as if the row had been inserted just now, and moves its place into `scheduled_at`. A row of the third form is
renewed like that when it is about to become due. PostgreSQL looks only `MAX_WAIT` ahead of a job for rows with the
flag, so there a renewed row can be passed by the jobs from before its last renewal. Those precede its commit too.

These numbers are a stored format. Other releases write and read such rows, and the SQL below is part of stored
routines, so changing a number would make waiting rows look like ordinary ones.
"""

from typing import Final

lazy from ._values import StoredJob

COMMIT_WAIT: Final = 20.0
"""The seconds for which a job waits for a commit, unless it is renewed."""

_SPREAD: Final = 0.25
"""The jobs of one insert have consecutive times, which span fewer seconds than this."""
_TOLERANCE: Final = 0.01
"""Seconds by which a difference of two stored times may miss its exact value."""
_DELAYED_WAIT: Final = COMMIT_WAIT + _SPREAD
"""The wait of a job that has a delay of its own. It begins where the offsets of the other jobs end."""
_MIN_WAIT: Final = COMMIT_WAIT - _TOLERANCE
MAX_WAIT: Final = _DELAYED_WAIT + _SPREAD
"""The upper limit of `at - enqueued_at` in a row that has the flag."""

_IS_UNDELAYED: Final = f"at - enqueued_at < {_DELAYED_WAIT - _TOLERANCE}"
"""The SQL condition that a row with the flag has no delay of its own."""

WAITS_FOR_COMMIT: Final = f"""(runs = 0 AND at - enqueued_at BETWEEN {_MIN_WAIT} AND {MAX_WAIT}
    AND at - scheduled_at > CASE WHEN {_IS_UNDELAYED} THEN {COMMIT_WAIT / 2} ELSE {_SPREAD} END)"""
"""The SQL condition that a row in the state `SCHEDULED` has the flag. A job that has run is past its commit."""

RANK_IN_INSERT: Final = f"(at - enqueued_at - CASE WHEN {_IS_UNDELAYED} THEN {COMMIT_WAIT} ELSE {_DELAYED_WAIT} END)"
"""An SQL expression for the offset, which keeps such a row behind the earlier ones of its insert."""

PLACE: Final = f"(CASE WHEN {_IS_UNDELAYED} THEN enqueued_at ELSE scheduled_at END + {RANK_IN_INSERT})"
"""An SQL expression for the place of such a row."""


def renewal(now: str) -> str:
    """Return the SQL assignments that let a scheduled row wait for a commit from `now` on, and keep its place.

    Only a lock key needs a place, so other rows keep the time that their caller asked for.
    """
    return f"""enqueued_at = {now},
        at = {now} + {_DELAYED_WAIT} + CASE WHEN {WAITS_FOR_COMMIT} THEN {RANK_IN_INSERT} ELSE 0 END,
        scheduled_at = CASE WHEN lock_key IS NULL THEN scheduled_at WHEN NOT {WAITS_FOR_COMMIT} THEN at
            WHEN {_IS_UNDELAYED} THEN enqueued_at ELSE scheduled_at END"""


def wait_delay(delay: float) -> float:
    """Return the delay with which to insert a job that waits for a commit, given its own."""
    if delay <= 0:
        return COMMIT_WAIT
    if delay < COMMIT_WAIT:
        return _DELAYED_WAIT
    return delay


def may_wait_for_commit(job: StoredJob) -> bool:
    """Like `WAITS_FOR_COMMIT`, but also true for stored rows that have one delay for every kind of wait."""
    has_delay_of_wait = _MIN_WAIT < job.at - job.enqueued_at < MAX_WAIT
    was_meant_for_another_time = abs(job.at - job.scheduled_at) > _TOLERANCE
    return has_delay_of_wait and was_meant_for_another_time
