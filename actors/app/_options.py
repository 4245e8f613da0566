"""The options of one enqueue; see `Job.options`. Sans-I/O."""

from __future__ import annotations

from datetime import datetime, timedelta
from hashlib import sha256
from typing import Any, Final, NamedTuple
from uuid import UUID

from actors._errors import InvalidSetting
from leases._jobs._values import MAX_KEY_BYTES
from lifecycle._util._durations import to_seconds
from lifecycle._util._environment import wall_time
from lifecycle._util._validation import is_integer, is_number

MAX_DELAY: Final = 100 * 365 * 86_400


class EnqueueOptions(NamedTuple):
    """Validated options. `at` is in seconds since the epoch, and an empty key means none."""

    delay: float = 0.0
    priority: int = 0
    at: float | None = None
    unique: str = ""
    lock: str = ""
    connection: object = None

    def changed(
        self, delay: Any, priority: int | None, at: object, unique: object, lock: object, connection: object
    ) -> EnqueueOptions:
        """Return a copy with the values that are not None. Raises `InvalidSetting`."""
        seconds, time = self.delay, self.at
        if delay is not None and at is not None:
            raise InvalidSetting(f"Pass either delay or at, not both (got delay={delay!r} and at={at!r})")
        if delay is not None:
            seconds, time = to_seconds(delay), None
            if not is_number(seconds, 0, MAX_DELAY):
                advice = " For a point in time, pass at=." if isinstance(delay, datetime) else ""
                raise InvalidSetting(
                    f"delay must be a timedelta or seconds, from 0 to 100 years (got {delay!r}).{advice}"
                )
        elif at is not None:
            seconds, time = 0.0, _timestamp(at)
        if priority is not None and not is_integer(priority, -1000, 1000):
            raise InvalidSetting(f"priority must be an integer from -1000 to 1000 (got {priority!r})")
        return EnqueueOptions(
            float(seconds),
            self.priority if priority is None else priority,
            time,
            self.unique if unique is None else _key("unique", unique),
            self.lock if lock is None else _key("lock", lock),
            self.connection if connection is None else connection,
        )


def _timestamp(at: object) -> float:
    if not isinstance(at, datetime) or at.utcoffset() is None:
        advice = "For a duration, pass delay=." if isinstance(at, (int, float, timedelta)) else "Pass tzinfo=UTC."
        raise InvalidSetting(f"at must be a datetime with a time zone (got {at!r}). {advice}")
    if (time := at.timestamp()) > wall_time() + MAX_DELAY:
        raise InvalidSetting(f"at must be within 100 years from now (got {at!r})")
    return time


def _key(option: str, value: object) -> str:
    """Return the stored form of a key. One that no store takes as it is ends in its hash."""
    if isinstance(value, bool) or not isinstance(value, (str, int, UUID)) or value == "":
        raise InvalidSetting(
            f'{option} must be a nonempty str, an int or a UUID, as in {option}="account:3" (got {value!r})'
        )
    # The text of an enum's member is its name, which a key that is spelled out would not match.
    text = str.__str__(value) if isinstance(value, str) else str(int(value) if isinstance(value, int) else value)
    data = text.encode(errors="surrogatepass")
    if len(data) <= MAX_KEY_BYTES and (text.isascii() or data.decode(errors="ignore") == text):
        return text
    return f"{data[:100].decode(errors='ignore')}...{sha256(data).hexdigest()}"
