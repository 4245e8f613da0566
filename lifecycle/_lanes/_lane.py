"""A task group's handle to a shared thread pool."""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from math import inf

import trio

from lifecycle._util._callables import name_of
from lifecycle._util._durations import to_seconds
lazy from lifecycle._tasks._group import TaskGroup

from ._call import CallOptions, make_call
from ._cross_thread import CrossThreadCall
from ._errors import lane_misused
from ._snapshot import LaneSnapshot, snapshot
lazy from ._policy import LaneKind, LanePolicy
lazy from ._pool import LaneCounters, LanePool


class Lane:
    """A bounded thread pool for blocking calls, bound to one task group (its scope).

    Get one from `context.lanes`. All scopes share the lane's limits. When the scope stops, its new and queued calls
    raise `LaneClosed`, and running calls continue.
    """

    __slots__ = ("_scope", "counters_", "pool_")

    def __init__(self, pool: LanePool, counters: LaneCounters, scope: TaskGroup, /) -> None:
        self.pool_: LanePool = pool
        self.counters_: LaneCounters = counters
        self._scope = scope

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name} of {self._scope.path}>"

    @property
    def name(self) -> str:
        """The name of the lane, the same for all scopes."""
        return self.counters_.name

    @property
    def policy(self) -> LanePolicy:
        """The limits of the lane, the same for all scopes."""
        return self.counters_.policy

    def snapshot(self) -> LaneSnapshot:
        """Return the lane's current state, across all scopes."""
        return snapshot(self.pool_, self.counters_)

    async def run[*Ts, T](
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
        """Wait for a slot, run `fn(*args)` in a thread, and return its result or raise its exception.

        `queue_timeout` limits the wait for a slot, and `task_timeout` the wait for the result after that. Both are in
        seconds and default to the lane's policy. `deadline`, on Trio's clock, bounds both. `name` and `kind` label the
        call in diagnostics.

        `LaneFull`, `LaneClosed` and `LaneQueueTimedOut` mean that the function never runs, as does the
        `ContractViolation` for `kind="long_running"`. After `LaneTaskTimedOut` its outcome is unknown, and it holds its
        slot until it returns.

        This is a checkpoint. Cancellation removes a queued call but does not stop a running one.

        In an actor, a call without `queue_timeout` waits for a slot for as long as other calls finish in time, unless
        the program has created the lane or set its limits. It raises `LaneQueueTimedOut` once every thread is held by a
        call that has exceeded its `task_timeout`. Until the function returns or `task_timeout` expires, the actor takes
        no other message, and neither exits its resources nor restarts, even if its own cancel scope has ended the wait.

        Trio did not start the thread, so a function that calls `trio.from_thread.run` must pass it a `trio_token`.

        A call from another Trio run is forwarded to a task of this scope, with the deadline converted to time
        remaining. It raises `LaneRefusal` if the runtime's event loop is not running.
        """
        plan = CallOptions(self.counters_, name or name_of(fn), kind, queue_timeout, task_timeout, deadline)
        pool = self.pool_
        if pool.is_owned_by_other_run():
            forwarded = self._cross_thread_call(plan, trio.current_time(), fn, args)
            del fn, args
            return await forwarded.wait_in_trio(pool.owner)
        plan.owner = self._scope.tree.owner_of_call()
        plan.waits = plan.owner is not None and queue_timeout is None and pool.has_default_limits
        call = make_call(pool, self.counters_, plan, fn, args)
        del fn, args  # free the arguments when the function returns, not when the caller resumes
        return await pool.perform(call, self._scope, plan)

    def call_from_thread[*Ts, T](
        self,
        fn: Callable[[*Ts], T],
        /,
        *args: *Ts,
        queue_timeout: float | timedelta | None = None,
        task_timeout: float | timedelta | None = None,
        within: float | timedelta = inf,
        name: str | None = None,
        kind: LaneKind = "short_io",
    ) -> T:
        """Run `fn(*args)` like `run`, blocking the calling non-Trio thread. `within` is the total timeout in seconds.

        A task of this scope makes the call. In addition to the errors of `run`, raises `LaneRefusal` if the
        runtime's event loop is not running, or if the scope is cancelled, which leaves the outcome unknown. Raises
        `ContractViolation` in a Trio thread, or for a nested lane call that would deadlock.
        """
        within = to_seconds(within)
        if trio.lowlevel.in_trio_run():
            raise lane_misused(self.name, "call_from_thread() would block the Trio event loop; use await run() instead")
        plan = CallOptions(self.counters_, name or name_of(fn), kind, queue_timeout, task_timeout, within)
        forwarded = self._cross_thread_call(plan, 0.0, fn, args)
        del fn, args
        return forwarded.wait_in_thread(self.pool_.owner)

    def _cross_thread_call[*Ts, T](
        self, plan: CallOptions, now: float, fn: Callable[[*Ts], T], args: tuple[*Ts]
    ) -> CrossThreadCall[T]:
        """Prepare a call for the owning event loop. The deadline of `plan` is on the clock that gave `now`."""

        def start() -> Awaitable[T]:
            rebased = plan.rebased(now)
            return self.pool_.perform(make_call(self.pool_, self.counters_, rebased, fn, args), self._scope, rebased)

        return CrossThreadCall(self.name, plan.name, self._scope, start)
