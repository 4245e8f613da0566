"""Change hints, which tell other processes that their watches may have something to read. Sans-I/O.

A hint is a revision followed by checksums of the directories of the changed keys, or by `*` for any key. Every role can
listen, so it has no keys or values, and the checksums depend on the store's id.

Each hint wakes every listener of the database. So a writer that commits in quick succession adds `+` to a hint, which
asks the watchers of those directories to poll for `POLL_WINDOW` seconds, and sends them no other hint during that time.
The window starts for the writer before it sends the hint, and for a watcher after, so no commit falls into a gap.
"""

from collections.abc import Iterable
from functools import lru_cache
from math import inf
from typing import Final, final
from zlib import crc32

from .._store._transaction import Action, Delete, DeletePrefix, Put

ANY_KEY: Final = b"*"
KEEP_POLLING: Final = b"+"

HINT_INTERVAL: Final = 0.01
"""Seconds between a writer's notifications. Each takes a server-wide lock."""

BUSY_GAP: Final = 0.015
BUSY_COMMITS: Final = 4
"""A writer opens a polling window after this many consecutive commits, each within `BUSY_GAP` seconds of the last."""

POLL_WINDOW: Final = 0.2
"""Seconds. Releases share a database during an upgrade, so watchers must never shorten it."""

_MAX_DIRECTORIES: Final = 500  # A notification must be shorter than 8,000 bytes.
_UNKNOWN: Final = inf, [ANY_KEY, KEEP_POLLING]


def directory_of(store_id: str, prefix: str) -> bytes:
    """Return the checksum that a hint has for every change under a prefix."""
    return _ancestors(store_id, prefix[: prefix.rfind("/") + 1])[-1]


def changed_directories(store_id: str, actions: Iterable[Action]) -> tuple[set[bytes], set[bytes]]:
    """Return the directories with any change, and those with a put."""
    written, deleted = set[bytes](), set[bytes]()
    for action in actions:
        if isinstance(action, (Put, Delete)):
            found = written if isinstance(action, Put) else deleted
            found.update(_ancestors(store_id, action.key[: action.key.rfind("/") + 1]))
        elif isinstance(action, DeletePrefix):
            deleted.add(ANY_KEY)
    return written | deleted, written


@final
class HintPolicy:
    """Decides when one writer sends which hint. Times are in seconds."""

    def __init__(self) -> None:
        self._unannounced: set[bytes] = set()
        self._next_hint = -inf
        self._polled: set[bytes] = set()  # the directories whose watchers poll until `_polled_until`
        self._polled_until = -inf
        self._streak = 0
        self._committed_at = -inf
        # Of the commit in flight: its start, its directories including those of its hint, and whether it has one.
        self._pending: tuple[float, set[bytes], bool] = -inf, set(), False

    @property
    def due(self) -> float:
        """When to `take` a hint if no commit carries it by then, or infinity if there is none."""
        return self._next_hint if self._unannounced else inf

    def take(self, now: float) -> bytes:
        """Return the hint for earlier commits, to be sent by itself."""
        directories, self._unannounced, self._next_hint = self._unannounced, set(), now + HINT_INTERVAL
        return _encode_hint(directories)

    def begin(self, now: float, directories: set[bytes]) -> bytes | None:
        """Return the hint that a commit should carry, if any."""
        self._streak = self._streak + 1 if now - self._committed_at < BUSY_GAP else 1
        directories = directories | self._unannounced
        # The next window opens early, so that a commit rarely ends outside of one and needs a separate hint.
        is_polled = now + POLL_WINDOW / 4 < self._polled_until and directories <= self._polled and not self._unannounced
        is_busy = self._streak >= BUSY_COMMITS
        opens_first_window = is_busy and now >= self._polled_until
        has_hint = opens_first_window or (now >= self._next_hint and not is_polled)
        self._pending = now, directories, has_hint
        return _encode_hint(directories, keep_polling=is_busy) if has_hint else None

    def committed(self, now: float) -> None:
        """Record that the commit has succeeded."""
        began, directories, has_hint = self._pending
        self._committed_at = now
        if has_hint:
            self._unannounced, self._next_hint = set(), began + HINT_INTERVAL
            if self._streak >= BUSY_COMMITS:
                self._polled, self._polled_until = directories, began + POLL_WINDOW
        else:
            self._unannounced |= directories - self._polled if now < self._polled_until else directories


def _encode_hint(directories: set[bytes], *, keep_polling: bool = False) -> bytes:
    """Return the part of a hint that follows the revision."""
    if ANY_KEY in directories or len(directories) > _MAX_DIRECTORIES:
        directories = {ANY_KEY}
    return b" ".join([*directories, KEEP_POLLING] if keep_polling else directories)


def decode_hint(payload: bytes) -> tuple[float, list[bytes]]:
    """Return the revision and the directories. Any other notification means that any hint may have been lost."""
    revision, *directories = payload.split(b" ")
    return (int(revision), directories) if revision.isdigit() and len(revision) < 20 else _UNKNOWN


@lru_cache(maxsize=4096)
def _ancestors(store_id: str, directory: str) -> tuple[bytes, ...]:
    checksum = crc32(store_id.encode())
    found = [b"%x" % checksum]
    for part in directory.encode().split(b"/")[:-1]:
        checksum = crc32(part + b"/", checksum)
        found.append(b"%x" % checksum)
    return tuple(found)
