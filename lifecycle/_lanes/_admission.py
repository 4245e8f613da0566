"""The sans-I/O admission policy for lanes that share one capacity.

Each lane has a concurrency limit and a reservation, and can borrow idle capacity. A freed slot goes to a waiting lane
below its reservation, otherwise to the earliest waiter. Running calls are never preempted.

Slots are reassigned in the call that frees them, which gives two invariants: no queued ticket could start, and no slot
is free while a lane waits below its reservation. So a new ticket can take a free slot without checking other lanes, and
removing a queued ticket never lets another start.
"""

from collections import OrderedDict
from collections.abc import Sequence
from typing import Literal, final

lazy from ._policy import LanePolicy

TicketState = Literal["outside", "overflow", "queued", "holding"]
"""The state of a ticket: not admitted, waiting for queue space, waiting for a slot, or holding a slot."""


class LaneTicket:
    """The admission state of one call in lane number `lane`. Valid for one `offer`."""

    __slots__ = ("arrival", "lane", "since", "ticket_state", "waits")

    def __init__(self, lane: int) -> None:
        self.lane: int = lane
        self.ticket_state: TicketState = "outside"
        self.arrival: int = 0
        self.since: float = 0.0
        self.waits: bool = False
        """Whether the ticket is never refused. Such tickets have queue space of their own, so they crowd out none."""


@final
class LaneUsage:
    """The slot usage and wait queues of one lane."""

    __slots__ = ("backlog", "depth", "limit", "overflow", "queue", "queued_waiters", "reserved", "running")

    def __init__(self, policy: LanePolicy) -> None:
        self.limit = policy.max_concurrency
        self.depth = policy.max_queue
        self.reserved = policy.reserved
        self.running: int = 0
        self.queue: OrderedDict[LaneTicket, None] = OrderedDict()
        self.overflow: OrderedDict[LaneTicket, None] = OrderedDict()
        self.backlog: OrderedDict[LaneTicket, None] = OrderedDict()
        """The overflow of the tickets with `waits`."""
        self.queued_waiters: int = 0
        """The number of tickets with `waits` in `queue`."""

    def overflow_of(self, ticket: LaneTicket) -> OrderedDict[LaneTicket, None]:
        """Return where the ticket waits for queue space."""
        return self.backlog if ticket.waits else self.overflow

    def has_space_for(self, ticket: LaneTicket) -> bool:
        """Return whether the ticket fits in the queue."""
        return (self.queued_waiters if ticket.waits else len(self.queue) - self.queued_waiters) < self.depth

    def enqueue(self, ticket: LaneTicket) -> None:
        """Add a ticket to the queue."""
        self.queue[ticket] = None
        self.queued_waiters += ticket.waits
        ticket.ticket_state = "queued"

    def dequeue(self, ticket: LaneTicket) -> None:
        """Remove a ticket from the queue, and give its space to the oldest overflow ticket of its kind."""
        del self.queue[ticket]
        self.queued_waiters -= ticket.waits
        if overflow := self.overflow_of(ticket):
            self.enqueue(overflow.popitem(last=False)[0])

    @property
    def borrowed(self) -> int:
        """Slots held beyond the reservation."""
        return max(0, self.running - self.reserved)

    @property
    def waiting(self) -> int:
        """The number of queued and overflow tickets."""
        return len(self.queue) + len(self.overflow) + len(self.backlog)

    def oldest_wait(self, now: float) -> float:
        """Return the seconds that the oldest ticket has been queued, or 0.0 if the queue is empty."""
        for ticket in self.queue:
            return max(0.0, now - ticket.since)
        return 0.0


@final
class LaneAdmission:
    """The slot allocator. After each method call, every slot is either held or unusable by any waiter."""

    __slots__ = ("_arrivals", "capacity", "running", "usages")

    def __init__(self, capacity: int, policies: Sequence[LanePolicy]) -> None:
        self.capacity: int = capacity
        self.running: int = 0
        self.usages: tuple[LaneUsage, ...] = tuple(LaneUsage(policy) for policy in policies)
        self._arrivals = 0

    def offer(self, ticket: LaneTicket, now: float, *, overflow: bool = False) -> TicketState:
        """Admit a ticket and return its state. `outside` means that the queue is full.

        With `overflow`, the ticket instead waits for queue space ahead of later arrivals. The caller must bound such
        tickets.
        """
        usage = self.usages[ticket.lane]
        ticket.since = now
        self._arrivals += 1
        ticket.arrival = self._arrivals
        if usage.running < usage.limit and self.running < self.capacity and not usage.queue:
            self.running += 1
            usage.running += 1
            ticket.ticket_state = "holding"
        elif usage.has_space_for(ticket):
            usage.enqueue(ticket)
        elif overflow or ticket.waits:
            usage.overflow_of(ticket)[ticket] = None
            ticket.ticket_state = "overflow"
        return ticket.ticket_state

    def leave(self, ticket: LaneTicket) -> LaneTicket | None:
        """Remove a ticket in any state. Return the ticket that received its slot, if any."""
        usage = self.usages[ticket.lane]
        ticket_state = ticket.ticket_state
        ticket.ticket_state = "outside"
        if ticket_state == "holding":
            self.running -= 1
            usage.running -= 1
            return self._grant_next()
        if ticket_state == "queued":
            usage.dequeue(ticket)
        elif ticket_state == "overflow":
            del usage.overflow_of(ticket)[ticket]
        return None

    def _grant_next(self) -> LaneTicket | None:
        """Grant a freed slot, preferring lanes below their reservation and then the earliest arrival."""
        best: LaneTicket | None = None
        best_rank = (True, 0)
        for usage in self.usages:
            if usage.queue and usage.running < usage.limit:
                first = next(iter(usage.queue))
                rank = (usage.running >= usage.reserved, first.arrival)
                if best is None or rank < best_rank:
                    best, best_rank = first, rank
        if best is not None:
            usage = self.usages[best.lane]
            usage.dequeue(best)
            self.running += 1
            usage.running += 1
            best.ticket_state = "holding"
        return best
