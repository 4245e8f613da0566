"""Stopping, joining, limiting and reporting dedicated threads."""

import socket
import threading

import attrs
import pytest
import trio

from actors.testing import eventually
from lifecycle import (
    DedicatedThread,
    GroupClosed,
    LaneSettings,
    OperationalError,
    RuntimeConfig,
    ServiceContext,
    ThreadStop,
    open_runtime,
)

LONG = 60.0
SETTINGS = LaneSettings(dedicated_threads=2)
CONFIG = RuntimeConfig(signals=False, lanes=SETTINGS, memory_limit=1 << 20, shutdown_within=LONG)


def until_stopped(stop: ThreadStop) -> str:
    assert stop.wait(LONG), "the thread received no stop request"
    return "clean"


def start(context: ServiceContext, name: str = "loop") -> DedicatedThread[str]:
    return context.lanes.start_thread(until_stopped, name=name)


async def begun(thread: DedicatedThread[str]) -> None:
    """Wait for the task's first step, after which its thread is running or about to start."""
    await eventually(lambda: thread.task is not None)


async def test_thread_is_stopped_and_joined_with_its_owner() -> None:
    async with open_runtime(CONFIG) as context:
        part = context.component("part")
        thread = start(part)
        assert thread.path == "/part/loop"
        assert not thread.stop.requested
        part.group.close()
        assert thread.stop.requested
        assert await thread.join() == "clean"
        assert await thread.wait() == "cancelled"  # like a service that returns after a stop request
        await eventually(lambda: part.group.over)
        assert context.lanes.shared.snapshot().dedicated_threads == 0
    report = context.runtime.report
    assert report is not None
    assert report.is_healthy()


async def test_dedicated_thread_can_return_or_be_stopped_individually() -> None:
    async with open_runtime(CONFIG) as context:
        short = context.lanes.start_thread(lambda stop: stop.requested, name="short")
        assert await short.join() is False
        assert short.outcome == "completed"
        one, two = start(context), start(context)
        await begun(one)
        one.cancel()
        assert await one.join() == "clean"
        assert not two.stop.requested


async def test_dedicated_thread_runs_outside_the_lanes() -> None:
    async with open_runtime(CONFIG) as context:
        idents = [threading.get_ident()]

        def loop(stop: ThreadStop) -> None:
            idents.append(threading.get_ident())
            stop.wait()

        thread = context.lanes.start_thread(loop, name="loop")
        await eventually(lambda: len(idents) == 2)
        assert idents[0] != idents[1]
        assert context.lanes.shared.snapshot().running == 0
        assert context.lanes.shared.snapshot().dedicated_threads == 1
        assert [task.name for task in context.group.records()] == ["loop"]
        assert thread.kind == "blocking"


async def test_thread_exception_fails_its_owner() -> None:
    def fail(stop: ThreadStop) -> None:
        raise ValueError("planted")

    with pytest.raises(ExceptionGroup) as caught:
        async with open_runtime(CONFIG) as context:
            thread = context.lanes.start_thread(fail, name="fails")
            with pytest.raises(ValueError, match="planted"):
                await thread.join()
            assert thread.outcome == "panicked"
            assert context.lanes.shared.snapshot().dedicated_threads == 0
    assert caught.group_contains(ValueError, match="planted")


async def test_wake_callback_interrupts_a_blocked_thread() -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:

        def read(stop: ThreadStop) -> bytes:
            return theirs.recv(10)

        async with open_runtime(CONFIG) as context:
            thread = context.lanes.start_thread(read, name="reader", wake=lambda: theirs.shutdown(socket.SHUT_RDWR))
            context.runtime.request_shutdown("asked")
            with trio.CancelScope(shield=True), trio.fail_after(LONG):
                assert await thread.join() == b""


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_failing_wake_callback_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    def wake() -> None:
        raise ValueError("planted")

    async with open_runtime(CONFIG) as context:
        thread = context.lanes.start_thread(until_stopped, name="loop", wake=wake)
        await begun(thread)
        thread.cancel()
        assert await thread.join() == "clean"
    assert [record.getMessage() for record in caplog.records if record.exc_info] == [
        "the wake callback of dedicated thread /loop failed"
    ]


async def test_dedicated_thread_limit_is_enforced() -> None:
    async with open_runtime(CONFIG) as context:
        one, _ = start(context), start(context)
        with pytest.raises(OperationalError, match="dedicated threads") as caught:
            start(context.component("other"), "third")
        assert "thread 'third': the limit is 2 " in str(caught.value)
        one.cancel()
        await one.wait()
        start(context)


async def test_thread_never_starts_in_a_closed_scope_or_after_early_cancellation() -> None:
    began: list[str] = []
    async with open_runtime(CONFIG) as context:
        part = context.component("part")
        thread = part.lanes.start_thread(lambda stop: began.append("never"), name="never")
        part.group.close("kill")
        with pytest.raises(GroupClosed):
            start(part)
        await thread.wait()
        assert context.lanes.shared.snapshot().dedicated_threads == 0
        told = context.component("told")
        told.group.cancel()  # admission stays open
        late = start(told)
        assert late.stop.requested
        assert await late.join() == "clean"
    assert began == []


async def test_stuck_thread_is_reported_with_its_stack() -> None:
    go = threading.Event()

    def ignore_cancel(stop: ThreadStop) -> None:
        assert go.wait(LONG)

    async with open_runtime(CONFIG) as context:
        part = context.component("part")
        began = threading.Event()

        def run(stop: ThreadStop) -> None:
            began.set()
            ignore_cancel(stop)

        part.lanes.start_thread(run, name="ignore_cancel")
        await eventually(began.is_set, within=LONG)
        report = await part.group.shutdown(0.02)
        assert not report.is_healthy()
        (task,) = report.remaining
        assert (task.path, task.detail) == ("/part/ignore_cancel", "a dedicated thread, asked to stop")
        assert any(line.endswith("ignore_cancel") for line in task.stack), task.stack
        go.set()
        await eventually(lambda: part.group.over, within=LONG)


def test_dedicated_thread_limit_can_be_zero() -> None:
    assert attrs.evolve(SETTINGS, dedicated_threads=0).mistakes() == ()
