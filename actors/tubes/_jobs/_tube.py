"""A tube, and a guest: who uses it, watches it, or holds jobs of it."""

from __future__ import annotations

from collections import OrderedDict
from math import inf
from typing import TYPE_CHECKING, Any, Final, final

if TYPE_CHECKING:
    from ._job import Job

DEFAULT: Final = b"default"


@final
class Tube:
    """A tube with its jobs, in the order in which they are wanted. It is changed by its store alone.

    The heaps hold numbers and not jobs. What is deleted or kicked out of the middle of one leaves its entry there,
    which is found out, and dropped, when it comes to the top.
    """

    __slots__ = (
        "armed", "buried", "delayed", "delays", "deletes", "is_paused", "is_permanent", "jobs", "name", "number",
        "offers", "pause", "pauses", "ready", "reserved", "resumes", "stale", "total", "urgent", "users", "waiting",
        "watchers",
    )  # fmt: skip

    def __init__(self, name: bytes, number: int) -> None:
        self.name: bytes = name
        self.number: int = number
        """Grows with each tube that is made, in the whole server."""
        self.is_permanent: bool = False
        # Who refers to it.
        self.users: set[ClientState] = set()
        self.watchers: set[ClientState] = set()
        # Both FIFO queues are OrderedDicts: finding the first key of a plain dict scans all deleted keys before it.
        self.waiting: OrderedDict[ClientState, None] = OrderedDict()
        """Who waits for a job of it, the first one first."""
        # Its jobs.
        self.jobs: int = 0
        self.ready: list[int] = []
        """A heap of ranks."""
        self.stale: int = 0
        """Entries of that heap that stand for nothing."""
        self.offers: dict[int, ClientState] = {}
        self.delayed: list[tuple[float, int]] = []
        """A heap of times and ids."""
        self.delays: int = 0
        """How many jobs are delayed."""
        self.buried: OrderedDict[int, None] = OrderedDict()
        self.reserved: int = 0
        self.urgent: int = 0
        # The pause.
        self.is_paused: bool = False
        self.pause: int = 0
        self.resumes: float = 0.0
        # What has happened to it.
        self.total: int = 0
        self.deletes: int = 0
        self.pauses: int = 0
        self.armed: float = inf
        """When the store is to look at it next."""

    def __repr__(self) -> str:
        return f"<Tube {self.name.decode()}, {self.jobs} jobs>"

    @property
    def is_wanted(self) -> bool:
        """Whether there is a reason for it to be there."""
        return self.jobs > 0 or self.is_permanent or bool(self.users or self.watchers)

    @property
    def ready_jobs(self) -> int:
        """How many jobs are ready."""
        return len(self.ready) - self.stale + len(self.offers)


@final
class ClientState:
    """A session, as an owner knows it: what it uses, watches and holds here."""

    __slots__ = ("armed", "deadlines", "is_waiting", "key", "number", "offer", "reserved", "unsent", "used", "watched")

    def __init__(self, key: Any) -> None:
        self.key: Any = key
        """Whatever the owner knows it by."""
        self.used: Tube | None = None
        self.watched: dict[Tube, None] = {}
        self.reserved: dict[int, Job] = {}
        self.deadlines: list[tuple[float, int]] = []
        """A heap of times and ids: when its jobs are taken back. Some entries may be out of date."""
        self.unsent: int = 0
        """Replies to it that wait for the log. Its reservations do not expire meanwhile."""
        self.is_waiting: bool = False
        self.number: int = 0
        """Of its wait, if it waits at other owners too, and so is offered a job instead of being given it."""
        self.offer: Job | None = None
        self.armed: float = inf
        """When the store is to look at it next."""

    def __repr__(self) -> str:
        return f"<ClientState {self.key}, {len(self.reserved)} jobs{', waiting' if self.is_waiting else ''}>"
