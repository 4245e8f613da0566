"""A lane wrapper for components that must flush data during shutdown."""

from collections.abc import Callable
from math import inf
from typing import final

from lifecycle._util._callables import name_of
lazy from lifecycle._runtime._context import ServiceContext

from ._call import Call, CallOptions, make_call
from ._errors import LaneClosed, LaneRefusal, LeaseExpired
lazy from ._lane import Lane


@final
class DrainingLane:
    """A shared lane of `context` with a *drain lease*: it accepts `last_calls` more calls after the component stops.

    Those calls wait even if the queue is full, and end at the shutdown deadline. One that never starts is not counted.
    No call has an owner, because these components have their own rules for a full lane and for abandoned calls.

    Use it only in the Trio thread. Raises `LaneClosed` if the component has already stopped.
    """

    __slots__ = ("_allowance", "_group", "_lane", "_left")

    def __init__(self, context: ServiceContext, lane: Lane, last_calls: int) -> None:
        if context.group.stop_requested:
            raise LaneClosed(lane.name, "flush", context.path)
        self._group = context.group
        self._lane = lane
        self._allowance = last_calls
        self._left = last_calls

    async def __call__[*Ts, T](self, fn: Callable[[*Ts], T], /, *args: *Ts) -> T:
        """Run `fn(*args)` like `Lane.run`. Also raises `LeaseExpired`, or `LaneRefusal` once the lease is used up."""
        pool, counters = self._lane.pool_, self._lane.counters_
        plan = CallOptions(counters, name_of(fn), "short_io", queue_timeout=None, task_timeout=None, deadline=inf)
        if not self._group.stop_requested:
            try:
                return await pool.perform(make_call(pool, counters, plan, fn, args), self._group, plan)
            except LaneClosed:
                pass  # stopped while queued, so it is safe to retry
        return await self._run_on_lease(make_call(pool, counters, plan, fn, args), plan)

    async def _run_on_lease[T](self, call: Call[T], plan: CallOptions) -> T:
        lane = self._lane
        if call.called_at >= self._group.deadline.end:
            raise LeaseExpired(lane.name, call.name)
        if not self._left:
            raise LaneRefusal(
                lane.name,
                call.name,
                f"Lane {lane.name!r} did not run {call.name!r}: {self._group.path!r} has stopped, and has used up "
                f"its last {self._allowance} calls. Make this call before the shutdown.",
            )
        self._left -= 1
        try:
            with self._group.tree.until_end(self._group):  # The shutdown deadline may move earlier meanwhile.
                return await lane.pool_.perform(call, None, plan)
            raise lane.pool_.timeout_error(call, by_deadline=True)
        finally:
            if not call.started:
                self._left += 1
