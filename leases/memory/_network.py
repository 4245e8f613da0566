"""The simulated network between a client and the embedded store."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

import trio

from lifecycle._util._struct import Struct

from .._errors import OutcomeUnknown, StoreClosed, StoreUnavailable
from ._faults import report_store_outage
from ._server import capture_result
lazy from ._faults import MemoryFaults, Operation, StoreFault
lazy from ._server import MemoryServer
lazy from ._watch import MemoryWatch


class SimulatedRequest[Result](Struct, frozen=True):
    """A request. `effect` applies it at a given time, and `shortened` replaces it for a *short_answer* fault."""

    operation: Operation
    effect: Callable[[float], Result]
    write: bool = False
    shortened: Callable[[float], Result] | None = None
    may_be_late: bool = False
    """Whether a simulation may apply it after its caller has timed out."""


class SimulatedNetwork:
    """A connection that injects faults. A request takes effect atomically after its first checkpoint."""

    def __init__(self, server: MemoryServer, name: str, faults: MemoryFaults) -> None:
        self.server: MemoryServer = server
        self.label: str = f"{server.uid} ({name})"
        self.closed: bool = False
        self.faults: MemoryFaults = faults
        self._partition_end: float = -inf
        self._patience: float = 0.0
        self._partitions: int = 0
        self._healed = trio.Event()
        self.watches: dict[MemoryWatch, None] = {}

    async def call[Result](self, call: SimulatedRequest[Result]) -> Result:
        """Execute a request. Raises its own error, `StoreClosed`, `StoreUnavailable` or `OutcomeUnknown`."""
        fault = self.begin(call.operation)
        await trio.lowlevel.checkpoint()
        return await self.finish(call, fault)

    def begin(self, operation: Operation) -> StoreFault | None:
        """Choose a request's fault before its checkpoint. Raises `StoreClosed`."""
        if self.closed:
            raise StoreClosed(self.label)
        return self.faults.draw(operation)

    @property
    def is_healthy(self) -> bool:
        """Whether the client is open, with no partition or configured faults."""
        return not self.closed and self._partition_end == -inf and self.faults.none

    def is_ready(self) -> bool:
        """Return whether a request can run immediately. If so, the store has been advanced to the current time."""
        if self.closed or self._partition_end != -inf:
            return False
        self.server.now()
        return self.server.running

    async def finish[Result](self, call: SimulatedRequest[Result], fault: StoreFault | None) -> Result:
        """Complete a request after its checkpoint."""
        if fault is None:
            return call.effect(await self._arrive(call))
        if fault.kind in ("slow_reply", "lost_request", "lost_reply", "late"):
            return await self._inject_reply_fault(call, fault)
        return await self._inject_request_fault(call, fault)

    async def inject_receive_fault(self) -> None:
        """Apply any fault for a watch's `receive` call. Always a checkpoint."""
        fault = self.faults.draw("receive")
        if fault is None:
            await trio.lowlevel.checkpoint()
        elif fault.kind == "slow":
            await trio.sleep(fault.delay)
        else:
            await trio.lowlevel.checkpoint()
            if fault.kind == "lost_watch":
                self.lose_watches("the connection was closed")
            elif fault.kind == "partition":
                self.partition(lasting=fault.delay)
            else:
                self.server.restart(down=fault.delay)

    def check_open(self) -> None:
        if self.closed:
            raise StoreClosed(self.label)

    # Connection state

    def close(self) -> None:
        """Reject further requests and end all watches."""
        self.closed = True
        self.lose_watches("the client was closed")

    def partition(self, *, lasting: float = inf, patience: float = 0.0) -> None:
        """Disconnect for `lasting` seconds. Each request waits up to `patience` seconds before failing."""
        report_store_outage()
        self._partition_end = trio.current_time() + lasting
        self._patience = patience
        self._partitions += 1
        if self._healed.is_set():
            self._healed = trio.Event()
        self.lose_watches("the client is partitioned from the store")

    def heal(self) -> None:
        self._partition_end = -inf
        self._healed.set()

    def lose_watches(self, problem: str) -> None:
        for watch in tuple(self.watches):
            watch.lose(problem)

    # Request delivery

    async def _arrive[Result](self, call: SimulatedRequest[Result]) -> float:
        """Deliver a request and return its arrival time. Blocks only during a partition."""
        if self._is_partitioned():
            patience = min(self._partition_end, trio.current_time() + self._patience)
            with trio.move_on_at(patience):
                await self._healed.wait()
            if self._is_partitioned():
                raise self._unavailable(call, "the client is partitioned from the store")
        self.check_open()
        now = self.server.now()
        if not self.server.running:
            raise self._unavailable(call, "the store is down")
        return now

    async def _inject_request_fault[Result](self, call: SimulatedRequest[Result], fault: StoreFault) -> Result:
        match fault.kind:
            case "slow":
                await trio.sleep(fault.delay)
            case "error":
                await trio.sleep(fault.delay)
                raise fault.error or self._unavailable(call, "a fault was injected")
            case "partition":
                self.partition(lasting=fault.delay)
            case "restart":
                self.server.restart(down=fault.delay)
                raise self._unavailable(call, "the store restarted")
            case "short_answer":
                return (call.shortened or call.effect)(await self._arrive(call))
            case _:
                # First, so that a watch opened by this request is lost too.
                result = call.effect(await self._arrive(call))
                self.lose_watches("the connection was closed")
                return result
        return call.effect(await self._arrive(call))

    async def _inject_reply_fault[Result](self, call: SimulatedRequest[Result], fault: StoreFault) -> Result:
        now = await self._arrive(call)
        match fault.kind:
            case "slow_reply":
                return await self._reply_late(call, fault.delay, now)
            case "lost_reply":
                capture_result(call.effect, now)
                await trio.sleep(fault.delay)
            case "late":
                self.server.later(fault.delay, call.effect)
            case _:
                await trio.sleep(fault.delay)
        raise self._unanswered(call, "the reply was lost")

    async def _reply_late[Result](self, call: SimulatedRequest[Result], delay: float, now: float) -> Result:
        breaks, answer = self._disconnects(), capture_result(call.effect, now)
        await trio.sleep(delay)
        if self._disconnects() != breaks:
            raise self._unanswered(call, "the connection was closed before the reply")
        return answer()

    def _is_partitioned(self) -> bool:
        return trio.current_time() < self._partition_end

    def _disconnects(self) -> tuple[int, int]:
        self.server.now()
        return self._partitions, self.server.stops

    def _unavailable[Result](self, call: SimulatedRequest[Result], problem: str) -> StoreUnavailable:
        return StoreUnavailable(self.server.uid, call.operation, problem)

    def _unanswered[Result](self, call: SimulatedRequest[Result], problem: str) -> OutcomeUnknown | StoreUnavailable:
        if call.write:
            return OutcomeUnknown(self.server.uid, call.operation, problem)
        return self._unavailable(call, problem)
