"""Per-budget counters and token buckets, and the functions that charge and release them.

A chain is the path from the root to a node. Operations are synchronous and check the whole chain before charging it, so
a rejection needs no rollback.

`Budget`, `Permit` and the queue inline the common case: data work on an open budget without a rate. They compare
against `fast_count_limit` and `fast_bytes_limit`. A closed or rate-limited node sets the former to -1 to force the slow
path.
"""

from collections import deque
from math import inf
from typing import Literal, final

lazy import trio

from ._errors import BudgetClosed, BudgetExhausted, BudgetRefusal, Dimension
lazy from ._limits import BudgetLimits, Rate
lazy from ._tree import BudgetTree
lazy from ._waiters import BudgetWaiter

UNLIMITED = 1 << 60

_ROUNDING = 1e-6
"""Tolerance for floating-point error, in tokens."""


@final
class BudgetNode:
    """The limits, usage and wait queues of one budget."""

    __slots__ = (
        "admitted", "bytes", "bytes_limit", "chain", "children", "closed", "closed_slow", "coalesced", "control_bytes",
        "control_used", "control_waiters", "count_limit", "data_bytes_limit", "data_count_limit", "data_waiters",
        "dropped", "effective_limits", "fast_bytes_limit", "fast_count_limit", "generation", "idle", "leaked", "limits",
        "name", "parent", "path", "rate", "rejected", "throttled", "tree", "used",
    )  # fmt: skip

    def __init__(
        self, tree: BudgetTree, parent: BudgetNode | None, name: str, limits: BudgetLimits, generation: int = 0
    ) -> None:
        self.tree: BudgetTree = tree
        self.parent: BudgetNode | None = parent
        self.name: str = name
        self.path: str = name if parent is None else f"{parent.path}/{name}"
        self.generation: int = generation
        self.limits: BudgetLimits = limits
        self.effective_limits: BudgetLimits = limits if parent is None else limits.under(parent.effective_limits)
        self.chain: Chain = (self,) if parent is None else (*parent.chain, self)
        self.children: dict[str, BudgetNode] = {}
        reserve = limits.control_reserve
        self.count_limit: int = UNLIMITED if limits.count is None else limits.count
        self.bytes_limit: int = UNLIMITED if limits.bytes is None else limits.bytes
        self.data_count_limit: int = self.count_limit - reserve.count
        self.data_bytes_limit: int = self.bytes_limit - reserve.bytes
        self.rate: RateLimiter | None = None if limits.rate is None else RateLimiter(limits.rate, reserve.rate)
        self.fast_count_limit: int = self.data_count_limit if self.rate is None else -1
        self.fast_bytes_limit: int = self.data_bytes_limit
        self.used: int = 0
        self.bytes: int = 0
        self.control_used: int = 0
        self.control_bytes: int = 0
        self.closed: bool = False
        self.admitted: int = 0
        self.rejected: int = 0
        self.throttled: int = 0
        self.dropped: int = 0
        self.coalesced: int = 0
        self.closed_slow: int = 0
        self.leaked: int = 0
        self.data_waiters: deque[BudgetWaiter] = deque()
        self.control_waiters: deque[BudgetWaiter] = deque()
        self.idle: trio.lowlevel.ParkingLot | None = None

    def refuses(self, count: int, nbytes: int, control: bool) -> Dimension | None:
        """Return the limit that currently blocks this request at this node, if any."""
        if self.used + count > self.count_limit:
            return "count"
        if self.bytes + nbytes > self.bytes_limit:
            return "bytes"
        if not control:
            if self.used - self.control_used + count > self.data_count_limit:
                return "count"
            if self.bytes - self.control_bytes + nbytes > self.data_bytes_limit:
                return "bytes"
        if self.rate is not None and self.rate.refuses(count, control, self.tree.clock()):
            return "rate"
        return None

    def never_admits(self, count: int, nbytes: int, control: bool) -> Dimension | None:
        """Return the limit that would block this request even if the node were empty, if any."""
        if count > (self.count_limit if control else self.data_count_limit):
            return "count"
        if nbytes > (self.bytes_limit if control else self.data_bytes_limit):
            return "bytes"
        if self.rate is not None and self.rate.never_admits(count, control):
            return "rate"
        return None

    def close(self) -> None:
        """Reject new reservations on this node and its descendants."""
        self.closed = True
        self.fast_count_limit = -1

    def waiters(self, control: bool) -> deque[BudgetWaiter]:
        """Return the control or data wait queue, in arrival order."""
        return self.control_waiters if control else self.data_waiters


type Chain = tuple[BudgetNode, ...]
type Obstacle = tuple[BudgetNode, Dimension | Literal["closed"]]
"""The node that rejected a request, and the reason."""


def find_obstacle(nodes: Chain, count: int, nbytes: int, control: bool) -> Obstacle | None:
    """Return the obstacle nearest the root, or None if the request fits. Charges nothing."""
    for node in nodes:
        dimension = node.refuses(count, nbytes, control)
        if dimension is not None:
            return closed_node(nodes) or (node, dimension)
    return closed_node(nodes)


def closed_node(nodes: Chain) -> Obstacle | None:
    """Return the closed node nearest the root as an obstacle, if any."""
    for node in nodes:
        if node.closed:
            return node, "closed"
    return None


def find_permanent_obstacle(nodes: Chain, count: int, nbytes: int, control: bool) -> Obstacle | None:
    """Return an obstacle that would remain even if every permit were released, if any."""
    for node in nodes:
        dimension = node.never_admits(count, nbytes, control)
        if dimension is not None:
            return node, dimension
    return None


def commit(nodes: Chain, count: int, nbytes: int, control: bool) -> None:
    """Charge a request for which `find_obstacle` returned None."""
    for node in nodes:
        node.used += count
        node.bytes += nbytes
        node.admitted += count
        if control:
            node.control_used += count
            node.control_bytes += nbytes
        if node.rate is not None:
            node.rate.take(count, control)


def uncharge(nodes: Chain, count: int, nbytes: int, control: bool) -> None:
    """Subtract a charge without waking waiters. Rate tokens are not returned."""
    for node in nodes:
        node.used -= count
        node.bytes -= nbytes
        if control:
            node.control_used -= count
            node.control_bytes -= nbytes


def recharge(nodes: Chain, count: int, nbytes: int, control: bool) -> None:
    """Undo `uncharge`."""
    uncharge(nodes, -count, -nbytes, control)


def free(nodes: Chain, count: int, nbytes: int, control: bool) -> None:
    """Subtract a charge and grant the capacity to waiters."""
    uncharge(nodes, count, nbytes, control)
    tree = nodes[0].tree
    if tree.busy:
        tree.settle(nodes)


def count_rejection(asked: BudgetNode, found: Obstacle) -> None:
    """Count a rejection on both the requested node and the node that rejected it."""
    node, why = found
    for level in (node,) if node is asked else (node, asked):
        level.rejected += 1
        if why == "rate":
            level.throttled += 1


def rejection_error(
    asked: BudgetNode, found: Obstacle, count: int, nbytes: int, control: bool, policy: str = "reject"
) -> BudgetRefusal:
    """Build the exception for an obstacle."""
    node, why = found
    if why == "closed":
        return BudgetClosed(asked.path, node.path)
    permanent = node.never_admits(count, nbytes, control)
    return BudgetExhausted(asked.path, node.path, permanent or why, permanent is not None, policy)


@final
class TokenBucket:
    """A token bucket that starts with `burst` tokens and refills at `per_second`. The caller supplies the time."""

    __slots__ = ("burst", "per_second", "since", "tokens")

    def __init__(self, per_second: float, burst: int) -> None:
        self.per_second: float = per_second
        self.burst: int = burst
        self.tokens: float = burst
        self.since: float | None = None

    def refill(self, now: float) -> None:
        """Add the tokens accrued since the last call, or none if the clock moved backward."""
        if self.since is None or now > self.since:
            if self.since is not None:
                self.tokens = min(float(self.burst), self.tokens + (now - self.since) * self.per_second)
            self.since = now

    def lacks(self, count: int) -> bool:
        """Return whether fewer than `count` tokens were available at the last refill."""
        return self.tokens + _ROUNDING < count

    def seconds_until(self, count: int) -> float:
        """Return the seconds from the last refill until `count` tokens are available, or `inf` for never."""
        if count > self.burst or self.per_second <= 0:
            return inf if self.lacks(count) else 0.0
        return max(0.0, (count - self.tokens) / self.per_second)


@final
class RateLimiter:
    """A budget's token buckets: one for all work and, with a control reserve, one for data work."""

    __slots__ = ("all", "data")

    def __init__(self, rate: Rate, reserve: Rate | None) -> None:
        self.all: TokenBucket = TokenBucket(rate.per_second, rate.burst)
        self.data: TokenBucket | None = (
            None if reserve is None else TokenBucket(rate.per_second - reserve.per_second, rate.burst - reserve.burst)
        )

    def refuses(self, count: int, control: bool, now: float) -> bool:
        """Refill the buckets and return whether the request lacks tokens."""
        self.all.refill(now)
        if self.data is not None:
            self.data.refill(now)
        return self.all.lacks(count) or (not control and self.data is not None and self.data.lacks(count))

    def take(self, count: int, control: bool) -> None:
        """Consume tokens. The caller must have checked that they are available."""
        self.all.tokens -= count
        if self.data is not None and not control:
            self.data.tokens -= count

    def never_admits(self, count: int, control: bool) -> bool:
        """Return whether `count` exceeds the burst size."""
        return count > self.all.burst or (not control and self.data is not None and count > self.data.burst)

    def seconds_until(self, count: int, control: bool) -> float:
        """Return the seconds from the last refill until the request has enough tokens."""
        seconds = self.all.seconds_until(count)
        if self.data is not None and not control:
            seconds = max(seconds, self.data.seconds_until(count))
        return seconds
