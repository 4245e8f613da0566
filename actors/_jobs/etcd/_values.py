"""The values with which the monitor describes jobs in channels. This module does not import `actors.mq`."""

from typing import Final, NamedTuple

import attrs

from actors._errors import ActorError

FIRST_LETTER: Final = (0, "")
"""The position before all dead letters."""


class ChannelCounts(NamedTuple):
    """The jobs in one channel. All that are unfinished and not running count as waiting."""

    waiting: int = 0
    running: int = 0
    failed: int = 0
    finished: int = 0
    oldest: float | None = None
    """The most seconds for which a job that is waiting or running has been due."""
    workers: tuple[str, ...] = ()


@attrs.frozen(kw_only=True)
class Letter:
    """A failed job in a channel. `id` is that of its message, and `secret` is as in `JobRequest`."""

    position: tuple[int, str]
    id: str
    job_id: str
    put_at: float | None
    payload: object = attrs.field(repr=False)
    secret: str
    error: str
    location: str
    failures: int


class LettersInUse(ActorError):
    """Another process is reading a channel's dead letters."""
