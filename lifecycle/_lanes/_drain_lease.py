"""Drain leases, which allow a fixed number of lane calls during shutdown."""

from __future__ import annotations

from datetime import timedelta
from math import inf, isnan
from typing import TYPE_CHECKING, TypeVar, TypeVarTuple, final

import trio

from lifecycle._util._callables import name_of

from ._call import CallOptions, make_call
from ._cross_thread import CrossThreadCall
from ._errors import LaneRefusal, LeaseExpired, lane_misused

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from lifecycle._tasks._group import TaskGroup

    from ._call import Call
    from ._policy import LaneKind
    from ._pool import LaneCounters, LanePool

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


@final
class DrainLease:
    """An allowance of lane calls that are accepted even after the scope stops. Created by `Lane.drain_lease`.

    Concurrent tasks can share a lease. Calls made before the stop also use the allowance.
    """

    __slots__ = ("_allowance", "_counters", "_deadline", "_left", "_pool", "_scope", "has_owners_")

    def __init__(
        self, pool: LanePool, counters: LaneCounters, scope: TaskGroup, deadline: float, allowance: int, /
    ) -> None:
        if allowance < 1 or isnan(deadline):
            raise lane_misused(counters.name, "a drain lease needs an allowance of at least 1 and a non-NaN deadline")
        self._pool = pool
        self._counters = counters
        self._scope = scope
        self._deadline = deadline
        self._allowance = allowance
        self._left = allowance
        self.has_owners_: bool = True
        if trio.current_time() >= self.deadline:
            raise LeaseExpired(counters.name, "drain_lease")

    def __repr__(self) -> str:
        return f"<DrainLease of {self._counters.name} for {self._scope.path}, {self._left} of {self._allowance} left>"

    @property
    def deadline(self) -> float:
        """The expiry time on Trio's clock: the earlier of the lease's deadline and the shutdown deadline."""
        return min(self._deadline, self._scope.deadline.end)

    @property
    def left(self) -> int:
        """The number of calls remaining."""
        return self._left

    def tighten(self, deadline: float) -> bool:
        """Move the deadline earlier for future calls, and return whether it moved. A later time is ignored."""
        if not deadline < self._deadline:
            return False
        self._deadline = deadline
        return True

    async def run(
        self,
        fn: Callable[[*Ts], T],
        /,
        *args: *Ts,
        queue_timeout: float | timedelta | None = None,
        task_timeout: float | timedelta | None = None,
        deadline: float = inf,
        name: str | None = None,
        kind: LaneKind = "short_io",
    ) -> T:
        """Run `fn(*args)` like `Lane.run`, even if the scope has stopped. It waits even if the queue is full.

        `deadline` cannot extend the lease's deadline. A call that never starts does not use the allowance. Raises
        `LeaseExpired`, or `LaneRefusal` once the allowance is used up. This is a checkpoint.
        """
        plan = CallOptions(self._counters, name or name_of(fn), kind, queue_timeout, task_timeout, deadline)
        pool = self._pool
        if pool.is_owned_by_other_run():
            forwarded = self._cross_thread_call(plan, trio.current_time(), fn, args)
            del fn, args
            return await forwarded.wait_in_trio(pool.owner)
        plan.owner = self._scope.tree.owner_of_call() if self.has_owners_ else None
        call = make_call(pool, self._counters, plan, fn, args)
        del fn, args
        return await self._run(call, plan)

    def _cross_thread_call(
        self, plan: CallOptions, now: float, fn: Callable[[*Ts], T], args: tuple[*Ts]
    ) -> CrossThreadCall[T]:
        def start() -> Awaitable[T]:
            rebased = plan.rebased(now)
            return self._run(make_call(self._pool, self._counters, rebased, fn, args), rebased)

        return CrossThreadCall(self._counters.name, plan.name, self._scope, start, after_close=True)

    async def _run(self, call: Call[T], plan: CallOptions) -> T:
        if call.called_at >= self.deadline:
            raise LeaseExpired(self._counters.name, call.name)
        if not self._left:
            raise LaneRefusal(
                self._counters.name,
                call.name,
                f"Lane {self._counters.name!r} did not run {call.name!r}: the drain lease is used up "
                f"(allowance={self._allowance}). Request a larger allowance.",
            )
        self._left -= 1
        try:
            return await self._perform(call, plan.until(self._deadline))
        finally:
            if not call.started:
                self._left += 1

    async def _perform(self, call: Call[T], plan: CallOptions) -> T:
        """Run the call under the shutdown deadline, which may move earlier meanwhile."""
        with self._scope.tree.until_end(self._scope) as scope:
            return await self._pool.perform(call, None, plan)
        assert scope.cancelled_caught
        raise self._pool.timeout_error(call, by_deadline=True)
