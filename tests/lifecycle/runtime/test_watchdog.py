"""The shutdown deadline holds while the event loop is blocked."""

from __future__ import annotations

import signal
import threading
import time

import pytest

from lifecycle import Runtime, RuntimeConfig, ShutdownReport
from tests.lifecycle.runtime.test_signals import Child

# SQLite's busy wait never returns to the interpreter, so Python signal handlers do not run during it.
LOCKED_DATABASE = """
import sqlite3
async def stuck(context):
    one, two = (sqlite3.connect({path!r}, timeout=60) for _ in range(2))
    one.execute("begin exclusive")
    say("blocked")
    two.execute("begin exclusive")
run(stuck, shutdown_within={within}, overrun_status=9, report_sink=lambda report: say(report.to_json()))
"""


# The two signals differ, because the kernel coalesces equal ones that are both pending.
@pytest.mark.parametrize(("within", "signals"), [(0.1, [signal.SIGTERM]), (60, [signal.SIGINT, signal.SIGTERM])])
def test_blocked_process_exits_at_the_deadline_or_second_signal(tmp_path, within, signals):
    child = Child(LOCKED_DATABASE.format(path=str(tmp_path / "db"), within=within))
    child.expect("blocked")
    for number in signals:
        time.sleep(0.3)
        child.send(number)
    status, out, err = child.finish()
    assert status == 9
    assert " in stuck" in err
    report = ShutdownReport.from_json(out)
    assert (report.outcome, report.reason, report.is_healthy()) == ("overrun", "signal", False)
    assert report.elapsed >= 1


def test_requested_shutdown_is_enforced_even_if_stderr_is_full():
    child = Child("""
        async def main(context):
            context.runtime.request_shutdown(within=0)
            logging.error("x" * 10**6)
        run(main)
    """)
    try:
        assert child.process.wait(30) == 70
    finally:
        child.finish()


def test_call_that_holds_the_gil_is_ended():
    child = Child("""
        import re
        async def main(context):
            say("blocked")
            re.match("(a+)+b", "a" * 100)
        run(main, shutdown_within=0.1)
    """)
    child.expect("blocked")
    child.send(signal.SIGTERM)
    status, _, err = child.finish()
    assert status in (1, 70)
    assert " in main" in err


def test_open_runtime_with_signals_is_watched():
    child = Child("""
        import signal
        from lifecycle import open_runtime
        async def main():
            async with open_runtime(RuntimeConfig(shutdown_within=0)):
                signal.raise_signal(signal.SIGTERM)
                blocks()
        trio.run(main)
    """)
    assert child.finish()[0] == 70


def test_explicit_wait_disables_the_watchdog():
    child = Child("""
        import signal
        async def main(context):
            signal.raise_signal(signal.SIGTERM)
            time.sleep(1.5)
            await context.stopping.wait()
        run(main, shutdown_within=0, on_overrun="wait")
    """)
    assert child.report().reason == "signal"


def test_signal_to_a_forked_child_does_not_end_the_parent():
    child = Child("""
        import os, signal
        async def main(context):
            if not os.fork():
                signal.raise_signal(signal.SIGTERM)
                signal.raise_signal(signal.SIGTERM)
                os._exit(0)
            await trio.sleep(1.5)
        run(main)
    """)
    assert child.report().reason == "finished"


def test_deadline_counts_from_the_arrival_of_the_signal():
    child = Child("""
        import signal
        async def main(context):
            signal.raise_signal(signal.SIGTERM)
            time.sleep(0.3)
            await context.stopping.wait()
            say(context.deadline.remaining(trio.current_time()) <= 29.7)
        run(main)
    """)
    child.expect("True")
    assert child.report().elapsed >= 0.3


def test_watchdog_ends_with_the_runtime():
    def watchdogs():
        return sum(thread.name == "tenure-shutdown-watchdog" for thread in threading.enumerate())

    async def main(context):
        assert watchdogs() == 1

    before = signal.getsignal(signal.SIGTERM)
    Runtime.plan(RuntimeConfig()).build().run(main)
    assert (watchdogs(), signal.getsignal(signal.SIGTERM), signal.set_wakeup_fd(-1)) == (0, before, -1)
