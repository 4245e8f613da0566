"""The partitions that this process serves, and the rules for starting a turn in them."""

from __future__ import annotations

from collections.abc import Callable, Collection
from math import inf
from typing import final

import attrs
import trio

from ._wakeup import Wakeup
lazy from ._activation import Activation
lazy from ._call import Call
lazy from ._context import EntityContext


@attrs.define(eq=False)
class Partition:
    """One epoch of a partition. Closing is final; acquiring the partition again creates a new object."""

    name: str
    epoch: int
    head_start_until: float = -inf
    """The time until which requests may still be coming that have waited for this owner."""
    is_closed: bool = False
    was_lost_while_blocked: bool = False
    draining_since: float = inf
    calls: int = 0
    """The accepted calls and deliveries that have not ended."""
    has_served: bool = False
    """Whether a turn has run. Handing the partition over sooner could starve all hosts that compete for it."""
    running: dict[object, float] = attrs.field(factory=dict)
    """The start time of each async handler and each wait for isolation, oldest first."""
    asking: int = 0
    """The asks of its handlers that wait for other entities."""
    activations: dict[Activation, None] = attrs.field(factory=dict)
    """The open activations, which are valid only in this epoch."""

    @property
    def is_serving(self) -> bool:
        return not self.is_closed and self.draining_since == inf

    @property
    def oldest_turn(self) -> float:
        return next(iter(self.running.values()), inf)


@final
class PartitionTable:
    """The open partitions. `Ownership` keeps it in agreement with the store."""

    def __init__(self, context: EntityContext) -> None:
        self._context = context
        self.open: dict[str, Partition] = {}
        self.drained: set[str] = set()
        """The partitions that were closed for a handover, and have not been opened since."""
        self.valid_until: float = -inf
        """The time until which no other host can take a partition."""
        self.failures = 0
        """The renewals that have failed in a row."""
        self.outages = 0
        """The failed renewals and the losses of epochs, in total."""
        self.outage_noted = Wakeup()
        self.is_recovering = False
        """Whether requests may still be coming that have waited out an outage; see `_hosts._head_start`."""
        self.is_store_slow = False
        """Whether the store has left the current renewal unanswered while the event loop was running."""
        self.is_leaving = False
        self.is_isolating = False
        """Whether a stored message that has repeatedly been interrupted is running, so that others of its kind wait."""
        self.exclusive_message: bytes | None = None
        """The ID of a stored message that must run while no other does."""
        self.on_close: Callable[[Activation], None] = lambda _: None
        """Called for each activation of a partition that closes."""
        self.must_renew = Wakeup()
        self.renewed = trio.lowlevel.ParkingLot()
        """Unparked when a renewal has succeeded or failed."""

    @property
    def is_overdue(self) -> bool:
        return trio.current_time() >= self.valid_until

    @property
    def has_lost_store(self) -> bool:
        return self.failures > 0 and self.is_overdue

    @property
    def was_blocked(self) -> bool:
        """Whether the renewal is overdue although the store is neither down nor slow."""
        return not self.failures and not self.is_store_slow and self.is_overdue

    @property
    def is_idle(self) -> bool:
        return not any(partition.calls for partition in self.open.values())

    def admits(self, partition: Partition, call: Call) -> bool:
        if call.stored is not None and (
            (self.is_leaving and not call.is_awaited) or self.exclusive_message not in (None, call.stored.id)
        ):
            return False
        if partition.draining_since == inf:
            return True
        # Refusing a handler's ask could deadlock two draining partitions, but the asks must not prolong the drain.
        return call.is_awaited and (partition.asking > 0 or partition.oldest_turn <= partition.draining_since)

    def holds_messages(self, partition: Partition) -> bool:
        """Return whether its stored messages must wait, so that no reminder overtakes a request that was held up."""
        context = self._context
        has_head_start = self.is_recovering or context.trio_clock.current_time() < partition.head_start_until
        return has_head_start and context.partition_names[partition.name] in context.types

    def note_outage(self) -> None:
        """Hold the stored messages of all entities until `HeadStart` releases them."""
        self.outages += 1
        self.is_recovering = True
        self.outage_noted.set()

    async def wait_for_renewal(self) -> None:
        self.must_renew.set()
        await self.renewed.park()

    def add(self, name: str, epoch: int, head_start_until: float) -> None:
        self.open[name] = Partition(name, epoch, head_start_until)
        self.drained.discard(name)
        self._count(name, 1)

    def drain(self, partition: Partition) -> None:
        """Start no more turns, and close the partition when the running ones have committed."""
        partition.draining_since = min(partition.draining_since, trio.current_time())
        if not partition.calls and not partition.is_closed:
            self.drained.add(partition.name)
            self.close(partition)

    def call_ended(self, partition: Partition) -> None:
        partition.calls -= 1
        partition.has_served = True
        if partition.draining_since != inf:
            self.drain(partition)

    def close(self, partition: Partition) -> None:
        """Cancel the partition's turns and discard its memory. It needs a new epoch before it can be served again."""
        if partition.is_closed:
            return
        partition.is_closed = True
        del self.open[partition.name]
        self._count(partition.name, -1)
        for activation in list(partition.activations):
            self.on_close(activation)
        self.must_renew.set()

    def lose(self, partitions: Collection[Partition], *, was_blocked: bool) -> None:
        """Close partitions whose epoch the store no longer accepts."""
        if lost := [partition for partition in partitions if not partition.is_closed]:
            self._context.counters.fenced += len(lost)
            self.note_outage()
            text = (
                "Lost %d entity partitions, such as %s, so their unfinished turns will run again. The cause is a "
                "takeover while this process was blocked or cut off, a database restart, or `tenure entities`."
            )
            self._context.log.warning("fenced", text, len(lost), lost[0].name)
        for partition in lost:
            partition.was_lost_while_blocked = was_blocked
            self.close(partition)

    def close_all(self) -> None:
        for partition in list(self.open.values()):
            self.close(partition)

    def _count(self, name: str, change: int) -> None:
        self._context.type_counters[self._context.partition_names[name]].partitions += change
