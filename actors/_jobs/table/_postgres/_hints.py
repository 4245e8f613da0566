"""Hints, which tell workers that there may be a job to claim. Sans-I/O.

A hint is a list of words: a checksum for each queue with a new job, or for one of two requests to all workers of an
app. Every role can listen, so a hint has no names, and the checksums depend on the id of the tables.

Each notification takes a server-wide lock, so a producer omits a word for `WINDOW` after sending it. A worker looks at
once and again after `WINDOW`. The window starts for the producer before it sends the word, and for a worker after, so
no commit falls into a gap, and a producer needs no timer.

A second look would double the calls of a worker whose jobs come one at a time. So an insert that follows a quiet
`WINDOW` marks its words with `NO_WINDOW`, and the next insert sends them again.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, final
from zlib import crc32

from ._encoding import text
lazy from .._values import NewJob

JOB_CHANNEL: Final = "tenure_jobs"
"""Jobs have a channel of their own, because an unknown payload on that of the store makes every watch read the log."""

WINDOW: Final = 0.025
"""Seconds. Releases share a database during an upgrade, so workers must never shorten it."""

NO_WINDOW: Final = b"-"
"""Follows a word and `@` if the word stands only for the jobs of its own transaction."""

NOTIFY: Final = f"SELECT pg_notify('{JOB_CHANNEL}', $1::text)"

_MAX_WORDS: Final = 500  # A notification must be shorter than 8,000 bytes.
_MAX_WINDOWS: Final = 4096


@final
class Hints:
    """The words of one app, and when one process has sent them. Times are in seconds. Threads may share it."""

    def __init__(self, tables_id: str, app: str) -> None:
        self._seed = crc32(text(f"{tables_id}/{app}/"))
        self._ends: dict[bytes, float] = {}
        self._quiet_from: dict[bytes, float] = {}
        self.survey: bytes = b"?%x" % self._seed
        """Asks for a survey, because a job is scheduled or has a lock key, a place is free, or many queues changed."""
        self.rescan: bytes = b"!%x" % self._seed
        """Asks for a survey without floors, because a job is ready at an old place. Send it every time."""

    def word(self, queue: str) -> bytes:
        return b"%x" % crc32(text(queue), self._seed)

    def words(self, jobs: Iterable[NewJob]) -> Collection[bytes]:
        """Return what an insert must announce."""
        return self.words_for({job.hint for job in jobs})

    def words_for(self, queues: Collection[str | None]) -> Collection[bytes]:
        """Return the words for values of `NewJob.hint`."""
        if len(queues) > _MAX_WORDS:
            return [self.survey]
        return [self.survey if queue is None else self.word(queue) for queue in queues]

    def old_places(self, times: Mapping[str, float]) -> list[bytes]:
        """Return the words for jobs that have got their lock keys. Each has the second from which to scan its queue."""
        if len(times) > _MAX_WORDS // 2:
            return [self.rescan]
        return [b"%s@%d" % (self.word(queue), at) for queue, at in times.items()]

    def take_unshared(self, words: Collection[bytes], now: float) -> bytes:
        """Return a hint that opens no window, for an insert to carry. It is empty if a word was needed recently."""
        if len(self._quiet_from) > _MAX_WINDOWS:
            self._quiet_from = {}
        is_quiet = True
        for word in words:
            is_quiet &= self._quiet_from.get(word, now) <= now
            self._quiet_from[word] = now + WINDOW
        return b" ".join([b"%s@%s" % (word, NO_WINDOW) for word in words]) if is_quiet else b""

    def take(self, words: Iterable[bytes], now: float) -> bytes:
        """Return the hint to send now, which is empty if the windows of all words are open.

        Call it before a write that can carry a hint, and again after the commit, which may end outside the window.
        """
        if len(self._ends) > _MAX_WINDOWS:
            self._ends = {}
        due: list[bytes] = []
        for word in words:
            if self._ends.get(word, now) <= now:
                self._ends[word] = now + WINDOW
                due.append(word)
        return b" ".join(due)

    def put_back(self, hint: bytes) -> None:
        """Record that a hint from `take` may not have been sent."""
        for word in hint.split():
            self._ends.pop(word, None)
