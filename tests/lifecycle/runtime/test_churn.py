"""A long-lived runtime retains nothing of the components that have ended."""

import gc

import pytest
import trio
import trio.testing

from lifecycle import FixedRate, LanePolicy, MetadataWriter, Operation, Schedule, ServiceLifecycle, open_runtime


async def lanes(context):
    for create in (context.lanes.isolated, context.lanes.processes):
        await create("lane", LanePolicy(max_concurrency=1)).shutdown(trio.current_time())


async def components(context):
    part = context.component("part")
    await ServiceLifecycle().start(part)
    part.lanes.isolated("lane", LanePolicy(max_concurrency=1))
    part.schedules("jobs").add(Schedule("job", trio.lowlevel.checkpoint, FixedRate(1)))
    part.group.spawn_operation(Operation(), trio.sleep_forever)
    await trio.sleep(2)
    await part.group.shutdown(5)


async def writers(context):
    writer = MetadataWriter.of(context, "metadata")
    writer.start(context.group)
    await writer.shutdown()


@pytest.mark.parametrize("cycle", [lanes, components, writers])
async def test_object_count_is_flat_under_churn(autojump_clock, cycle):
    counts = []
    async with open_runtime() as context:
        for _ in range(2):
            for _ in range(40):
                await cycle(context)
            await trio.testing.wait_all_tasks_blocked()
            gc.collect()
            counts.append(sum(str(type(each).__module__).startswith("lifecycle.") for each in gc.get_objects()))
    assert counts[1] - counts[0] < 20
