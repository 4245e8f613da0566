"""Failures are logged and counted, even when they race with cancellation."""

import threading
import time
from datetime import UTC, datetime

import pytest
import trio
import trio.testing

from lifecycle import Cron, FixedRate, MetadataWriter, Schedule, open_runtime


async def fails_then_cleans_up():
    try:
        raise ValueError("half done")
    finally:
        await trio.sleep_forever()


@pytest.mark.parametrize("start", ["start_soon", "spawn", "spawn_cancellable"])
async def test_exception_replaced_by_cancellation_is_logged_and_counted(autojump_clock, caplog, start):
    async with open_runtime() as context:
        getattr(context.group, start)(fails_then_cleans_up, name="job")
        await trio.sleep(1)
    assert caplog.text.count("task /job was cancelled while handling ValueError('half done')") == 1
    assert context.runtime.report.annotations == ("tasks cancelled while handling an exception (see the log): 1",)


async def test_plain_cancellation_logs_no_warning(autojump_clock, caplog):
    async with open_runtime() as context:
        context.group.spawn_cancellable(trio.Semaphore(0).acquire)
        await trio.sleep(1)
    assert "WARNING" not in caplog.text


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_failing_callbacks_do_not_interrupt_the_shutdown(autojump_clock, caplog):
    with pytest.RaisesGroup(ZeroDivisionError):
        async with open_runtime() as context:
            context.deadline.subscribe(lambda: {}["subscriber"])
            context.component("part").group.at_stop(lambda: 1 / 0)
            context.group.spawn_cancellable(trio.sleep_forever)
    assert context.runtime.report.totals().nonzero() == {"cancelled": 1, "panicked": 1}
    assert "/part/at_stop" in caplog.text
    assert "KeyError" in caplog.text


async def test_timed_out_run_is_logged_with_its_exception(autojump_clock, caplog):
    with trio.move_on_after(5):
        await Schedule("job", fails_then_cleans_up, FixedRate(10), max_run_time=1).run()
    assert "half done" in caplog.text
    assert "schedule job timed out" in caplog.text


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_every_run_that_fails_during_cancellation_is_logged(autojump_clock, caplog):
    async def job():
        try:
            await trio.sleep_forever()
        finally:
            raise ValueError(trio.current_time())

    with trio.move_on_after(5):
        await Schedule("job", job, FixedRate(1), max_active=2, on_failure="raise").run()
    assert len({record.exc_info[1] for record in caplog.records}) == 2


@pytest.mark.parametrize("fails_first", [True, False])
async def test_lane_failure_that_races_with_cancellation_is_logged_and_counted(caplog, fails_first):
    release = threading.Event()
    async with open_runtime() as context:
        lane = context.lanes.cpu
        task = context.group.spawn(lane.run, lambda: release.wait(10) / 0)
        await trio.testing.wait_all_tasks_blocked()
        while fails_first and lane.snapshot().blocking_still_running:
            release.set()
            time.sleep(0.001)  # noqa: ASYNC251 (the loop must not deliver the result yet)
        task.cancel()
        release.set()
    assert caplog.text.count("ZeroDivisionError") == lane.snapshot().failed == 1


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_failed_metadata_write_and_callback_are_logged(tmp_path, caplog):
    async with open_runtime() as context:
        writer = MetadataWriter.of(context, "metadata")
        writer.start(context.group)
        writer.submit_next("offsets", tmp_path, b"a directory cannot be replaced").notify(lambda outcome: 1 / 0)
    assert "writing 'offsets' failed" in caplog.text
    assert "ZeroDivisionError" in caplog.text


@pytest.mark.parametrize(("jump", "text"), [(600, "forward by 600 s"), (-600, "back by 600 s")])
async def test_wall_clock_jump_is_logged_once_for_cron_only(autojump_clock, caplog, nursery, jump, text):
    def wall():
        now = trio.current_time()
        return datetime.fromtimestamp(1_700_000_000 + now + (jump if now > 100 else 0), UTC)

    for trigger in (Cron("* * * * *"), FixedRate(60)):
        nursery.start_soon(Schedule(trigger.mode, trio.lowlevel.checkpoint, trigger, wall_clock=wall).run)
    await trio.sleep(1000)
    (message,) = caplog.messages
    assert f"schedule cron: the wall clock jumped {text}" in message
