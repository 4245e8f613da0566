"""The invariants of leases, claims and ids, the outages that justify a loss, and violation reports."""

from bisect import bisect, insort
from collections import Counter, deque
from collections.abc import Callable, Collection, Generator
from contextlib import contextmanager, suppress
from math import inf

import attrs
import trio

from leases import ClaimLost, HeldClaim, HoldingError, LeaseHandle, LeaseLost

IN_FLIGHT = 3.0  # seconds by which a renewal in flight may follow the last release

SHARE = 0.75
"""The fraction of the remaining TTL within which a manager retries.

It allows half for a hung call, a third of the rest for backoff with jitter, and a margin.
"""


@attrs.define
class Outage:
    """A period in which one process (or all, if none is named) could not reach the store.

    `renews` means that it reset all TTLs.
    """

    process: str
    begin: float
    end: float
    renews: bool = False


@attrs.define
class Outages:
    """All outages by start time.

    `slack` is the seconds allowed for a healthy call, and `late` for the store to expire a lease.
    """

    slack: float
    late: float
    tell: Callable[[str], None]
    all: list[Outage] = attrs.field(factory=list[Outage])

    def add(self, what: str, process: str = "", length: float = 0.0, ago: float = 0.0, renews: bool = False) -> Outage:
        """Record an outage. One of zero length is a single failed call."""
        outage = Outage(process, trio.current_time() - ago, trio.current_time() - ago + length, renews)
        insort(self.all, outage, key=lambda outage: outage.begin)
        self.tell(f"{process or 'store'}: {what}{f' for {length:.2f} s' if 0 < length < inf else ''}")
        return outage

    @contextmanager
    def during(self, what: str, process: str = "", *, renews: bool = False) -> Generator[None]:
        """Record an outage for the duration of the block."""
        outage = self.add(what, process, inf, renews=renews)
        yield
        outage.end = trio.current_time()
        self.tell(f"{process or 'store'}: {what} is over")

    def excuse(self, process: str, ttl: int, lost: float) -> bool:
        """Return whether outages justify losing a lease at this time.

        Renewal is due by half of the TTL. After that it is possible whenever the store stays reachable for `SHARE` of
        the remaining TTL plus `slack`.
        """
        whole = lost - ttl / 2
        for outage in (*self.all, Outage("", lost, lost)):
            if outage.process in ("", process):
                if min(outage.begin, lost) - whole > SHARE * (lost - whole) + self.slack:
                    return False
                whole = max(whole, outage.end)
        return True

    def due(self, left: float, ttl: int) -> float:
        """Return the latest allowed expiry of a lease that was released at `left`."""
        end = left + IN_FLIGHT
        for outage in self.all:
            if outage.begin <= end:
                end = max(end, outage.end)
        end += ttl + self.late
        for outage in self.all:
            if not outage.process and outage.begin <= end and outage.end > left:
                end = max(end, outage.end + ttl * outage.renews + self.late)
        return end


@attrs.define(eq=False)
class Lease:
    """A lease's handles with their processes and start times, and the time of its last release."""

    id: int
    ttl: int
    holders: dict[LeaseHandle, tuple[str, float]] = attrs.field(factory=dict[LeaseHandle, "tuple[str, float]"])
    left: float = 0.0


class Ledger:
    """The event log and invariant checker. `broken` counts violations."""

    def __init__(self, slack: float, late: float, say: Callable[[str], None]) -> None:
        self.outages = Outages(slack, late, self.note)
        self.say = say
        self.broken = 0
        self.counts: Counter[str] = Counter()
        self.leases: dict[int, Lease] = {}
        self._clock = trio.lowlevel.current_clock()  # threads log too
        self._story: deque[tuple[float, object, str]] = deque(maxlen=20_000)
        self._losses: list[tuple[str, int, float, str, str, object, bool]] = []
        self._inside: list[HeldClaim] = []
        self._last_token = 0
        self._writes: list[tuple[int, int]] = []
        self._ids: set[int] = set()

    def note(self, text: str, about: object = None) -> None:
        """Log an event, optionally for one subject."""
        if not self._story or self._story[-1][2] != text:
            self._story.append((self._clock.current_time(), about, text))

    def violation(self, what: str, about: object = None) -> None:
        """Report a violation. The first three include the subject's history and recent events."""
        now = trio.current_time()
        self.broken += 1
        if self.broken <= 3:
            self.say(f"BROKEN at {now:.2f} s: {what}")
            story = [event for event in self._story if event[1] == about or (not event[1] and event[0] > now - 30)]
            self.say("\n".join(f"    {time:8.2f}  {text}" for time, _, text in story[-60:]))

    def loses(self, process: str, ttl: int, error: LeaseLost | ClaimLost, about: object, *, early: bool) -> None:
        """Record a loss notification; `early` means before the lease's deadline."""
        self.note(f"{process} is told of a loss: {error.reason}", about)
        # Store only the text, because the traceback would keep the handle alive.
        self._losses.append((process, ttl, trio.current_time(), type(error).__name__, str(error), about, early))

    @contextmanager
    def holding(self, process: str, handle: LeaseHandle) -> Generator[None]:
        """Record that a lease is held during the block, which ends if it is lost."""
        lease = self.leases.setdefault(handle.lease_id, Lease(handle.lease_id, handle.ttl))
        lease.holders[handle] = process, trio.current_time()
        self.counts["leases: handles taken"] += 1
        self.note(f"{process} holds it, one of {len(lease.holders)}", lease.id)
        try:
            with handle.holding():
                yield
        except LeaseLost as error:
            early = error.reason == "gone" and trio.current_time() < handle.deadline
            self.loses(process, lease.ttl, error, lease.id, early=early)
        finally:
            del lease.holders[handle]
            lease.left = trio.current_time()
            self.note(f"{process} leaves it to {len(lease.holders)}", lease.id)

    def compare(self, asked: float, found: Collection[int]) -> None:
        """Check the store's lease list, given the time at which it was requested."""
        for process, ttl, lost, kind, told, about, early in self._losses:  # earlier outages are all recorded
            if early or not self.outages.excuse(process, ttl, lost):
                self.violation(f"{process} lost a lease without an outage at {lost:.2f} s: {told}", about)
            else:
                self.counts[f"{kind}, excused"] += 1
        self._losses.clear()
        now = trio.current_time()
        for lease in list(self.leases.values()):
            for handle, (process, since) in lease.holders.items():
                if lease.id not in found and since < asked and handle.remaining() > 0:
                    self.violation(f"{process} holds lease {lease.id}, which is not in the store", lease.id)
                if now > handle.deadline + 1 and not handle.lost.is_set():
                    self.violation(f"{process} was not notified that lease {lease.id} is lost", lease.id)
            if not lease.holders and lease.id not in found:
                late = asked - lease.left > IN_FLIGHT + lease.ttl + self.outages.late
                self.counts[f"leases: gone {'late, excused' if late else 'in time'}"] += 1
                del self.leases[lease.id]
            elif not lease.holders and asked > self.outages.due(lease.left, lease.ttl):
                self.violation(f"lease {lease.id} still exists after its release at {lease.left:.2f} s", lease.id)
                del self.leases[lease.id]

    @contextmanager
    def claiming(self, process: str, held: HeldClaim) -> Generator[None]:
        """Record that the claim is held during the block, and check exclusivity and token order."""
        self.note(f"{process} has the claim with token {held.token}", "claim")
        for other in self._inside:
            with suppress(HoldingError):
                other.check()
                self.violation(f"{process} has the claim with token {held.token}, and {other} is held", "claim")
        if held.token <= self._last_token:
            self.violation(
                f"{process} has the claim with token {held.token}, after one with {self._last_token}", "claim"
            )
        self._last_token = held.token
        self._inside.append(held)
        self.counts["claim: holders"] += 1
        try:
            yield
        finally:
            self._inside.remove(held)
            self.note(f"{process} leaves the claim with token {held.token}", "claim")

    def wrote(self, revision: int, token: int) -> None:
        """Record a fenced write, and check that tokens do not decrease with the revision."""
        place = bisect(self._writes, (revision, token))
        self._writes.insert(place, (revision, token))
        tokens = [token for _, token in self._writes[max(0, place - 1) : place + 2]]
        if tokens != sorted(tokens):
            self.violation(f"fenced writes were accepted out of order: {tokens}", "claim")
        self.counts["claim: writes taken"] += 1

    def gives(self, process: str, ids: Collection[int]) -> None:
        if not self._ids.isdisjoint(ids):
            self.violation(f"{process} received duplicate ids: {sorted(self._ids.intersection(ids))}")
        self._ids.update(ids)
        self.counts["ids: given"] += len(ids)
