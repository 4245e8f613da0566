"""Take messages out of a channel, or put them in, together with their history, beside running members of any release.

`App` uses this to move jobs between channels and its table. `ChannelWatch` finds the messages that no consumer owns,
`TransferLock` excludes other transfers and fences their writes, and `MessageReader` and `MessageWriter` move pages.
"""

from __future__ import annotations

from ._lock import LockLost, TransferLock, hold_transfer_lock
from ._message import StoredMessage
from ._reader import MessageReader
from ._watch import ChannelState, ChannelWatch
from ._writer import MessageWriter

__all__ = [
    "ChannelState",
    "ChannelWatch",
    "LockLost",
    "MessageReader",
    "MessageWriter",
    "StoredMessage",
    "TransferLock",
    "hold_transfer_lock",
]
