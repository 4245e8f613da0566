"""Delays across downtime, and completion of the log's blocking calls."""

from collections.abc import Callable
from typing import Any

import pytest
import trio

from actors.testing import PowerCut
from actors.tubes._wal._blocking import run_to_completion
from actors.tubes._wal._open import open_log
from actors.tubes._wal._settings import LogSettings
from lifecycle import LaneClosed, LaneFull, LaneQueueTimedOut, LaneTaskTimedOut

from ._logs import DIRECTORY, LABEL, WALL, playing

SETTINGS = LogSettings("always", 4096)


@pytest.mark.row("tubes:H13")
async def test_delay_elapses_while_the_server_is_down(autojump_clock: trio.abc.Clock) -> None:
    cut = PowerCut()
    async with playing(cut.layer(), SETTINGS) as harness:
        await trio.sleep(100)
        harness.store.advance(100.0)
        await harness.put(b"short", delay=3)
        await harness.put(b"long", delay=60)
    # The next process begins 3.2 seconds later, with a clock of its own.
    log, saved = open_log(cut.layer(), DIRECTORY, LABEL, SETTINGS, now=5000.0, wall=WALL + 103.2)
    assert [(job.body, round(job.due, 3), round(job.created, 3)) for job in saved] == [
        (b"short", 4999.8, 4996.8),
        (b"long", 5056.8, 4996.8),
    ]
    log._close_files()


async def test_blocking_call_completes_despite_lane_errors(autojump_clock: trio.abc.Clock) -> None:
    """A lane timeout does not stop the call, and a full lane is retried."""
    refusals = [LaneFull("storage_io", "work", 1), LaneQueueTimedOut("storage_io", "work", 1.0, False)]

    async def finish(fn: Callable[..., Any]) -> None:
        await trio.sleep(33)
        fn()

    async def impatient(fn: Callable[..., Any], *args: Any) -> Any:
        if refusals:
            raise refusals.pop()
        nursery.start_soon(finish, fn)
        await trio.sleep(30)
        raise LaneTaskTimedOut("storage_io", "work", 30.0, False)

    async with trio.open_nursery() as nursery:
        with trio.move_on_after(5):  # cancellation must not abandon the call
            assert await run_to_completion(impatient, lambda: "result") == "result"
            assert trio.current_time() >= 33
    assert not refusals


async def test_rejected_blocking_call_raises() -> None:
    async def closed(fn: Callable[..., Any], *args: Any) -> Any:
        raise LaneClosed("storage_io", "work", "owner")

    with pytest.raises(LaneClosed):
        await run_to_completion(closed, lambda: None)


async def test_late_failure_of_a_blocking_call_propagates() -> None:
    def fail() -> None:
        raise OSError(5, "broken")

    async def impatient(fn: Callable[..., Any], *args: Any) -> Any:
        fn()
        raise LaneTaskTimedOut("storage_io", "work", 30.0, False)

    with pytest.raises(OSError, match="broken"):
        await run_to_completion(impatient, fail)
