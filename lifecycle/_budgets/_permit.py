"""Permits: reservations against a budget."""

from __future__ import annotations

from typing import TYPE_CHECKING, Self, final

import trio

from ._errors import different_tree, invalid_amount, permit_spent
from ._node import commit, count_rejection, find_obstacle, free, rejection_error

if TYPE_CHECKING:
    from types import TracebackType

    from ._budget import Budget
    from ._node import Chain


@final
class Permit:
    """A reservation against a budget and all its ancestors.

    Use it as a context manager, or transfer it with its payload: to a queue with `BudgetedQueue.try_push_budgeted`, or
    to another budget in the tree with `rebind`. Releasing a permit that was already released or moved into a queue has
    no effect.

    Use it only in the Trio thread. A permit that is garbage collected while held is released and counted in
    `leaked_count`.
    """

    __slots__ = ("bytes_", "chain_", "control_", "count_")

    def __init__(self, chain: Chain, count: int, nbytes: int, control: bool, /) -> None:
        self.chain_: Chain = chain
        self.count_: int = count
        self.bytes_: int = nbytes
        self.control_: bool = control

    def __repr__(self) -> str:
        if not self.chain_:
            return "<Permit, released>"
        share = f"count {self.count_}, {self.bytes_} bytes" + (", control" if self.control_ else "")
        return f"<Permit of {self.chain_[-1].path!r}: {share}>"

    @property
    def held(self) -> bool:
        """Whether the permit still holds its reservation."""
        return bool(self.chain_)

    @property
    def path(self) -> str:
        """The path of the charged budget. Raises `ContractViolation` if the permit is no longer held."""
        return self._held_chain()[-1].path

    @property
    def count(self) -> int:
        """The reserved units, or 0 if the permit is no longer held."""
        return self.count_ if self.chain_ else 0

    @property
    def bytes(self) -> int:
        """The reserved bytes, or 0 if the permit is no longer held."""
        return self.bytes_ if self.chain_ else 0

    @property
    def control(self) -> bool:
        """Whether the permit may use the control reserve."""
        return self.control_

    @trio.lowlevel.enable_ki_protection
    def release(self) -> None:
        """Release the reservation. Idempotent."""
        chain = self.chain_
        if chain:
            self.chain_ = ()
            if self.control_:
                free(chain, self.count_, self.bytes_, True)
                return
            count = self.count_
            nbytes = self.bytes_
            for node in chain:
                node.used -= count
                node.bytes -= nbytes
            if chain[0].tree.busy:
                chain[0].tree.settle(chain)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.release()

    def __del__(self) -> None:
        chain = self.chain_
        if chain:
            # Defer the release: garbage collection can run in any thread, even in the middle of another reservation.
            self.chain_ = ()
            chain[0].tree.report_leak((chain, self.count_, self.bytes_, self.control_))

    @trio.lowlevel.enable_ki_protection
    def promote(self) -> None:
        """Reclassify the permit as control work, which frees data capacity without changing the totals.

        Idempotent. Raises `ContractViolation` if the permit is spent.
        """
        chain = self._held_chain()
        if self.control_:
            return
        self.control_ = True
        for node in chain:
            node.control_used += self.count_
            node.control_bytes += self.bytes_
            if node.rate is not None:
                node.rate.promote(self.count_)
        tree = chain[0].tree
        if tree.busy:
            tree.settle(chain)

    @trio.lowlevel.enable_ki_protection
    def rebind(self, target: Budget) -> None:
        """Move the permit to another budget in the same tree. Common ancestors are not charged again.

        Raises `ContractViolation` for a spent permit or another tree, `BudgetExhausted`, or `BudgetClosed` if the move
        would enter a closed key. On failure the permit is unchanged.
        """
        chain = self._held_chain()
        goal = target.chain_
        if goal[0] is not chain[0]:
            raise different_tree(chain[-1].path, goal[-1].path)
        added = added_nodes(chain, goal)
        found = find_obstacle(added, self.count_, self.bytes_, self.control_)
        if found is not None:
            count_rejection(goal[-1], found)
            raise rejection_error(goal[-1], found, self.count_, self.bytes_, self.control_)
        commit(added, self.count_, self.bytes_, self.control_)
        self.chain_ = goal
        left = chain[len(goal) - len(added) :]
        if left:
            free(left, self.count_, self.bytes_, self.control_)

    @trio.lowlevel.enable_ki_protection
    def resize(self, bytes: int) -> None:
        """Atomically change the reserved size to `bytes`, without using more count or rate tokens.

        Raises `BudgetExhausted`, `BudgetClosed`, or `ContractViolation` for a spent permit or a negative size. On
        failure the permit is unchanged.
        """
        chain = self._held_chain()
        if bytes < 0:
            raise invalid_amount(chain[-1].path)
        more = bytes - self.bytes_
        if more > 0:
            found = find_obstacle(chain, 0, more, self.control_)
            if found is not None:
                count_rejection(chain[-1], found)
                raise rejection_error(chain[-1], found, self.count_, bytes, self.control_)
            commit(chain, 0, more, self.control_)
        elif more < 0:
            free(chain, 0, -more, self.control_)
        self.bytes_ = bytes

    def split(self, count: int, bytes: int = 0) -> Permit:
        """Move `count` units and `bytes` into a new, independent permit. The totals do not change.

        Raises `ContractViolation` unless both permits would have a count of at least 1 and a non-negative size.
        """
        chain = self._held_chain()
        if not 0 < count < self.count_ or not 0 <= bytes <= self.bytes_:
            raise permit_spent()
        self.count_ -= count
        self.bytes_ -= bytes
        return Permit(chain, count, bytes, self.control_)

    def take_(self) -> Chain:
        """Transfer ownership of the charge to the caller, leaving the permit spent."""
        chain, self.chain_ = self.chain_, ()
        return chain

    def _held_chain(self) -> Chain:
        if not self.chain_:
            raise permit_spent()
        return self.chain_


def added_nodes(chain: Chain, goal: Chain) -> Chain:
    """Return the nodes of `goal` that are not in `chain`."""
    common = 0
    for one, other in zip(chain, goal, strict=False):
        if one is not other:
            break
        common += 1
    return goal[common:]
