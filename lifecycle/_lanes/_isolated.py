"""Isolated lanes: thread pools with their own capacity and shutdown."""

from typing import final

import attrs
import trio

lazy from lifecycle._tasks._group import TaskGroup

from ._lane import Lane
from ._policy import LanePolicy, refuse
from ._pool import LanePool
from ._snapshot import LaneSnapshot


@attrs.frozen
class LaneShutdown:
    """The result of shutting down an isolated or process lane."""

    completed: bool
    """Whether every call has finished."""
    pending: int
    """The number of calls still running."""
    snapshot: LaneSnapshot


@final
class IsolatedLane(Lane):
    """A thread pool with its own capacity that can be shut down independently.

    It stops with the scope that created it.
    """

    __slots__ = ()

    def __init__(self, policy: LanePolicy, scope: TaskGroup, name: str = "isolated") -> None:
        """Create a lane.

        Prefer `LaneSet.isolated`, which adds it to the shutdown report. Raises `ConfigInvalid`.
        """
        refuse(policy.mistakes(name))
        pool = LanePool.isolated(name, policy)
        super().__init__(pool, pool.lane_counters[0], scope)
        if trio.lowlevel.in_trio_run():
            pool.attach()
        pool.unsubscribe = scope.at_stop(pool.stop)

    def stop_admission(self) -> None:
        """Reject new calls and fail queued ones with `LaneClosed`. Running calls continue. Idempotent."""
        self.pool_.stop()

    async def shutdown(self, until: float) -> LaneShutdown:
        """Stop admission and wait for running calls, no later than `until` on Trio's clock.

        Can be called again for an updated result. This is a checkpoint; cancellation affects only the wait.
        """
        self.stop_admission()
        with trio.CancelScope(deadline=until):
            await self.pool_.wait_idle()
        now = self.snapshot()
        return LaneShutdown(not now.lane_running, now.lane_running, now)
