"""The shutdown deadline holds while the event loop is blocked."""

import signal
import threading
import time
from textwrap import dedent

import pytest

from lifecycle import Runtime, RuntimeConfig, ShutdownReport
from tests._subprocess import TIMEOUT, collect, start
from tests.lifecycle._program import PROGRAM, final_report

pytestmark = pytest.mark.system

# SQLite's busy wait never returns to the interpreter, so Python signal handlers do not run during it.
LOCKED_DATABASE = """
import sqlite3
async def stuck(context):
    one, two = (sqlite3.connect({path!r}, timeout=3600) for _ in range(2))
    one.execute("begin exclusive")
    two.set_trace_callback(lambda _: say("blocked"))  # called from inside the statement that blocks
    two.execute("begin exclusive")
run(stuck, shutdown_within={within}, report_sink=lambda report: say(report.to_json()))
"""


@pytest.mark.parametrize(("within", "signals"), [(0.1, [signal.SIGTERM]), (3600, [signal.SIGTERM, signal.SIGINT])])
def test_blocked_process_exits_at_the_deadline_or_second_signal(program, tmp_path, within, signals):
    child = program(LOCKED_DATABASE.format(path=str(tmp_path / "db"), within=within))
    child.expect("blocked")
    for number in signals:
        child.signal(number)
        time.sleep(0.5)  # Pending signals are delivered in the order of their numbers.
    status, out, err = child.finish()
    assert status == 70
    assert " in stuck" in err
    report = ShutdownReport.from_json(out)
    assert (report.outcome, report.reason, report.is_healthy()) == ("overrun", "signal", False)
    assert report.elapsed >= 1


def test_requested_shutdown_is_enforced_even_if_stderr_is_full():
    body = dedent("""
        async def main(context):
            context.runtime.request_shutdown(within=0)
            logging.error("x" * 10**6)
        run(main)
    """)
    process = start("-c", PROGRAM + body)
    try:
        assert process.wait(TIMEOUT) == 70
    finally:
        collect(process)


def test_call_that_holds_the_gil_is_ended(program):
    child = program("""
        import re
        async def main(context):
            say("blocked")
            re.match("(a+)+b", "a" * 100)
        run(main, shutdown_within=0.1)
    """)
    child.expect("blocked")
    child.signal(signal.SIGTERM)
    status, _, err = child.finish()
    assert status in (1, 70)
    assert " in main" in err


def test_open_runtime_with_signals_is_watched(program):
    child = program("""
        import signal
        from lifecycle import open_runtime
        async def main():
            async with open_runtime(RuntimeConfig(shutdown_within=0)):
                signal.raise_signal(signal.SIGTERM)
                blocks()
        trio.run(main)
    """)
    assert child.finish()[0] == 70


def test_explicit_wait_disables_the_watchdog(program):
    child = program("""
        import signal
        async def main(context):
            signal.raise_signal(signal.SIGTERM)
            time.sleep(1.5)
            await context.stopping.wait()
        run(main, shutdown_within=0, on_overrun="wait")
    """)
    assert final_report(child).reason == "signal"


def test_signal_to_a_forked_child_does_not_end_the_parent(program):
    child = program("""
        import os, signal, warnings
        warnings.filterwarnings("ignore", "This process .* is multi-threaded")
        async def main(context):
            if not os.fork():
                signal.raise_signal(signal.SIGTERM)
                signal.raise_signal(signal.SIGTERM)
                os._exit(0)
            await trio.sleep(1.5)
        run(main)
    """)
    assert final_report(child).reason == "finished"


def test_deadline_counts_from_the_arrival_of_the_signal(program):
    child = program("""
        import signal
        async def main(context):
            signal.raise_signal(signal.SIGTERM)
            time.sleep(0.3)
            await context.stopping.wait()
            say(context.deadline.remaining(trio.current_time()) <= 29.7)
        run(main)
    """)
    child.expect("True")
    assert final_report(child).elapsed >= 0.3


def test_watchdog_ends_with_the_runtime():
    def watchdogs():
        return sum(thread.name == "tenure-shutdown-watchdog" for thread in threading.enumerate())

    async def main(context):
        assert watchdogs() == 1

    before = signal.getsignal(signal.SIGTERM)
    Runtime.plan(RuntimeConfig()).build().run(main)
    assert (watchdogs(), signal.getsignal(signal.SIGTERM), signal.set_wakeup_fd(-1)) == (0, before, -1)
