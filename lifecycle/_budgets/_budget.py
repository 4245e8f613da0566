"""The public budget API: limits on concurrency, bytes and rate."""

from collections.abc import Callable, Iterator, Sequence
from datetime import timedelta
from math import inf
from typing import final

import trio
from trio.lowlevel import checkpoint_if_cancelled

from ._errors import BudgetClosed, BudgetRefusal, invalid_amount, invalid_budget
from ._key import BudgetKey
from ._limits import BudgetLimits, Rate, Reserve, check_limits, check_name
from ._node import (
    BudgetNode,
    Chain,
    Obstacle,
    closed_node,
    commit,
    count_rejection,
    find_obstacle,
    find_permanent_obstacle,
    recharge,
    rejection_error,
    uncharge,
)
from ._permit import Permit
from ._snapshot import BudgetSnapshot
from ._tree import BudgetTree
from ._waiters import CallbackWaiter, PermitWaiter

NO_RESERVE = Reserve()


@final
class Budget:
    """A node in a tree of resource limits.

    A reservation is charged atomically to this budget and all its ancestors. Create a tree with `Budget.root` and use
    it only in the Trio thread. A child lives as long as its tree; use `key` for a budget that can be removed.

    Example::

        memory = Budget.root("memory", bytes=1000)
        uploads, exports = memory.child("uploads"), memory.child("exports")
        with await uploads.acquire(800):
            assert exports.try_reserve(300) is None  # The children share the root's limit.
        with exports.reserve(300):
            assert uploads.try_reserve(800) is None
    """

    __slots__ = ("chain_",)

    def __init__(self, node: BudgetNode, /) -> None:
        self.chain_: Chain = node.chain

    @classmethod
    def root(
        cls,
        name: str,
        *,
        count: int | None = None,
        bytes: int | None = None,
        rate: Rate | None = None,
        control_reserve: Reserve = NO_RESERVE,
        max_age: float | timedelta | None = None,
        clock: Callable[[], float] = trio.current_time,
        key_capacity: int = 4096,
    ) -> Budget:
        """Create the root of a new budget tree.

        `clock` returns the time in seconds for rates and ages. `key_capacity` is the maximum number of registered keys.
        See `child` for the limits.
        """
        limits = BudgetLimits(count, bytes, rate, control_reserve, max_age)
        name = name.strip()
        check_name(name, name)
        check_limits(name, limits, None)
        return cls(BudgetNode(BudgetTree(clock, key_capacity), None, name, limits))

    def child(
        self,
        name: str,
        *,
        count: int | None = None,
        bytes: int | None = None,
        rate: Rate | None = None,
        control_reserve: Reserve = NO_RESERVE,
        max_age: float | timedelta | None = None,
    ) -> Budget:
        """Create a child budget that lives as long as the tree.

        `count` and `bytes` limit current usage, and `rate` limits admissions over time. `control_reserve` sets part of
        each aside for control work. `max_age`, in seconds, applies to queues with an age-based policy. A limit of None
        is inherited, and no limit may exceed an ancestor's.

        Raises `InvalidArgument`, or `BudgetClosed` under a closed key.
        """
        limits = BudgetLimits(count, bytes, rate, control_reserve, max_age)
        node = self._new_node(name, limits, 0)
        if node.name in self._node.children:
            raise invalid_budget(node.path, "name_in_use")
        self._node.children[node.name] = node
        return Budget(node)

    def key(
        self,
        name: str,
        *,
        count: int | None = None,
        bytes: int | None = None,
        rate: Rate | None = None,
        control_reserve: Reserve = NO_RESERVE,
        max_age: float | timedelta | None = None,
    ) -> BudgetKey:
        """Register a removable child budget, for example for a tenant or connection.

        Arguments and errors are those of `child`. Also raises `BudgetRefusal` if the key exists or the tree has no
        room for more keys.
        """
        limits = BudgetLimits(count, bytes, rate, control_reserve, max_age)
        tree = self._node.tree
        node = self._new_node(name, limits, tree.generation + 1)
        other = self._node.children.get(node.name)
        if other is not None:
            raise BudgetRefusal(
                node.path,
                f"Budget key {node.path!r} is already registered (generation {other.generation}). Retire it first.",
            )
        if tree.keys >= tree.key_capacity:
            raise BudgetRefusal(
                node.path,
                f"Cannot register budget key {node.path!r}: the limit is {tree.key_capacity} keys. Retire idle keys "
                "first.",
            )
        tree.generation += 1
        tree.keys += 1
        self._node.children[node.name] = node
        return BudgetKey(Budget(node))

    def _new_node(self, name: str, limits: BudgetLimits, generation: int) -> BudgetNode:
        parent = self._node
        name = name.strip()
        path = f"{parent.path}/{name}"
        check_name(path, name)
        check_limits(path, limits, parent.effective_limits)
        found = closed_node(self.chain_)
        if found is not None:
            raise BudgetClosed(path, found[0].path)
        return BudgetNode(parent.tree, parent, name, limits, generation)

    # -- inspection

    def __repr__(self) -> str:
        return f"<Budget {self.path!r}>"

    @property
    def _node(self) -> BudgetNode:
        return self.chain_[-1]

    @property
    def name(self) -> str:
        """The name, unique among siblings."""
        return self._node.name

    @property
    def path(self) -> str:
        """The slash-separated path from the root budget."""
        return self._node.path

    @property
    def parent(self) -> Budget | None:
        """The parent budget, or None for the root."""
        return None if self._node.parent is None else Budget(self._node.parent)

    @property
    def limits(self) -> BudgetLimits:
        """The limits configured on this budget."""
        return self._node.limits

    @property
    def limits_in_force(self) -> BudgetLimits:
        """The effective limits, including inherited ones. The control reserve is never inherited."""
        return self._node.effective_limits

    def snapshot(self) -> BudgetSnapshot:
        """Return the current usage and counters."""
        node = self._node
        node.tree.collect()
        return BudgetSnapshot(
            path=node.path,
            generation=node.generation,
            limits=node.limits,
            closed=any(level.closed for level in self.chain_),
            current_count=node.used,
            current_bytes=node.bytes,
            control_count=node.control_used,
            control_bytes=node.control_bytes,
            admitted_count=node.admitted,
            released_count=node.admitted - node.used,
            rejected_count=node.rejected,
            throttled_count=node.throttled,
            dropped_count=node.dropped,
            coalesced_count=node.coalesced,
            closed_slow_consumer_count=node.closed_slow,
            leaked_count=node.leaked,
            waiting=node.tree.waiting_for(node),
        )

    def walk(self) -> Iterator[Budget]:
        """Yield this budget and its descendants, parents first."""
        todo = [self._node]
        while todo:
            node = todo.pop()
            yield Budget(node)
            todo.extend(reversed(node.children.values()))

    # -- reservation

    @trio.lowlevel.enable_ki_protection
    def reserve(self, bytes: int = 0, *, count: int = 1, control: bool = False) -> Permit:
        """Reserve `count` units and `bytes` from this budget and its ancestors without waiting.

        With `control`, the request may use the control reserve. Free capacity is granted even if larger requests are
        waiting.

        Raises `BudgetExhausted`, `BudgetClosed`, or `InvalidArgument` if `count` is below 1 or `bytes` is negative. A
        failed call reserves nothing.
        """
        if count > 0 <= bytes and not control:
            chain = self.chain_
            for node in chain:
                if node.used + count > node.fast_count_limit or node.bytes + bytes > node.fast_bytes_limit:
                    break
            else:
                for node in chain:
                    node.used += count
                    node.bytes += bytes
                    node.admitted += count
                return Permit(chain, count, bytes, False)
        result = self._reserve(bytes, count, control)
        if isinstance(result, Permit):
            return result
        raise rejection_error(self._node, result, count, bytes, control)

    @trio.lowlevel.enable_ki_protection
    def try_reserve(self, bytes: int = 0, *, count: int = 1, control: bool = False) -> Permit | None:
        """Reserve like `reserve`, but return None if the budget is exhausted or closed."""
        result = self._reserve(bytes, count, control)
        return result if isinstance(result, Permit) else None

    def _reserve(self, nbytes: int, count: int, control: bool) -> Permit | Obstacle:
        self._check(nbytes, count)
        node = self._node
        node.tree.collect()
        found = find_obstacle(self.chain_, count, nbytes, control)
        if found is not None:
            count_rejection(node, found)
            return found
        commit(self.chain_, count, nbytes, control)
        return Permit(self.chain_, count, nbytes, control)

    @trio.lowlevel.enable_ki_protection
    async def acquire(self, bytes: int = 0, *, count: int = 1, control: bool = False, deadline: float = inf) -> Permit:
        """Wait for capacity and rate tokens, then return a permit.

        Waiters are served in FIFO order across the tree, with separate queues for data and control work.

        Raises `BudgetExhausted` immediately if the request can never fit, `BudgetClosed` under a closed key, and
        `WaitExpired` once `deadline` (on Trio's clock) has passed, even if capacity is free.

        Always checks for cancellation, but yields only if it must wait. A cancelled call reserves nothing.
        """
        await checkpoint_if_cancelled()
        self._check(bytes, count)
        node = self._node
        found = closed_node(self.chain_) or find_permanent_obstacle(self.chain_, count, bytes, control)
        if found is not None:
            count_rejection(node, found)
            raise rejection_error(node, found, count, bytes, control, "wait")
        waiter = PermitWaiter(self.chain_, count, bytes, control, deadline)
        node.tree.enter(waiter)
        await waiter.wait()
        return waiter.permit

    # -- for mailboxes

    def offer_(self, nbytes: int, control: bool, instead_of: Sequence[Permit] = ()) -> Permit | BudgetRefusal:
        """Reserve one unit, replacing this budget's permits in `instead_of`. They are released only on success."""
        node = self._node
        node.tree.collect()
        for permit in instead_of:
            uncharge(self.chain_, permit.count_, permit.bytes_, permit.control_)
        found = find_obstacle(self.chain_, 1, nbytes, control)
        if found is not None:
            for permit in instead_of:
                recharge(self.chain_, permit.count_, permit.bytes_, permit.control_)
            count_rejection(node, found)
            return rejection_error(node, found, 1, nbytes, control)
        commit(self.chain_, 1, nbytes, control)
        for permit in instead_of:
            permit.take_()
        if instead_of and node.tree.busy:
            node.tree.settle(self.chain_)
        return Permit(self.chain_, 1, nbytes, control)

    def fits_(self, nbytes: int, instead_of: Sequence[Permit]) -> bool:
        """Return whether `offer_` would succeed for data work."""
        for permit in instead_of:
            uncharge(self.chain_, permit.count_, permit.bytes_, permit.control_)
        found = find_obstacle(self.chain_, 1, nbytes, control=False)
        for permit in instead_of:
            recharge(self.chain_, permit.count_, permit.bytes_, permit.control_)
        return found is None

    def permanent_error_(self, nbytes: int) -> BudgetRefusal | None:
        """Return the error for a data permit of `nbytes` that can never be granted, or None if waiting can succeed."""
        found = closed_node(self.chain_) or find_permanent_obstacle(self.chain_, 1, nbytes, control=False)
        return None if found is None else rejection_error(self._node, found, 1, nbytes, control=False, policy="wait")

    def wait_(
        self,
        nbytes: int,
        on_granted: Callable[[Permit], object],
        on_failed: Callable[[BudgetRefusal], object],
        call_after: Callable[[float, Callable[[], None]], object],
    ) -> CallbackWaiter:
        """Queue for a data permit without a task. Check `permanent_error_` first.

        Calls either `on_granted` or `on_failed`, possibly before returning.
        """
        waiter = CallbackWaiter(self.chain_, nbytes, on_granted, on_failed, call_after)
        self._node.tree.enter(waiter)
        return waiter

    def has_waiters_(self) -> bool:
        """Return whether this budget or an ancestor has waiters."""
        return any(node.data_waiters or node.control_waiters for node in self.chain_)

    def free_count_(self) -> int:
        """Return how many zero-byte data permits would fit."""
        return min(0 if node.closed else node.data_count_limit - node.used for node in self.chain_)

    def _check(self, nbytes: int, count: int) -> None:
        if count < 1 or nbytes < 0:
            raise invalid_amount(self._node.path)
