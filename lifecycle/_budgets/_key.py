"""Removable budgets for tenants, connections and other short-lived owners."""

from math import inf
from typing import final

import attrs
import trio

lazy from ._budget import Budget
lazy from ._node import BudgetNode


@attrs.frozen
class KeyRetirement:
    """The result of `BudgetKey.retire`."""

    released: bool
    """Whether this call freed the name. False if an earlier call did; the name may have been reused since."""
    outstanding_count: int
    """Units still reserved."""
    outstanding_bytes: int


@final
class BudgetKey:
    """A budget that can be closed and removed. Created by `Budget.key`.

    Each key has a unique `generation`. A retired key cannot charge or release a later key with the same name.
    """

    __slots__ = ("_budget", "_node")

    def __init__(self, budget: Budget, /) -> None:
        self._budget = budget
        self._node: BudgetNode = budget.chain_[-1]

    def __repr__(self) -> str:
        return f"<BudgetKey {self._node.path!r}, generation {self._node.generation}>"

    @property
    def budget(self) -> Budget:
        """The budget to reserve from."""
        return self._budget

    @property
    def name(self) -> str:
        """The name, unique among siblings."""
        return self._node.name

    @property
    def path(self) -> str:
        """The slash-separated path from the root budget."""
        return self._node.path

    @property
    def generation(self) -> int:
        """The registration number, unique within the tree."""
        return self._node.generation

    @property
    def closed(self) -> bool:
        """Whether the key rejects new reservations."""
        return self._node.closed

    def close(self) -> None:
        """Reject new reservations on this key and its descendants.

        Waiters get `BudgetClosed`. Existing permits stay valid. Idempotent.
        """
        node = self._node
        if not node.closed:
            node.close()
            node.tree.close(node)

    async def retire(self, until: float = inf) -> KeyRetirement:
        """Close the key, wait for all its permits to be released, and free its name.

        If `until` (on Trio's clock) passes or the call is cancelled, the key stays closed and registered, and the call
        can be retried. This is a checkpoint.
        """
        self.close()
        node = self._node
        node.tree.collect()
        await trio.lowlevel.checkpoint()
        if node.used and self._registered:
            node.tree.idle_waiters += 1
            node.tree.update_busy()
            node.idle = node.idle or trio.lowlevel.ParkingLot()
            try:
                with trio.CancelScope(deadline=until):
                    while node.used:
                        await node.idle.park()
            finally:
                node.tree.idle_waiters -= 1
                node.tree.update_busy()
        released = node.used == 0 and self._registered
        if released:
            self._unregister()
        return KeyRetirement(released, node.used, node.bytes)

    @property
    def _registered(self) -> bool:
        parent = self._node.parent
        return parent is not None and parent.children.get(self._node.name) is self._node

    def _unregister(self) -> None:
        node = self._node
        assert node.parent is not None
        del node.parent.children[node.name]
        todo = [node]
        while todo:  # descendant keys are retired too
            level = todo.pop()
            node.tree.keys -= level.generation > 0
            todo += level.children.values()
            level.children = {}
