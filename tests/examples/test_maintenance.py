"""`examples.maintenance`: graceful shutdown, missed-tick policies, and the report of a stuck call."""

import re
import signal

import pytest
import trio

from examples.maintenance import PERIOD, plan_compaction, show_schedule
from lifecycle import open_runtime
from tests._subprocess import collect, start
from tests.examples.programs import example

pytestmark = pytest.mark.system

SCHEDULE = re.compile(r"^  (skip|coalesce|catch up) +(\d+) runs, +(\d+) ticks skipped, (\d+) waiting$", re.MULTILINE)


def until_busy(*options: str) -> tuple[int, str, str]:
    """Run the example until all its counters have advanced, then send SIGINT."""
    process = start("-m", "examples.maintenance", *options)
    assert process.stdout is not None
    lines = ""
    for line in process.stdout:
        lines += line
        counts = [int(number) for number in re.findall(r"\d+", line)] if "compactions" in line else [0]
        # The ledger steps as often as requests arrive, so 100 rejections imply more than 100 steps at any speed.
        if len(counts) == 3 and counts[0] >= 6 and counts[1] >= 2 and counts[2] >= 100:
            break
    process.send_signal(signal.SIGINT)
    status, rest, errors = collect(process)
    return status, lines + rest, errors


def test_sigint_shuts_down_cleanly_with_all_writes_durable() -> None:
    status, output, errors = until_busy()
    assert (status, errors) == (0, "")
    assert "shutdown of maintenance: healthy, completed in " in output
    assert "(reason: signal)" in output
    assert "nothing was still running" in output
    assert [name for name, *_ in SCHEDULE.findall(output)] == ["skip", "coalesce", "catch up"]
    ledger = re.search(r"the ledger: (\d+) steps accepted, generation (\d+) durable", output)
    assert ledger is not None
    assert int(ledger[1]) == int(ledger[2]) > 100
    queue = re.search(r"the queue: (\d+) answered, (\d+) rejected, (\d+) control messages", output)
    assert queue is not None
    assert all(int(count) > 1 for count in queue.groups())


async def test_missed_tick_policies_differ_in_skipped_and_pending_runs(autojump_clock) -> None:
    async with open_runtime() as context:
        schedules = plan_compaction(context)
        await trio.sleep(9.5 * PERIOD)  # late in the third run
        output = "\n".join(show_schedule(schedule.snapshot()) for schedule in schedules)
    shown = {name: (int(runs), int(skips), int(waiting)) for name, runs, skips, waiting in SCHEDULE.findall(output)}
    assert shown["skip"][2] == 0
    assert shown["coalesce"][2] == 1
    assert shown["catch up"][2] == 3
    assert shown["skip"][1] > shown["coalesce"][1] > shown["catch up"][1] > 0


def test_report_shows_the_stack_of_a_stuck_call() -> None:
    status, output, errors = until_busy("--stuck")
    assert status == 70
    assert "shutdown of maintenance: NOT HEALTHY, overrun in 3." in errors
    assert "blocking calls that have not returned: 1" in errors
    where = r"read in lane storage_io: timed out still running, [\d.]+ s\n +.*maintenance\.py:\d+ in Disk\.read$"
    assert re.search(where, errors, re.MULTILINE)
    assert "one disk read will hang" in output
    assert (output + errors).count("shutdown of maintenance") == 1


@pytest.mark.parametrize("option", ["--seconds=0.3"])
def test_seconds_option_requests_shutdown(option: str) -> None:
    status, output, errors = example("-m", "examples.maintenance", option)
    assert (status, errors) == (0, "")
    assert "(reason: asked)" in output
