"""Per-tube and per-client state of a job store."""

from __future__ import annotations

from collections import OrderedDict
from math import inf
from typing import TYPE_CHECKING, Any, Final, final

from ._sorted_queue import SortedQueue

if TYPE_CHECKING:
    from ._job import Job

DEFAULT: Final = b"default"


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
