"""A system inside the block of another, or held by its `enter`, takes part in that one's shutdown."""

import signal

import pytest
import trio

from actors import Actor, MessageRefused, open_system
from actors.testing import run_virtual
from lifecycle import RuntimeConfig, open_runtime

from ._programs import interrupt, status_of, transaction

BACKLOG = [0, 1, 2]


async def start_backlog(system, handled, seconds=0.02):
    async def orders(inbox):
        async for order in inbox:
            await trio.sleep(seconds)
            handled.append(order)

    ref = await system.spawn(orders)
    for order in BACKLOG:
        ref.tell(order)
    return ref


async def send_forever(ref):
    while True:
        await ref.send("more")
        await trio.sleep(0.001)


async def ignore(inbox):
    async for _ in inbox:
        pass


WAITS = {
    "forever": lambda outer, inner, refs: trio.Event().wait(),
    "outer stopped": lambda outer, inner, refs: outer.wait_stopped(),
    "inner stopped": lambda outer, inner, refs: inner.wait_stopped(),
    "outer idle": lambda outer, inner, refs: outer.wait_idle(),
    "sends to outer": lambda outer, inner, refs: send_forever(refs[0]),
    "sends to inner": lambda outer, inner, refs: send_forever(refs[1]),
}


@pytest.mark.parametrize("service", [True, False])
@pytest.mark.parametrize("wait", WAITS)
def test_a_signal_drains_a_nested_system_and_skips_the_code_after_it(wait, service, caplog):
    async def main(system):
        async with open_system(name="inner") as inner:
            refs = await system.spawn(ignore), await inner.spawn(ignore)
            await start_backlog(inner, events)
            await interrupt(system)
            await WAITS[wait](system, inner, refs)
        events.append("complete")

    events = []
    assert status_of(main, service=service) == (0 if service else 143)
    assert events == BACKLOG
    logged = [record.getMessage() for record in caplog.records if record.levelname in ("WARNING", "ERROR")]
    is_refused = service and wait.startswith("sends")
    assert ["did not take its message" in each for each in logged] == ([True] if is_refused else [])


def test_systems_in_several_tasks_and_levels_all_drain():
    async def nest(levels, handled, task_status):
        async with open_system() as inner:
            if levels > 1:
                await nest(levels - 1, handled, task_status)
            ref = await inner.spawn(ignore)
            await start_backlog(inner, handled, 0.02 * len(lists))
            task_status.started()
            await send_forever(ref)

    async def main(system):
        async with trio.open_nursery() as nursery:
            for levels in (1, 3, 1):
                lists.append([])
                await nursery.start(nest, levels, lists[-1])
            signal.raise_signal(signal.SIGTERM)

    lists = []
    assert status_of(main, service=True) == 0
    assert lists == [BACKLOG] * 3


def test_a_nested_system_is_open_for_the_backlog_of_the_outer_one():
    async def forward(inbox, ref):
        async for order in inbox:
            await trio.sleep(0.05)
            await ref.send(order)

    async def main(system):
        async with open_system() as inner:
            (await system.spawn(forward, await start_backlog(inner, handled, 0))).tell("late")
            await interrupt(system)
            await trio.sleep_forever()

    handled = []
    assert status_of(main, service=True) == 0
    assert handled == [*BACKLOG, "late"]


def test_a_message_to_an_outer_actor_that_has_stopped_fails_a_service():
    async def forward(inbox, ref):
        async for order in inbox:
            await inbox.context.system.stopping.wait()
            ref.tell(order)

    async def main(system):
        async with open_system() as inner:
            (await inner.spawn(forward, await system.spawn(ignore))).tell(1)
            await interrupt(system)
            await trio.sleep_forever()

    assert status_of(main, service=True) == 1


@pytest.mark.actor_system(unread_failures=MessageRefused)
@pytest.mark.parametrize("is_entered", [True, False])
def test_a_message_that_an_inner_system_has_lost_fails_a_batch(is_entered):
    async def main(system):
        if is_entered:
            inner = await system.enter(open_system())
            (await inner.spawn(Actor)).tell("no handler")
        else:
            async with open_system() as inner:
                (await inner.spawn(Actor)).tell("no handler")

    assert "1 message" in status_of(main)
    assert status_of(main, service=True) == 0


def test_work_that_outlasts_the_programs_deadline_fails_a_service_and_rolls_back():
    async def main(system):
        await system.enter(transaction(events))
        async with open_system(name="inner", shutdown_within=3600) as inner:
            await start_backlog(inner, events, 3600)
            await interrupt(system)
            await trio.sleep_forever()

    events = []
    assert status_of(main, service=True, shutdown_within=3) == 1
    assert events == ["rollback"]


@pytest.mark.parametrize(("service", "outcome"), [(True, "commit"), (False, "rollback")])
def test_an_interrupted_batch_rolls_back_what_a_nested_system_has_entered(service, outcome):
    async def main(system):
        async with open_system() as inner:
            await inner.enter(transaction(events))
            await interrupt(system)
            await inner.wait_stopped()

    events = []
    status_of(main, service=service)
    assert events == [outcome]


@pytest.mark.parametrize("has_context", [True, False])
def test_an_entered_system_outlasts_the_backlog_of_its_host(has_context):
    async def main(system):
        inner = await system.enter(open_system(system.service if has_context else None, name="inner"))
        await start_backlog(system, first)
        await start_backlog(inner, second, 0.05)
        await interrupt(system)
        await system.wait_stopped()

    first, second = [], []
    assert status_of(main, service=True) == 0
    assert first == second == BACKLOG


@pytest.mark.parametrize(("ending", "expected"), [("drain", BACKLOG), ("stop", []), ("kill", [])])
def test_only_a_drain_waits_for_a_nested_system(ending, expected):
    async def main():
        async with open_system() as outer, open_system() as inner:
            await start_backlog(inner, handled, 1)
            getattr(outer, ending)()
            await trio.sleep_forever()
        assert outer.report.is_healthy()

    handled = []
    run_virtual(main)
    assert handled == expected


def test_a_runtime_without_a_system_drains_the_one_in_its_body():
    async def main():
        async with open_runtime(RuntimeConfig(signals=False, shutdown_within=10)) as root, open_system() as inner:
            await start_backlog(inner, handled, 4)
            root.runtime.request_shutdown()
            await trio.sleep_forever()
        assert not root.runtime.report.is_healthy()

    handled = []
    run_virtual(main)
    assert handled == [0, 1]


def test_a_system_in_a_task_outside_the_block_runs_on():
    async def beside(task_status):
        async with open_system() as system:
            task_status.started(system)
            await system.wait_stopped()

    async def main():
        async with trio.open_nursery() as nursery:
            async with open_system() as outer:
                other = await nursery.start(beside)
                outer.drain()
                await trio.sleep_forever()
            assert not other.stopping.is_set()
            other.drain()

    run_virtual(main)


def test_the_programs_own_cancellation_still_kills_a_nested_system():
    async def main():
        async with open_system() as outer:
            with trio.move_on_after(1.5):
                async with open_system() as inner:
                    await start_backlog(inner, handled, 1)
                    outer.drain()
                    await trio.sleep_forever()

    handled = []
    run_virtual(main)
    assert handled == [0]
