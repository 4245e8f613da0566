"""Ctrl-C under plain `trio.run`, in the middle of a lane call."""

import threading

import pytest
import trio
import trio.testing

from lifecycle import LanePolicy, RuntimeConfig, open_runtime
from tests._interrupts import interrupt_after, interrupt_before_next_wait
from tests.lifecycle._task_functions import LONG

CONFIG = RuntimeConfig(signals=False, shutdown_within=5)
ONE = LanePolicy(max_concurrency=1, max_queue=1, queue_timeout=5, task_timeout=LONG)


@pytest.mark.parametrize("when", ["admitted", "dispatched"])
def test_ctrl_c_in_a_call_raises_only_keyboard_interrupt_and_frees_the_slot(when):
    async def main():
        async with open_runtime(CONFIG) as context:
            lane = context.lanes.isolated("one", ONE)
            interrupt_after("LanePool.enter") if when == "admitted" else interrupt_before_next_wait()
            with pytest.raises(KeyboardInterrupt):
                await lane.run(int)
            assert await lane.run(len, "abc") == 3

    trio.run(main)


def test_ctrl_c_as_a_queued_call_gets_its_slot_frees_the_slot():
    async def main():
        async with open_runtime(CONFIG) as context, trio.open_nursery() as nursery:
            lane, finish = context.lanes.isolated("one", ONE), threading.Event()
            nursery.start_soon(lane.run, finish.wait)
            await trio.testing.wait_all_tasks_blocked()
            finish.set()  # Its slot is released only after this task has queued a call.
            interrupt_after("LanePool._check_granted")
            with pytest.raises(KeyboardInterrupt):
                await lane.run(int)
            assert await lane.run(len, "abc") == 3

    trio.run(main)


def test_ctrl_c_in_a_call_from_another_trio_run_raises_only_keyboard_interrupt():
    lanes, is_open, finish, close = [], threading.Event(), threading.Event(), threading.Event()

    async def own():
        async with open_runtime(CONFIG) as context:
            lanes.append(context.lanes.storage_io)
            is_open.set()
            await trio.to_thread.run_sync(close.wait)

    async def main():
        await lanes[0].run(int)
        interrupt_before_next_wait()
        with pytest.raises(KeyboardInterrupt):
            await lanes[0].run(finish.wait)
        finish.set()
        assert await lanes[0].run(len, "abc") == 3
        await trio.sleep(0.05)  # A leftover wakeup would end this early.

    owner = threading.Thread(target=trio.run, args=(own,))
    owner.start()
    try:
        assert is_open.wait(LONG)
        trio.run(main)
    finally:
        finish.set()
        close.set()
        owner.join()
