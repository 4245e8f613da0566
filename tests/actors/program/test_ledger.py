"""Whatever a program has accepted is done, or its sender got an error, or the loss was logged.

To see the program of a failed seed, print `random_program(seed)`.
"""

import logging
import re
import signal
from collections import Counter

import pytest
import trio

from actors import open_system
from actors.testing import run_virtual
from tests._scale import scaled
from tests.actors._systems import Crash

from ._ledger import Ledger, random_program
from ._programs import interrupt, status_of

pytestmark = pytest.mark.actor_system(unread_failures=Crash)

MESSAGES = ("tell", "send", "publish", "self")


def check_log(ledger, caplog):
    assert set(Counter(ledger.done).values()) <= {1}, "an item ran twice"
    assert not [number for number, (_, how) in ledger.lost.items() if how in ("ask", "impatient", "stream")]
    lines = [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]
    for number, (name, how) in ledger.lost.items():
        words = "crashed" if number in ledger.crashed else "lost|dropped|unprocessed"
        is_logged = any(f"/{name}" in line and re.search(words, line) for line in lines)
        assert is_logged, f"item {number} ({how}) vanished in silence: {lines}"
    if not (ledger.lost or ledger.excused or ledger.failed):
        assert lines == []


def run_on_the_virtual_clock(seed):
    ledger = Ledger(random_program(seed), tick=0.1)

    async def main():
        async with open_system() as system:

            async def request_shutdown():
                system.service.runtime.request_shutdown("sigterm")
                await system.stopping.wait()

            async def look_at_the_start_of_the_shutdown():
                await system.stopping.wait()
                ledger.letters_before_shutdown = system.dead_letters.count

            trio.lowlevel.spawn_system_task(look_at_the_start_of_the_shutdown)
            await ledger.run(system, request_shutdown)
        return system

    return ledger, run_virtual(main, seed=seed)


@pytest.mark.parametrize("first", range(0, scaled(100, 2000), 100))
def test_no_work_vanishes_on_the_virtual_clock(first, caplog):
    for seed in range(first, first + 100):
        caplog.clear()
        ledger, system = run_on_the_virtual_clock(seed)
        try:
            check_log(ledger, caplog)
            letters = system.dead_letters.recent[ledger.letters_before_shutdown :]
            report = system.report.render()
            assert all(letter.recipient in report for letter in letters), report
        except AssertionError as error:
            error.add_note(f"seed {seed}: {ledger.program}")
            raise


@pytest.mark.parametrize("seed", range(scaled(6, 150)))
def test_no_work_vanishes_at_a_real_signal_or_the_end_of_a_batch(seed, caplog):
    ledger = Ledger(random_program(seed), tick=0.002)
    is_service = ledger.program.end == "signal"

    async def main(system):
        await ledger.run(system, lambda: interrupt(system, signal.SIGTERM))

    status = status_of(main, service=is_service)
    check_log(ledger, caplog)
    if not is_service and any(how in MESSAGES for _, how in ledger.lost.values()):
        assert status != 0
    if not (ledger.lost or ledger.excused or ledger.failed):
        assert status == 0
