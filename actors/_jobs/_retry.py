"""`Retry`, with which a job chooses the time of its next attempt, and how a worker reads it."""

from datetime import timedelta
from typing import Final

from actors._errors import ActorError, InvalidSetting
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._error_classes import exported_from
from lifecycle._util._exception_tree import leaves
from lifecycle._util._validation import is_number

MAX_DELAY: Final = 100 * 365 * 86_400
"""The most seconds until a job or its next attempt is due."""

MIN_SNOOZE: Final = 0.1
"""Seconds. Snoozes are unlimited, so without a delay one job could keep a worker and the store busy forever."""


@exported_from("actors.app")
class Retry(ActorError):
    """Raise this in a job, or in an `App.around_attempt` hook, to run the job again later.

    The job keeps its id and `scheduled_at`, and holds no slot while it waits. A direct call just raises the exception.

    If a job raises an exception group, it waits for the longest delay that any exception in the group calls for. It
    snoozes only if all of them ask for that. A `DoNotRetry` in the group fails the job.

    Example::

        app = App("shop", "embedded:")
        send, receive = trio.open_memory_channel(1)

        @app.job
        async def poll() -> None:
            if current_job().attempt == 1:
                raise Retry(after=0.01)
            await send.send(current_job().attempt)

        async with app.open():
            await poll.enqueue()
            assert await receive.receive() == 2

    Args:
        after: Seconds until the next attempt, in place of the job's backoff. None keeps the backoff.
        counts: Whether this uses an attempt, so that the job fails if it was the last. With False, the job snoozes: it
            waits at least 0.1 s, any number of times, and nothing counts or reports a failure.

    Raises `InvalidSetting`.
    """

    def __init__(self, after: float | timedelta | None = None, *, counts: bool = True) -> None:
        seconds = to_optional_seconds(after)
        if seconds is not None and not is_number(seconds, 0, MAX_DELAY):
            raise InvalidSetting(f"after of Retry must be a timedelta or seconds, from 0 to 100 years (got {after!r})")
        if type(counts) is not bool:
            raise InvalidSetting(f"counts of Retry must be True or False (got {counts!r})")
        super().__init__(seconds)  # `pickle` calls the class with `args`, and then restores the attributes.
        self.after: float | None = None if seconds is None else float(seconds)
        self.counts: bool = counts

    def __str__(self) -> str:
        delay = "its backoff" if self.after is None else f"{self.after:g} s"
        return f"the job asked to {'be retried' if self.counts else 'snooze'} after {delay}"


def is_retry(error: BaseException) -> bool:
    """Return whether `error` is a `Retry`, or a group of nothing else."""
    return all(isinstance(one, Retry) for one in leaves(error))


def is_snooze(error: BaseException) -> bool:
    """Return whether `error` is a `Retry` that does not count, or a group of nothing else."""
    return all(isinstance(one, Retry) and not one.counts for one in leaves(error))


def retry_delay(error: BaseException, backoff: float) -> float:
    """Return the seconds until the next attempt. Of a group, that is the longest delay that a member calls for."""
    delays = [one.after if isinstance(one, Retry) and one.after is not None else backoff for one in leaves(error)]
    return max(*delays, MIN_SNOOZE if is_snooze(error) else 0.0)
