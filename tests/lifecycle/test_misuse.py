"""Waits that cannot end, and other misuse, raise at the call."""

import threading

import pytest
import trio

from lifecycle import (
    ContractViolation,
    Cron,
    FixedRate,
    InvalidSchedule,
    LanePolicy,
    MetadataAlreadyRunning,
    MetadataWriter,
    Operation,
    Schedule,
    open_runtime,
)


@pytest.mark.parametrize("depth", [0, 110])
@pytest.mark.parametrize("wait", ["shutdown", "ancestor", "wait_over", "join", "operation"])
async def test_task_that_waits_for_itself_is_refused(autojump_clock, wait, depth):
    async def inner():
        calls = {
            "shutdown": lambda: group.shutdown(30),
            "ancestor": lambda: context.group.shutdown(30),
            "wait_over": group.wait_over,
            "join": handle.join,
            "operation": lambda: operation.wait(group, 30),
        }
        with pytest.raises(ContractViolation, match="Deadlock"):
            await calls[wait]()

    async def outer():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(inner)

    async with open_runtime() as context:
        group, operation = context.component("part").group, Operation()
        for _ in range(depth):
            group = group.child("deeper")
        handle = group.spawn_draining_operation(operation, outer)
        await handle.join()
        assert group.state == "open"
    assert trio.current_time() == 0


async def test_cancellable_task_may_shut_down_its_group(autojump_clock):
    async with open_runtime() as context:
        group = context.component("part").group
        assert await group.spawn_cancellable(group.shutdown, 30).wait() == "cancelled"
    assert trio.current_time() == 0


@pytest.mark.actor_system(unread_failures=ContractViolation)
async def test_job_cannot_remove_its_own_schedule(autojump_clock, caplog):
    async with open_runtime() as context:
        schedules = context.schedules("jobs")
        schedules.add(Schedule("job", lambda: schedules.remove("job"), FixedRate(10)))
        await trio.sleep(1)
    assert "cannot remove its own schedule" in caplog.text


@pytest.mark.parametrize("way", ["call_from_thread", "from_thread", "nested_run"])
async def test_reentrant_lane_call_runs_or_is_refused(way):
    token = trio.lowlevel.current_trio_token()

    def nest(depth):
        if not depth:
            return "done"
        if way == "call_from_thread":
            return lane.call_from_thread(nest, depth - 1)
        if way == "from_thread":
            return trio.from_thread.run(lane.run, nest, depth - 1, trio_token=token)
        return trio.run(lane.run, nest, depth - 1)

    async with open_runtime() as context:
        lane = context.lanes.isolated("two", LanePolicy(max_concurrency=2))
        with pytest.raises(ContractViolation, match="deadlock"):
            await lane.run(nest, 2)
        assert await lane.run(nest, 1) == "done"


async def test_cycle_between_lanes_refuses_only_the_call_that_closes_it():
    both_running = threading.Barrier(2)

    def call(other):
        both_running.wait(10)
        try:
            return other.call_from_thread(str, "ran")
        except ContractViolation as error:
            return "refused" if "Invalid use of lane" in str(error) else error

    async with open_runtime() as context:
        one, two = (context.lanes.isolated(name, LanePolicy(max_concurrency=1)) for name in "ab")
        tasks = [context.group.spawn(one.run, call, two), context.group.spawn(two.run, call, one)]
        assert {await task.join() for task in tasks} == {"ran", "refused"}


async def test_second_start_is_refused_at_the_call(autojump_clock):
    async with open_runtime() as context:
        writer = MetadataWriter.of(context, "metadata")
        schedule = Schedule("job", trio.lowlevel.checkpoint, FixedRate(10))
        writer.start(context.group)
        context.schedules("one").add(schedule)
        for _ in range(2):  # before and after the tasks' first step
            with pytest.raises(MetadataAlreadyRunning):
                writer.start(context.group)
            with pytest.raises(ContractViolation, match=r"Schedule .* is already running"):
                context.schedules("two").add(schedule)
            await trio.sleep(1)
        assert writer.accepting
    assert context.runtime.report.is_healthy()


@pytest.mark.parametrize(
    ("expression", "interval"),
    [
        ("* * * * *", 60),
        ("*/7 * * * *", 240),
        ("5,55 * * * * *", 10),
        ("0,59 3 * * *", 3540),
        ("0 0,23 * * *", 3600),
        ("0 0,23 * * MON", 23 * 3600),
        ("0 0 1 * *", 28 * 86400),
        ("0 0 29 2 *", 1461 * 86400),
    ],
)
def test_cron_jitter_is_limited_by_the_shortest_interval(expression, interval):
    assert Cron(expression, jitter=interval).jitter == interval
    with pytest.raises(InvalidSchedule, match="jitter"):
        Cron(expression, jitter=interval + 1)
