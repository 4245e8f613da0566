"""Count the attempts of a stored message, and schedule its retries. Sans-I/O."""

from typing import Final

from lifecycle._util._backoff import backoff_delay
from lifecycle._util._struct import replace
from lifecycle._util._text import printable
lazy from actors.entities._stores._protocol import StoredMessage

FIRST_RETRY_DELAY: Final = 1.0
MAX_RETRY_DELAY: Final = 3600.0

ISOLATE_AFTER: Final = 2
"""After this many unfinished attempts, a message runs in isolation. A crash interrupts innocent messages too, so only
an unfinished attempt in isolation counts as its own failure."""

UNFINISHED_ERROR: Final = "its process died, or blocked past the ownership TTL, while the handler was running"


def started(message: StoredMessage) -> StoredMessage:
    """Return the message as stored while its handler runs. Changing `due` would let a crash reorder the outbox."""
    return replace(message, attempts=message.attempts + 1, unfinished=message.unfinished + 1)


def failed(message: StoredMessage, error: str | None, now: float, max_attempts: int) -> StoredMessage:
    """Return a started message as scheduled for a retry, or as a dead letter. No `error` means it did not finish."""
    due = now + backoff_delay(message.attempts, FIRST_RETRY_DELAY, MAX_RETRY_DELAY)
    return replace(
        message,
        due=due if message.attempts < max_attempts else None,
        error=printable(error or UNFINISHED_ERROR),
        unfinished=0 if error else ISOLATE_AFTER,
        scheduled=None if message.every is None else scheduled_time(message),
    )


def scheduled_time(message: StoredMessage) -> float:
    """Return the time for which a due message was set, before any retry."""
    return (message.due or 0.0) if message.scheduled is None else message.scheduled
