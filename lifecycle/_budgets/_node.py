"""Per-budget counters and the functions that charge and release them.

A chain is the path from the root to a node. Operations are synchronous and check the whole chain before charging it, so
a rejection needs no rollback.

`Budget`, `Permit` and the queue inline the common case: data work on an open budget without a rate. They compare
against `fast_count_limit` and `fast_bytes_limit`. A closed or rate-limited node sets the former to -1 to force the slow
path.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Literal, TypeAlias, final

from ._errors import BudgetClosed, BudgetExhausted, BudgetRefusal
from ._rate import RateLimiter

if TYPE_CHECKING:
    import trio

    from ._errors import Dimension
    from ._limits import BudgetLimits
    from ._tree import BudgetTree
    from ._waiters import BudgetWaiter

UNLIMITED = 1 << 60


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


Chain: TypeAlias = "tuple[BudgetNode, ...]"
Obstacle: TypeAlias = "tuple[BudgetNode, Dimension | Literal['closed']]"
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
