"""Acquire, drain and close the partitions of this process in the entity store."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, Literal, final

import attrs
import trio

from leases import StoreError
from lifecycle._util._backoff import backoff_delay

from ._context import TRANSIENT_ERRORS
from ._wakeup import Wakeup

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable

    from ._context import EntityContext

HANDOVER_TIMEOUT: Final = 5.0
"""Seconds that a handover waits for running turns. They are then rolled back, and run again on the next owner."""

FIRST_RETRY_DELAY: Final = 0.01
MAX_RETRY_DELAY: Final = 1.0


@attrs.define(eq=False)
class Partition:
    """One epoch of a partition. Its state only moves forward; acquiring the partition again creates a new object."""

    name: str
    epoch: int
    state: Literal["serving", "draining", "closed"] = "serving"
    calls: int = 0
    """The accepted calls that have not ended."""
    on_close: dict[object, Callable[[], None]] = attrs.field(factory=dict)
    """Callbacks that discard what depends on this epoch, by owner."""


@final
class PartitionTable:
    """The open partitions. It keeps acquiring the assigned ones that are not open."""

    def __init__(self, context: EntityContext) -> None:
        self._context = context
        self.open: dict[str, Partition] = {}
        self.error: StoreError | None = None
        """The reason why partitions cannot be acquired, if waiting will not help."""
        self.on_acquired: list[Callable[[], None]] = []
        self.on_closed: list[Callable[[], None]] = []
        self.failures = 0
        """Resets and failed acquisitions since the last commit, for backoff."""
        self._assigned: Collection[str] = ()
        self._changed = Wakeup()
        self._closed = Wakeup()

    def assign(self, serve: Collection[str], owned: Collection[str]) -> None:
        """Serve the partitions in `serve`, drain the others in `owned`, and close the rest immediately."""
        self._assigned = serve
        for name, partition in list(self.open.items()):
            if name not in owned or (name not in serve and not partition.calls):
                self.close(partition)
            elif name not in serve and partition.state == "serving":
                partition.state = "draining"
                self._context.system.timers.call_after(HANDOVER_TIMEOUT, partial(self._force_handover, partition))
        self._changed.set()

    def _force_handover(self, partition: Partition) -> None:
        if partition.state != "closed":
            text = "Cancelling the turns of partition %s, which have delayed its handover for %g s"
            self._context.log.warning("handover", text, partition.name, HANDOVER_TIMEOUT)
            self.close(partition)

    def call_ended(self, partition: Partition) -> None:
        partition.calls -= 1
        if partition.state == "draining" and not partition.calls:
            self.close(partition)

    def reset(self, partitions: Iterable[Partition]) -> None:
        """Close partitions after a failure. They are acquired again after a backoff."""
        self.failures += 1
        for partition in partitions:
            self.close(partition)

    def close(self, partition: Partition) -> None:
        if partition.state == "closed":
            return
        partition.state = "closed"
        del self.open[partition.name]
        self._count(partition.name, -1)
        for callback in (*partition.on_close.values(), *self.on_closed):
            callback()
        self._changed.set()
        self._closed.set()

    async def wait_empty(self) -> None:
        while self.open:
            await self._closed.wait()

    async def run(self) -> None:
        while True:
            await self._changed.wait()
            if self.failures and self._missing():
                delay = backoff_delay(self.failures, FIRST_RETRY_DELAY, MAX_RETRY_DELAY)
                await trio.sleep(delay * self._context.system.random.uniform(0.5, 1))
            if missing := self._missing():
                await self._acquire(missing)

    def _missing(self) -> list[str]:
        return sorted(name for name in self._assigned if name not in self.open)

    async def _acquire(self, names: list[str]) -> None:
        try:
            epochs = await self._context.store.acquire(names)
        except StoreError as error:
            self._context.store_failed("acquire entity partitions", error)
            self.error = None if isinstance(error, TRANSIENT_ERRORS) else error
            self.failures += 1
            self._changed.set()
            return
        self.error = None
        for name in names:
            if name in self._assigned:
                self.open[name] = Partition(name, epochs[name])
                self._count(name, 1)
        for callback in self.on_acquired:
            callback()

    def _count(self, name: str, change: int) -> None:
        self._context.type_counters[self._context.partition_names[name]].partitions += change
