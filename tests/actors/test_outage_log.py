"""An outage prints each traceback once in ten minutes, however many actors or schedules it fails."""

from functools import partial

import pytest
import trio

from actors import Actor
from actors.scheduled import ScheduledTask
from lifecycle import FixedRate, Schedule
from lifecycle._util import _repeated_tracebacks
from lifecycle._util._rate_limited_log import RateLimitedLog

pytestmark = pytest.mark.actor_system(unread_failures=ConnectionError)


async def poll(problem):
    raise ConnectionError(problem)


class Device(Actor):
    def __init__(self, key, describe):
        self.problem = describe(key)

    async def started(self):
        await poll(self.problem)


class Sensor(Device):
    pass


def scheduled(key, describe):
    return ScheduledTask(Schedule(f"device {key}", partial(poll, describe(key)), FixedRate(0.1)))


async def outage(system, body, keys, describe):
    """Let each key fail twice."""
    devices = await system.per_key(body, describe)
    for key in range(keys):
        devices.start_soon(key)
    await trio.sleep(0.15)
    for key in range(keys):
        await devices.stop(key)


def tracebacks(caplog):
    return caplog.text.count("Traceback (most recent call last)")


@pytest.mark.parametrize("body", [Device, scheduled])
async def test_keys_that_fail_alike_print_one_traceback_in_ten_minutes(autojump_clock, actor_system, caplog, body):
    for pause, expected in (0, 1), (500, 1), (100, 2):
        await trio.sleep(pause)
        await outage(actor_system, body, 5, lambda _: "the gateway is down")
        assert tracebacks(caplog) == expected
    assert caplog.text.count("the gateway is down')") == 30


async def test_each_class_prints_its_traceback(autojump_clock, actor_system, caplog):
    for body in Device, Sensor:
        await outage(actor_system, body, 2, lambda _: "the gateway is down")
    assert tracebacks(caplog) == 2


async def test_hundreds_of_different_errors_are_each_printed_once(autojump_clock, actor_system, caplog):
    await outage(actor_system, Device, 300, str)
    assert (tracebacks(caplog), caplog.text.count("same traceback")) == (300, 300)


async def test_a_full_table_forgets_only_its_oldest_traceback(autojump_clock, actor_system, caplog, monkeypatch):
    monkeypatch.setattr(_repeated_tracebacks, "MAX_TRACEBACKS", 3)
    for problem, expected in zip("abcdbcda", (1, 2, 3, 4, 4, 4, 4, 5), strict=True):
        await outage(actor_system, Device, 1, lambda _, problem=problem: problem)
        assert tracebacks(caplog) == expected


async def test_hundreds_of_causes_are_each_warned_about_once_in_an_interval(autojump_clock, caplog):
    log = RateLimitedLog("tenure.mq")
    for pause, expected in (0, 300), (29, 300), (1, 600):
        await trio.sleep(pause)
        for channel in range(300):
            log.warning(str(channel), "full")
        assert len(caplog.records) == expected
