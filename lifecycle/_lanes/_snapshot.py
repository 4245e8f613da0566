"""Lane statistics."""

from __future__ import annotations

import attrs

from lifecycle._metrics._histogram import Histogram
lazy from lifecycle._report._report import BlockingState

lazy from ._policy import LaneKind
lazy from ._pool import LaneCounters, LanePool


@attrs.frozen
class LaneTask:
    """A queued or running lane call."""

    id: int
    """An ID that is unique within the runtime's shared lanes, or within an isolated lane."""
    name: str
    kind: LaneKind
    state: BlockingState
    elapsed: float
    """Seconds since the call was made."""


@attrs.frozen
class LaneSnapshot:
    """The state of one lane at one instant. Times are in seconds on Trio's clock."""

    lane: str
    max_concurrency: int
    max_queue: int
    global_capacity: int
    """The total number of slots shared by the lanes."""
    global_running: int
    """Slots in use across the shared lanes."""
    global_available: int
    lane_reserved: int
    lane_running: int
    """Slots that this lane holds: `blocking_still_running`, and calls that are about to start or end."""
    lane_borrowed: int
    """Slots held beyond the lane's reservation."""
    queued: int
    """Calls waiting for a slot or for queue space."""
    running: int
    """Running calls whose caller is still waiting."""
    timed_out_still_running: int
    """Running calls whose caller timed out or was cancelled."""
    blocking_still_running: int
    """The sum of `running` and `timed_out_still_running`."""
    rejected: int
    """Calls rejected immediately: full queue, stopped scope, expired deadline, deadlock or `long_running` kind."""
    completed: int
    failed: int
    """Closures that raised an exception, including those whose caller had stopped waiting."""
    timed_out_queued: int
    """Calls that timed out before starting."""
    timed_out_running: int
    """Calls that timed out while running."""
    oldest_queue_wait: float
    """The wait of the oldest queued call, or 0.0 if the queue is empty."""
    queue_waits: Histogram
    """Queue times of calls that got a slot."""
    run_times: Histogram
    """Run times of calls that returned in time."""
    tasks: tuple[LaneTask, ...] = ()
    """Unfinished calls, oldest first. The lane's limits bound their number."""


@attrs.frozen
class LanesSnapshot:
    """The state of a runtime's lanes at one instant."""

    capacity: int
    running: int
    """Slots in use across the shared lanes."""
    available: int
    headroom: int
    """Threads for calls outside the lanes."""
    dedicated_threads: int
    """The number of running dedicated threads."""
    lanes: tuple[LaneSnapshot, ...]
    isolated: tuple[LaneSnapshot, ...] = ()
    """The isolated and process lanes created through the runtime."""

    @property
    def blocking_still_running(self) -> int:
        """The number of functions running in all lanes, including isolated ones."""
        return sum(lane.blocking_still_running for lane in (*self.lanes, *self.isolated))

    def lane(self, name: str) -> LaneSnapshot:
        """Return the snapshot of the lane `name`. Raises `KeyError`."""
        for lane in (*self.lanes, *self.isolated):
            if lane.lane == name:
                return lane
        raise KeyError(name)


def snapshot(pool: LanePool, counters: LaneCounters) -> LaneSnapshot:
    """Describe one lane. Outside the owning event loop, elapsed times are real time and the oldest wait is 0."""
    now = pool.now()
    admission = pool.admission
    usage = admission.usages[counters.index]
    calls = [call for call in tuple(pool.calls) if call.counters is counters and not call.returned]
    late = sum(call.state == "timed_out_still_running" for call in calls)
    running = sum(call.state == "running" for call in calls)
    return LaneSnapshot(
        lane=counters.name,
        max_concurrency=counters.policy.max_concurrency,
        max_queue=counters.policy.max_queue,
        global_capacity=admission.capacity,
        global_running=admission.running,
        global_available=admission.capacity - admission.running,
        lane_reserved=usage.reserved,
        lane_running=usage.running,
        lane_borrowed=usage.borrowed,
        queued=usage.waiting,
        running=running,
        timed_out_still_running=late,
        blocking_still_running=running + late,
        rejected=counters.rejected,
        completed=sum(counters.run_times.counts),
        failed=counters.failed,
        timed_out_queued=counters.timed_out_queued,
        timed_out_running=counters.timed_out_running,
        oldest_queue_wait=0.0 if now is None else usage.oldest_wait(now),
        queue_waits=_with_zeros(counters.queue_waits.histogram(), counters.unqueued),
        run_times=counters.run_times.histogram(),
        tasks=tuple(LaneTask(call.id, call.name, call.kind, call.state, call.elapsed(now)) for call in calls),
    )


def _with_zeros(histogram: Histogram, zeros: int) -> Histogram:
    first, *others = histogram.counts
    return Histogram(histogram.bounds, (first + zeros, *others), histogram.total)
