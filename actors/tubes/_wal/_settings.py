"""The settings and identity of a log."""

from typing import Literal

import attrs

type SyncPolicy = Literal["always", "never"] | float
"""The fsync policy: before every reply, never, or within this many seconds of a write."""


@attrs.frozen
class LogSettings:
    """The settings for writing and fsyncing a log.

    Acknowledged changes survive a process crash under every policy. A power loss loses nothing with `"always"`, at most
    the last interval with a number of seconds, and at most the newest segment with `"never"`. Recovery always yields a
    prefix of the changes.
    """

    sync: SyncPolicy = 0.05
    file_size: int = 10 * 1024 * 1024
    """The segment size in bytes. A job that does not fit gets a larger segment."""
    may_block: bool = False
    """Whether small writes may block the event loop. Only for a process that runs nothing but tubes."""


@attrs.frozen
class LogLabel:
    """The identity of a log, stored in each segment's header."""

    fingerprint: bytes
    """The topology's fingerprint, at most 64 bytes."""
    slot: int
