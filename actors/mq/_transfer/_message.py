"""A message with everything that a channel stores about it."""

from __future__ import annotations

import attrs

lazy from actors.mq._channel._records import DeadLetterInfo


@attrs.frozen(kw_only=True)
class StoredMessage:
    """An unfinished message or a dead letter. Times are seconds since the epoch, and a `due` of 0 means no delay."""

    id: str
    """Empty for a message that is yet to get one."""
    parts: tuple[bytes, ...] = attrs.field(repr=False)
    """The serialized head and buffers, or nothing if the payload store has lost them."""
    put_at: float
    priority: int = 0
    due: float = 0.0
    failures: int = 0
    crashes: int = 0
    """The deaths of consumers that may have been delivering it."""
    dead_letter: DeadLetterInfo | None = None
