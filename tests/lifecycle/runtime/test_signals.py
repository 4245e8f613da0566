"""Signal handling and forced exit, tested in subprocesses."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from textwrap import dedent

import pytest
import trio

from lifecycle import ServiceLifecycle, ShutdownReport, SignalsUnavailable, open_runtime
from lifecycle._runtime._signals import SignalPolicy
from tests._subprocess import collect

ROOT = Path(__file__).parents[3]

PROGRAM = """
import logging, sys, threading, time
import trio
from lifecycle import Runtime, RuntimeConfig, ServiceContext, ShutdownReport

def say(*words):
    print(*words, flush=True)

async def drains(context, seconds):
    await context.stopping.wait()
    say("stopping")
    await trio.sleep(seconds)
    say("drained")

async def cleans(context):
    try:
        await trio.sleep_forever()
    finally:
        with context.cleanup():
            say("cleaning")
            await trio.sleep_forever()

async def ignore_cancel():
    with trio.CancelScope(shield=True):
        await trio.sleep(60)

blocking = threading.Event()

def blocks():
    blocking.set()
    time.sleep(60)

def run(main, **options):
    logging.basicConfig(stream=sys.stderr, level=logging.INFO)
    report = Runtime.plan(RuntimeConfig(name="shop", **options)).build().run(main)
    say("json", report.to_json())
"""


def take_interrupts() -> None:
    """Restore SIGINT, which a shell ignores for background jobs."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


class Child:
    """A subprocess that runs the program above with a test-specific main function."""

    def __init__(self, body: str) -> None:
        self.process = subprocess.Popen(
            [sys.executable, "-c", PROGRAM + dedent(body)],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            cwd=ROOT,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            preexec_fn=take_interrupts,
        )

    def expect(self, line: str) -> None:
        assert self.process.stdout is not None
        found = self.process.stdout.readline().rstrip("\n")
        assert found == line, found or self.finish()[2]

    def send(self, signum: signal.Signals) -> None:
        os.kill(self.process.pid, signum)

    def finish(self) -> tuple[int, str, str]:
        return collect(self.process, timeout=20)

    def report(self) -> ShutdownReport:
        status, out, err = self.finish()
        assert status == 0, err
        (line,) = [line for line in out.splitlines() if line.startswith("json ")]
        return ShutdownReport.from_json(line.removeprefix("json "))


@pytest.mark.row("runtime:R128")
def test_first_signal_drains_and_later_signals_stop_immediately() -> None:
    policy = SignalPolicy()
    assert [policy.receive() for _ in range(3)] == ["drain", "now", "now"]


@pytest.mark.row("runtime:R128")
@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM])
def test_a_first_signal_drains_the_tree_and_run_returns_the_report(signum: signal.Signals) -> None:
    child = Child(
        """
        async def main(context):
            context.group.spawn_service(drains, context, 0.1)
            say("ready")
            await trio.sleep_forever()
        run(main)
        """
    )
    child.expect("ready")
    child.send(signum)
    child.expect("stopping")
    child.expect("drained")
    report = child.report()
    assert report.reason == "signal"
    assert report.is_healthy()
    assert report.totals().cancelled == 1


@pytest.mark.row("runtime:R128")
@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM])
def test_a_second_signal_ends_draining_and_cleanup_at_once(signum: signal.Signals) -> None:
    child = Child(
        """
        async def main(context):
            context.group.spawn_service(drains, context, 60)
            context.group.spawn_cancellable(cleans, context)
            say("ready")
            await trio.sleep_forever()
        run(main, shutdown_within=60)
        """
    )
    child.expect("ready")
    child.send(signum)
    assert child.process.stdout is not None
    assert {child.process.stdout.readline(), child.process.stdout.readline()} == {"stopping\n", "cleaning\n"}
    began = time.monotonic()
    child.send(signum)
    report = child.report()
    assert time.monotonic() - began < 5
    assert report.reason == "signal"
    assert report.totals().leaked == 0
    assert report.totals().timed_out >= 1


@pytest.mark.parametrize("status", [70, 3])
def test_an_overrun_publishes_the_report_and_ends_the_process_with_its_status(status: int, tmp_path: Path) -> None:
    target = tmp_path / "report.json"
    child = Child(
        f"""
        async def main(context):
            context.component("part").group.spawn_service(ignore_cancel)
            context.component("lane").group.spawn_service(trio.to_thread.run_sync, blocks, name="blocked")
            await trio.to_thread.run_sync(blocking.wait)
            print("not flushed by the program")
        def sink(report):
            open({str(target)!r}, "w").write(report.to_json())
        run(main, shutdown_within=0.3, overrun_status={status}, report_sink=sink)
        """
    )
    began = time.monotonic()
    found, out, err = child.finish()
    assert found == status
    assert time.monotonic() - began < 20
    assert out == "not flushed by the program\n"
    assert "shutdown of shop: NOT HEALTHY, overrun" in err
    assert "/part/ignore_cancel" in err
    assert "in thread 'blocks from" in err
    report = ShutdownReport.from_json(target.read_text())
    assert report.totals().leaked == 2
    assert sorted(task.path for task in report.still_running()) == ["/lane/blocked", "/part/ignore_cancel"]
    assert json.loads(target.read_text())["healthy"] is False


def test_second_signal_ends_a_process_with_an_uncancellable_task() -> None:
    child = Child(
        """
        async def main(context):
            context.group.spawn_service(ignore_cancel)
            say("ready")
            await context.stopping.wait()
            say("stopping")
            await trio.sleep_forever()
        run(main, shutdown_within=60)
        """
    )
    child.expect("ready")
    child.send(signal.SIGTERM)
    child.expect("stopping")  # two pending signals would be coalesced
    child.send(signal.SIGTERM)
    status, out, err = child.finish()
    assert status == 70
    assert out == ""
    assert "/ignore_cancel" in err


@pytest.mark.row("runtime:R128")
@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize("taken", [True, False])
def test_waiting_for_a_signal_returns_its_shutdown_request(signum: signal.Signals, taken: bool) -> None:
    child = Child(
        f"""
        from lifecycle import ServiceLifecycle
        async def main(context):
            service = ServiceLifecycle()
            await service.start(context)
            service.mark_ready()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(after, service)
                say("ready")
                request = await service.wait_for_shutdown_signal()
                say(request.reason, service.is_ready)
        async def after(service):
            await trio.testing.wait_all_tasks_blocked()
            say("waiting")
        import trio.testing
        run(main, signals={taken})
        """
    )
    child.expect("ready")
    child.expect("waiting")
    child.send(signum)
    child.expect("signal False")
    report = child.report()
    assert (report.reason, report.is_healthy()) == ("signal", True)


@pytest.mark.row("runtime:R128")
def test_signal_handlers_are_installed_only_during_the_wait() -> None:
    child = Child(
        """
        import signal
        from lifecycle import ServiceLifecycle
        async def main(context):
            service = ServiceLifecycle()
            before = signal.getsignal(signal.SIGTERM)
            with trio.move_on_after(0.01):
                await service.wait_for_shutdown_signal()
            say(service.state, signal.getsignal(signal.SIGTERM) is before)
        run(main, signals=False)
        """
    )
    child.expect("starting True")
    assert child.report().reason == "finished"


@pytest.mark.row("runtime:R128")
def test_waiting_for_an_unavailable_signal_raises_without_requesting_shutdown() -> None:
    raised: list[BaseException] = []
    requests: list[object] = []

    async def main() -> None:
        service = ServiceLifecycle()
        async with open_runtime() as context:
            await service.start(context)
            with pytest.raises(SignalsUnavailable) as refused:
                await service.wait_for_shutdown_signal()
            raised.append(refused.value)
            requests.append(service.shutdown_request)

    thread = threading.Thread(target=trio.run, args=(main,))
    thread.start()
    thread.join(10)
    assert not thread.is_alive()
    (error,) = raised
    assert isinstance(error.__cause__, RuntimeError)
    assert requests == [None]


def test_keyboard_interrupt_propagates_after_shutdown_when_signals_are_off() -> None:
    child = Child(
        """
        async def main(context):
            context.group.spawn_service(cleans, context)
            await trio.sleep(0.05)
            say("ready")
            await trio.sleep_forever()
        try:
            run(main, signals=False, shutdown_within=0.5)
        except KeyboardInterrupt as exc:
            say("interrupted", exc.report.reason, exc.report.totals().leaked)
        """
    )
    child.expect("ready")
    child.send(signal.SIGINT)
    child.expect("cleaning")
    child.expect("interrupted failed 0")
    assert child.finish()[0] == 0
