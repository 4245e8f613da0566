"""The one clock of `App.testing`: `during=`, `advance=`, freezegun and time-machine."""

import asyncio
import sys
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from unittest import mock

import pytest
import time_machine
import trio
from fastapi import FastAPI
from fastapi.testclient import TestClient
from freezegun import freeze_time

from actors import ActorError, Backoff, InvalidSetting, Request, handles
from actors.app import App, _tester, current_job
from actors.entities import Entity

START = datetime(2024, 1, 1, 0, 0, 0, 123457, tzinfo=UTC)


@dataclass
class Set(Request[None]):
    """Set a reminder with `after=`, `at=` or `every=`. The first two set it again, `times` in all."""

    how: str
    seconds: float
    times: int = 1


@dataclass
class Ring:
    set: Set
    deadline: float


class Shop:
    """`events` has a label and the time that the job or handler has read."""

    def __init__(self):
        self.app = app = App("shop", "embedded:")
        self.api = FastAPI(lifespan=app.lifespan)
        self.events = events = []

        @app.job
        def note(label: str) -> None:
            events.append((label, time.time()))

        @app.job(retries=3, backoff=Backoff(10, max=100, jitter=0))
        def fail() -> None:
            events.append((f"attempt {current_job().attempt}", time.time()))
            raise ConnectionError

        @app.entity
        class Alarm(Entity[Set | Ring, int]):
            @handles(Set)
            async def set(self, msg):
                await trio.sleep(0.001)
                at = datetime.now(UTC) + timedelta(seconds=msg.seconds)
                self.remind("ring", Ring(msg, at.timestamp()), **{msg.how: at if msg.how == "at" else msg.seconds})

            @handles(Ring)
            async def ring(self, msg):
                events.append(("ring" if time.time() >= msg.deadline - 1e-5 else "early", time.time()))
                if msg.set.times > 1:
                    await self.set(Set(msg.set.how, msg.set.seconds, msg.set.times - 1))

        self.note, self.fail, self.alarm = note, fail, app.ref(Alarm, "a")

    @property
    def labels(self):
        return [label for label, _ in self.events]


@pytest.fixture
def shop():
    return Shop()


@contextmanager
def freezer(name):
    """Yield a function that moves the test's clock by some seconds."""
    library, _, mode = name.partition(" ")
    if library == "freezegun":
        with freeze_time(START, tick=mode == "ticking") as clock:
            yield lambda seconds: clock.move_to(clock() + timedelta(seconds=seconds))
    elif library == "time-machine":
        with time_machine.travel(START, tick=mode == "ticking") as clock:
            yield clock.shift
    else:
        yield None


FREEZERS = ["freezegun frozen", "freezegun ticking", "time-machine frozen", "time-machine ticking"]


@contextmanager
def block(shop, clock, where="outside"):
    """Yield the tester and what `freezer` yields."""
    with ExitStack() as stack:
        shift = stack.enter_context(freezer(clock)) if where == "outside" else None
        jobs = stack.enter_context(shop.app.testing())
        if where == "lifespan":
            stack.enter_context(TestClient(shop.api))
        if where != "outside":
            assert shop.app.system
            jobs.run(advance=5, during=5)
            shift = stack.enter_context(freezer(clock))
        yield jobs, shift


@pytest.mark.parametrize("clock", ["real", *FREEZERS])
def test_during_runs_retries_delays_and_reminders_in_order_at_their_times(shop, clock):
    with block(shop, clock) as (jobs, _):
        assert shop.app.system
        start = time.time()
        shop.alarm.ask_sync(Set("every", 25))
        shop.fail.enqueue_sync()
        shop.note.options(delay=40).enqueue_sync("delayed")
        shop.note.options(delay=90).enqueue_sync("too late")
        assert jobs.run(during=timedelta(seconds=80), raises=False) == 5
        passed = time.time() - start
    assert shop.labels == ["attempt 1", "attempt 2", "ring", "attempt 3", "delayed", "ring", "attempt 4", "ring"]
    expected = pytest.approx([0, 10, 25, 30, 40, 50, 70, 75, 80], abs=1e-4 if "frozen" in clock else 4)
    assert [*(at - start for _, at in shop.events), passed] == expected


@pytest.mark.parametrize("clock", ["real", "freezegun frozen", "time-machine ticking"])
@pytest.mark.parametrize("how", ["after", "at", "every"])
def test_the_last_reminder_of_a_series_hits_the_end_of_during(shop, clock, how):
    with block(shop, clock) as (jobs, _):
        shop.alarm.ask_sync(Set(how, 60.1, 1 if how == "every" else 100))
        jobs.run(during=60.1 * 30)
    assert shop.labels == ["ring"] * 30


@pytest.mark.parametrize("where", ["outside", "inside", "lifespan"])
@pytest.mark.parametrize("clock", FREEZERS)
def test_a_reminder_is_neither_early_nor_missed_under_a_freezer(shop, clock, where, caplog):
    with block(shop, clock, where) as (jobs, shift):
        ways = [lambda s: (shift(s), jobs.run()), jobs.run, lambda s: jobs.run(during=s)]
        for how in "after", "at":
            for let_pass in ways * 2:
                shop.alarm.ask_sync(Set(how, 3600.3))
                shop.note.options(delay=3600.3).enqueue_sync("job")
                let_pass(3500.2)
                assert shop.events == []
                let_pass(100.1)
                assert sorted(shop.labels) == ["job", "ring"]
                shop.events.clear()
    assert [each.message for each in caplog.records if "blocked for" in each.message and each.args[0] > 60] == []


@pytest.mark.parametrize("library", [freeze_time, time_machine.travel])
def test_the_clock_follows_move_to_in_both_directions(shop, library):
    with library(START) as clock, shop.app.testing() as jobs:
        jobs.run(during=86_400)
        clock.move_to(START - timedelta(days=1))
        shop.alarm.ask_sync(Set("after", 60))
        assert (jobs.run(), shop.labels) == (0, [])
        clock.move_to(START)
        jobs.run()
    assert shop.labels == ["ring"]


@pytest.mark.parametrize("clock", ["real", *FREEZERS])
def test_advance_jumps_once_and_only_jobs_and_handlers_see_it(shop, clock):
    with block(shop, clock) as (jobs, _):
        start = time.time()
        shop.alarm.ask_sync(Set("every", 600))
        shop.note.enqueue_sync("job")
        jobs.run(advance=3600)
        assert time.time() - start < 60
        shop.alarm.ask_sync(Set("at", 600))
        jobs.run(advance=500)
    assert [(label, round(at - start, -2)) for label, at in shop.events] == [("job", 3600), ("ring", 3600)]


def test_advance_precedes_during(shop):
    with shop.app.testing() as jobs:
        shop.alarm.ask_sync(Set("every", 100))
        jobs.run(advance=1050, during=200)
    assert shop.labels == ["ring"] * 3


@pytest.mark.parametrize("clock", ["real", *FREEZERS])
def test_the_test_and_its_endpoints_see_during_until_the_block_ends(shop, clock):
    @shop.api.post("/")
    async def post() -> None:
        await shop.note.options(at=datetime.now(UTC) + timedelta(minutes=10)).enqueue("later")

    with freezer(clock):
        start = time.time()
        with shop.app.testing() as jobs, TestClient(shop.api) as client:
            jobs.run(during=timedelta(days=30))
            client.post("/").raise_for_status()
            assert [jobs.run(during=500), jobs.run(during=100)] == [0, 1]
        assert time.time() == pytest.approx(start, abs=60)


def test_a_failure_stops_the_clock_at_its_time(shop):
    with freeze_time(START), shop.app.testing() as jobs:
        shop.fail.options(delay=5).enqueue_sync()
        for seconds in 5, 15:
            with pytest.raises(ConnectionError):
                jobs.run(during=3600)
            assert (datetime.now(UTC) - START).total_seconds() == pytest.approx(seconds)


def test_jobs_with_the_same_time_run_by_priority(shop):
    with freeze_time(START), shop.app.testing() as jobs:
        for priority in range(3):
            shop.note.options(delay=60, priority=priority).enqueue_sync(str(priority))
        jobs.run(during=60)
    assert shop.events == [(label, START.timestamp() + 60) for label in "210"]


def test_a_request_id_expires_on_the_same_clock(shop):
    with shop.app.testing() as jobs:
        for _ in range(4):
            shop.alarm.ask_sync(Set("after", 1), request_id="once a day")
            jobs.run(during=timedelta(hours=13))
    assert shop.labels == ["ring"] * 2


@pytest.mark.parametrize("option", ["advance", "during"])
def test_only_moving_the_clock_needs_time_machine(shop, option, monkeypatch):
    monkeypatch.setitem(sys.modules, "time_machine", None)
    with shop.app.testing() as jobs:
        shop.fail.enqueue_sync()
        assert jobs.run(raises=False) == 1
        with pytest.raises(ActorError, match="pip install time-machine"):
            jobs.run(**{option: 3600})


def test_time_passes_in_the_store_if_the_clock_of_the_process_is_mocked(shop):
    with mock.patch("time.time", return_value=START.timestamp()), shop.app.testing() as jobs:
        start = time.time()
        shop.fail.enqueue_sync()
        assert jobs.run(during=3600, raises=False) == 4
        assert time.time() - start < 60


@pytest.mark.parametrize("library", [trio, asyncio])
def test_sleeps_and_timeouts_take_real_time_under_freezegun(shop, library):
    @shop.app.job(loop=library.__name__, timeout=0.05)
    async def hang() -> None:
        await library.sleep(0.001)
        shop.events.append(("slept", 0))
        await library.sleep(100)

    with freeze_time(START), shop.app.testing() as jobs:
        id = hang.enqueue_sync()
        with pytest.raises(trio.TooSlowError):
            hang.result_sync(id, timeout=0.01)
        with pytest.raises(trio.TooSlowError):
            asyncio.run(hang.result(id, timeout=0.01))
        with pytest.raises(TimeoutError, match="hang did not finish"):
            jobs.run()
    assert shop.labels == ["slept"]


@pytest.mark.parametrize("value", [-1, float("inf"), float("nan"), "1", None, True, timedelta(days=40_000)])
def test_during_is_checked_before_anything_runs(shop, value):
    with shop.app.testing() as jobs:
        shop.note.enqueue_sync("job")
        with pytest.raises(InvalidSetting, match="during must be"):
            jobs.run(during=value)
    assert shop.events == []


def test_an_endless_reminder_does_not_hang_a_test(shop, monkeypatch):
    monkeypatch.setattr(_tester, "MAX_ATTEMPTS", 20)
    with shop.app.testing() as jobs:
        shop.alarm.ask_sync(Set("every", 1))
        with pytest.raises(RuntimeError, match="due at over 20 times"):
            jobs.run(during=timedelta(days=365))
