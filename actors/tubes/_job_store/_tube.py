"""Per-tube and per-client state of a job store, and the priority queue that orders a tube's jobs."""

from bisect import bisect_left, bisect_right, insort
from collections import OrderedDict
from collections.abc import Iterator
from itertools import chain
from math import inf
from typing import Any, Final, final

lazy from ._job import Job

MAX_CHUNK: Final = 512
"""The number of entries above which a chunk is split."""

DEFAULT: Final = b"default"


@final
class SortedQueue[T: (int, tuple[float, int])]:
    """Distinct entries in ascending order, stored in short sorted lists so that no operation visits them all.

    A binary heap can only mark entries as removed, and rebuilding it to drop them stalls every client of a large tube.
    """

    __slots__ = ("_bounds", "_chunks", "head", "size")

    def __init__(self) -> None:
        self.head: list[T] = []
        """The lowest entries, read-only. Empty only if the queue is."""
        self.size: int = 0
        self._chunks: list[list[T]] = [self.head]
        self._bounds: list[T] = []
        """For each chunk but the first, the lowest value that belongs in it."""

    def __iter__(self) -> Iterator[T]:
        return chain.from_iterable(self._chunks)

    def add(self, entry: T) -> None:
        """Insert an entry."""
        self.size += 1
        chunk = self._chunks[-1]
        if not chunk or chunk[-1] < entry:  # jobs usually arrive in order
            chunk.append(entry)
        else:
            chunk = self._chunks[bisect_right(self._bounds, entry)]
            insort(chunk, entry)
        if len(chunk) > MAX_CHUNK:
            self._split(bisect_right(self._bounds, entry))

    def pop(self) -> T:
        """Remove and return the lowest entry. The queue must not be empty."""
        entry = self.head.pop(0)
        self.size -= 1
        if not self.head and self._bounds:
            self._drop(0)
        return entry

    def remove(self, entry: T) -> None:
        """Remove an entry that is in the queue."""
        index = bisect_right(self._bounds, entry)
        chunk = self._chunks[index]
        removed = chunk.pop(bisect_left(chunk, entry))
        assert removed == entry, "the entry must be in the queue"
        self.size -= 1
        if not chunk and self._bounds:
            self._drop(index)

    def _split(self, index: int) -> None:
        chunk = self._chunks[index]
        half = len(chunk) // 2
        self._chunks[index : index + 1] = chunk[:half], chunk[half:]
        self._bounds.insert(index, chunk[half])
        self.head = self._chunks[0]

    def _drop(self, index: int) -> None:
        del self._chunks[index]
        del self._bounds[max(0, index - 1)]
        self.head = self._chunks[0]


@final
class Tube:
    """The queues and counters of a tube, modified only by its store."""

    __slots__ = (
        "armed", "buried", "delayed", "deletes", "is_paused", "is_permanent", "jobs", "name", "number",
        "offers", "pause", "pauses", "ready", "reserved", "resumes", "total", "urgent", "users", "waiting",
        "watchers",
    )  # fmt: skip

    def __init__(self, name: bytes, number: int) -> None:
        self.name: bytes = name
        self.number: int = number
        """The server-wide creation order."""
        self.is_permanent: bool = False
        # Clients.
        self.users: set[ClientState] = set()
        self.watchers: set[ClientState] = set()
        # Both FIFO queues are OrderedDicts: finding the first key of a plain dict scans all deleted keys before it.
        self.waiting: OrderedDict[ClientState, None] = OrderedDict()
        """Clients blocked in a reserve, in FIFO order."""
        # Jobs.
        self.jobs: int = 0
        self.ready: SortedQueue[int] = SortedQueue()
        """The ranks of the ready jobs."""
        self.offers: dict[int, ClientState] = {}
        self.delayed: SortedQueue[tuple[float, int]] = SortedQueue()
        """The ready time and ID of each delayed job."""
        self.buried: OrderedDict[int, None] = OrderedDict()
        self.reserved: int = 0
        self.urgent: int = 0
        # Pause state.
        self.is_paused: bool = False
        self.pause: int = 0
        self.resumes: float = 0.0
        # Cumulative counters.
        self.total: int = 0
        self.deletes: int = 0
        self.pauses: int = 0
        self.armed: float = inf
        """The wake-up time in the store's `TimerHeap`."""

    def __repr__(self) -> str:
        return f"<Tube {self.name.decode()}, {self.jobs} jobs>"

    @property
    def is_wanted(self) -> bool:
        """Whether the tube must be kept: it has jobs or clients, or is permanent."""
        return self.jobs > 0 or self.is_permanent or bool(self.users or self.watchers)

    @property
    def ready_jobs(self) -> int:
        """The number of ready jobs, including offered ones."""
        return self.ready.size + len(self.offers)

    @property
    def delays(self) -> int:
        """The number of delayed jobs."""
        return self.delayed.size

    @property
    def kickable(self) -> int:
        """The number of jobs that a kick applies to: the buried ones or, if there are none, the delayed ones."""
        return len(self.buried) or self.delayed.size


@final
class ClientState:
    """One owner's record of a session: its used tube, watched tubes and reservations."""

    __slots__ = ("armed", "deadlines", "is_waiting", "key", "number", "offer", "reserved", "unsent", "used", "watched")

    def __init__(self, key: Any) -> None:
        self.key: Any = key
        """The owner's reference to the session."""
        self.used: Tube | None = None
        self.watched: dict[Tube, None] = {}
        self.reserved: dict[int, Job] = {}
        self.deadlines: list[tuple[float, int]] = []
        """A heap of (reservation expiry, job ID), which may contain stale entries."""
        self.unsent: int = 0
        """The number of replies that wait for the log. Reservations do not expire meanwhile."""
        self.is_waiting: bool = False
        self.number: int = 0
        """The ID of the current wait across several owners, or 0. Such a wait receives offers instead of jobs."""
        self.offer: Job | None = None
        self.armed: float = inf
        """The wake-up time in the store's `TimerHeap`."""

    def __repr__(self) -> str:
        return f"<ClientState {self.key}, {len(self.reserved)} jobs{', waiting' if self.is_waiting else ''}>"
