"""Signal handling and forced exit, tested in subprocesses."""

import json
import signal
from pathlib import Path

import pytest

from lifecycle import ShutdownReport
from tests._scale import scaled
from tests.lifecycle._program import final_report


@pytest.mark.row("runtime:R128")
@pytest.mark.parametrize("signum", [signal.SIGINT, signal.SIGTERM])
def test_a_first_signal_drains_the_tree_and_run_returns_the_report(program, signum: signal.Signals) -> None:
    child = program(
        """
        async def main(context):
            context.group.spawn_service(drains, context, 0.1)
            say("ready")
            await trio.sleep_forever()
        run(main)
        """
    )
    child.expect("ready")
    child.signal(signum)
    child.expect("stopping")
    child.expect("drained")
    report = final_report(child)
    assert report.reason == "signal"
    assert report.is_healthy()
    assert report.totals().cancelled == 1


@pytest.mark.row("runtime:R128")
@pytest.mark.parametrize("signum", scaled([signal.SIGINT], [signal.SIGINT, signal.SIGTERM]))
def test_a_second_signal_ends_draining_and_cleanup_at_once(program, signum: signal.Signals) -> None:
    child = program(
        """
        async def main(context):
            context.group.spawn_service(drains, context, 3600)
            context.group.spawn_cancellable(cleans, context)
            say("ready")
            await trio.sleep_forever()
        run(main, shutdown_within=3600)
        """
    )
    child.expect("ready")
    child.signal(signum)
    assert {child.read_line(), child.read_line()} == {"stopping", "cleaning"}
    child.signal(signal.SIGINT)
    report = final_report(child)
    assert report.reason == "signal"
    assert report.totals().leaked == 0
    assert report.totals().timed_out >= 1


def test_an_overrun_publishes_the_report_and_ends_the_process_with_status_70(program, tmp_path: Path) -> None:
    target = tmp_path / "report.json"
    child = program(
        f"""
        async def main(context):
            context.component("part").group.spawn_service(ignore_cancel)
            context.component("lane").group.spawn_service(trio.to_thread.run_sync, blocks, name="blocked")
            await trio.to_thread.run_sync(blocking.wait)
            print("not flushed by the program")
        def sink(report):
            open({str(target)!r}, "w").write(report.to_json())
        run(main, shutdown_within=0.3, report_sink=sink)
        """
    )
    found, out, err = child.finish()
    assert found == 70
    assert out == "not flushed by the program\n"
    assert "shutdown of shop: NOT HEALTHY, overrun" in err
    assert "/part/ignore_cancel" in err
    assert "in thread 'blocks from" in err
    report = ShutdownReport.from_json(target.read_text())
    assert report.totals().leaked == 2
    assert sorted(task.path for task in report.still_running()) == ["/lane/blocked", "/part/ignore_cancel"]
    assert json.loads(target.read_text())["healthy"] is False


def test_second_signal_lets_a_cancelled_task_join_its_thread(program) -> None:
    child = program(
        """
        import time
        from lifecycle._runtime import _coordinator
        _coordinator.FORCED_EXIT_WAIT = 0.9  # a loaded machine may delay the thread

        async def main(context):
            say("ready")
            await context.stopping.wait()
            say("stopping")
            try:
                await trio.sleep_forever()
            finally:
                with trio.CancelScope(shield=True):
                    await trio.to_thread.run_sync(time.sleep, 0.05)
        run(main, shutdown_within=3600)
        """
    )
    child.expect("ready")
    child.signal(signal.SIGTERM)
    child.expect("stopping")
    child.signal(signal.SIGINT)
    assert final_report(child).totals().leaked == 0


def test_second_signal_ends_a_process_with_an_uncancellable_task(program) -> None:
    child = program(
        """
        async def main(context):
            context.group.spawn_service(ignore_cancel)
            say("ready")
            await context.stopping.wait()
            say("stopping")
            await trio.sleep_forever()
        run(main, shutdown_within=3600)
        """
    )
    child.expect("ready")
    child.signal(signal.SIGTERM)
    child.expect("stopping")
    child.signal(signal.SIGINT)
    status, out, err = child.finish()
    assert status == 70
    assert out == ""
    assert "/ignore_cancel" in err


def test_keyboard_interrupt_propagates_after_shutdown_when_signals_are_off(program) -> None:
    child = program(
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
    child.signal(signal.SIGINT)
    child.expect("cleaning")
    child.expect("interrupted failed 0")
    assert child.finish()[0] == 0
