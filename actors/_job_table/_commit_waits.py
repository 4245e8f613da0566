"""Recognize the jobs that wait for the commit of a web framework's transaction, which the store cannot join.

Such a job is inserted with `wait_delay`, so that it starts by itself after a crash, and `JobControl.release` gives it
its own time. Until then it has a *place*: the time that it would have without the wait. It keeps the jobs behind that
place from getting its lock key, and returns to the place when it is released or becomes due.

Design: The row has no flag, so a release that knows nothing of this treats it as an ordinary delayed job. Its delay
marks it, together with a `scheduled_at` that is earlier. That time is from the producer's clock, so the place of a job
without a delay of its own comes from `at` instead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from ._values import StoredJob

COMMIT_WAIT: Final = 20.0
"""The most seconds for which a job waits for a commit."""

_SPREAD: Final = 0.25
"""The jobs of one insert have consecutive times, which span fewer seconds than this."""
_DELAYED_WAIT: Final = COMMIT_WAIT + _SPREAD
_MIN_WAIT: Final = COMMIT_WAIT - 0.01
MAX_WAIT: Final = _DELAYED_WAIT + _SPREAD

_IS_UNDELAYED: Final = f"at - enqueued_at < {_DELAYED_WAIT - 0.01}"

WAITS_FOR_COMMIT: Final = f"""(runs = 0 AND at - enqueued_at BETWEEN {_MIN_WAIT} AND {MAX_WAIT}
    AND at - scheduled_at > CASE WHEN {_IS_UNDELAYED} THEN {COMMIT_WAIT / 2} ELSE {_SPREAD} END)"""
"""The SQL condition for a row in the state `SCHEDULED`."""

RANK_IN_INSERT: Final = f"(at - enqueued_at - CASE WHEN {_IS_UNDELAYED} THEN {COMMIT_WAIT} ELSE {_DELAYED_WAIT} END)"
"""An SQL expression for the seconds that keep such a row behind the earlier ones of its insert."""

PLACE: Final = f"(CASE WHEN {_IS_UNDELAYED} THEN enqueued_at ELSE scheduled_at END + {RANK_IN_INSERT})"
"""An SQL expression for the place of such a row."""


def wait_delay(delay: float) -> float:
    """Return the delay with which to insert a job that waits for a commit, given its own."""
    return COMMIT_WAIT if delay <= 0 else _DELAYED_WAIT if delay < COMMIT_WAIT else delay


def may_wait_for_commit(job: StoredJob) -> bool:
    """Like `WAITS_FOR_COMMIT`, but also true for the rows of release 0.4.0, which had one delay for all."""
    return _MIN_WAIT < job.at - job.enqueued_at < MAX_WAIT and abs(job.at - job.scheduled_at) > 0.01
