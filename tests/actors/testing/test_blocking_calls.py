"""Which blocking calls take no virtual time, and which cannot stop the clock."""

import asyncio
import threading
import time
from contextlib import asynccontextmanager

import pytest
import trio

from actors import Actor, Call, method
from actors.aio import call_asyncio
from actors.app import App
from actors.metadata_io import open_state_file
from actors.node import in_process
from actors.testing import (
    Deadlocked,
    eventually,
    explore,
    explored,
    open_probe,
    open_test_system,
    run_virtual,
    simulated,
)
from leases import open_leases
from lifecycle import LanePolicy
from tests._scale import scaled

PAUSE = 0.005
"""The real seconds of a short call. Without the wait, the clock jumps long before they are over."""


class Ticker(Actor[Call["Ticker"]]):
    async def started(self) -> None:
        self.context.send_every(600, Ticker.tick())

    @method
    def tick(self) -> None:
        pass


class Sleeper(Actor[Call["Sleeper"]]):
    @method
    async def in_thread(self) -> None:
        await trio.to_thread.run_sync(time.sleep, PAUSE)

    @method
    async def in_lane(self) -> None:
        await self.context.service.lanes.storage_io.run(time.sleep, PAUSE)

    @method
    def in_place(self) -> None:
        time.sleep(PAUSE)


@asynccontextmanager
async def thread(system, folder):
    sleeper = await system.spawn(Sleeper)
    yield lambda: sleeper.ask(Sleeper.in_thread())


@asynccontextmanager
async def lane(system, folder):
    sleeper = await system.spawn(Sleeper)
    yield lambda: sleeper.ask(Sleeper.in_lane())


@asynccontextmanager
async def asyncio_loop(system, folder):
    yield lambda: call_asyncio(asyncio.sleep(PAUSE))


@asynccontextmanager
async def sqlite(system, folder):
    async with open_leases(f"sqlite:{folder}/leases.db") as leases:

        async def claim():
            async with leases.claim("import", ttl=3000):
                pass

        yield claim


@asynccontextmanager
async def state_file(system, folder):
    state = await system.enter(open_state_file(folder / "state", list[int]))

    async def save():
        state.value.append(1)
        await state.save()

    yield save


@asynccontextmanager
async def child_process(system, folder):
    sleeper = await system.spawn(in_process(Sleeper))
    yield lambda: sleeper.ask(Sleeper.in_place())


@asynccontextmanager
async def process_pool(system, folder):
    pool = system.service.lanes.processes("sleep", LanePolicy(max_concurrency=1))
    yield lambda: pool.run(time.sleep, PAUSE)


SLOW = [pytest.param(each, marks=[pytest.mark.system, pytest.mark.smoke]) for each in (child_process, process_pool)]


@pytest.mark.parametrize("open_callee", [thread, lane, asyncio_loop, sqlite, state_file, *SLOW])
def test_a_short_call_takes_no_virtual_time(open_callee, tmp_path):
    async def main():
        times = []
        async with open_test_system() as system, open_callee(system, tmp_path) as call:
            await system.spawn(Ticker)
            for _ in range(3):
                with trio.fail_after(30):
                    await call()
                times.append(trio.current_time())
                await trio.sleep(1000)
        return [*times, trio.current_time()]

    assert run_virtual(main) == [0, 1000, 2000, 3000]


def test_a_def_job_takes_no_virtual_time():
    app, times = App("sleeper"), []

    @app.job
    def pause() -> None:
        time.sleep(PAUSE)
        times.append(trio.from_thread.run_sync(trio.current_time))

    async def main():
        async with app.open(store="embedded:"):
            await pause.enqueue()
            await eventually(lambda: times)

    run_virtual(main)
    assert times == [0]


async def calls_a_thread(system):
    with trio.fail_after(30):
        await trio.to_thread.run_sync(time.sleep, PAUSE)
    assert trio.current_time() == 0


async def test_the_fixture_waits(actor_system):
    await calls_a_thread(actor_system)


test_simulated_waits = simulated()(calls_a_thread)
test_explored_waits = explored(schedules=2)(calls_a_thread)


async def provokes_a_timeout(system):
    with pytest.raises(trio.TooSlowError), trio.fail_after(30):
        await trio.to_thread.run_sync(time.sleep, 0.2, abandon_on_cancel=True)


@pytest.mark.actor_system(wait_for_blocking_calls=False)
async def test_the_marker_turns_the_wait_off(actor_system):
    await provokes_a_timeout(actor_system)


test_simulated_turns_the_wait_off = simulated(wait_for_blocking_calls=False)(provokes_a_timeout)
test_explored_turns_the_wait_off = explored(schedules=2, wait_for_blocking_calls=False)(provokes_a_timeout)


async def test_the_clock_waits_for_the_write_of_a_cancelled_save(actor_system, tmp_path, monkeypatch):
    def slow_sync(descriptor):
        is_writing.set()
        is_cancelled.wait()  # A save that finishes first is confirmed, and the block does not repeat it.
        time.sleep(PAUSE)

    is_writing, is_cancelled = threading.Event(), threading.Event()
    async with open_state_file(tmp_path / "hits", int) as file:
        monkeypatch.setattr("os.fsync", slow_sync)
        file.value = 1
        async with trio.open_nursery() as nursery:
            nursery.start_soon(file.save)
            await trio.to_thread.run_sync(is_writing.wait)
            nursery.cancel_scope.cancel()
        is_cancelled.set()
        file.value = 2
    assert trio.current_time() == 0
    async with open_state_file(tmp_path / "hits", int) as file:
        assert file.value == 2


def test_explore_does_not_take_a_call_without_a_timeout_for_a_deadlock():
    async def test(system):
        await trio.to_thread.run_sync(time.sleep, 0.05, limiter=trio.CapacityLimiter(1))

    assert explore(test, schedules=1, inline=True) == 1


# -- calls that lose


@pytest.fixture
def release():
    event = threading.Event()
    yield event
    event.set()


def spin_until(event):
    while not event.is_set():
        time.sleep(0.001)


async def times_out(seconds, function, *args):
    with trio.move_on_after(seconds) as scope:
        await trio.to_thread.run_sync(function, *args, abandon_on_cancel=True)
    return scope.cancelled_caught, trio.current_time()


@pytest.mark.parametrize("seconds", [0.01, pytest.param(3600, marks=pytest.mark.system)])
def test_a_slow_call_loses_to_a_deadline(seconds, release):
    assert run_virtual(lambda: times_out(seconds, spin_until, release)) == (True, seconds)


def test_a_thread_that_waits_for_an_event_is_awaited_only_once_it_is_set(release):
    times = []

    def work():
        release.wait()
        time.sleep(PAUSE)

    async def call():
        await trio.to_thread.run_sync(work)
        times.append(trio.current_time())

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(call)
            await trio.sleep(100)
            release.set()
            await trio.sleep(100)

    run_virtual(main)
    assert times == [100]


def test_a_thread_can_sleep_on_the_virtual_clock():
    async def main():
        await trio.to_thread.run_sync(trio.from_thread.run, trio.sleep, 100)
        return trio.current_time()

    assert run_virtual(main) == 100


@pytest.mark.system
def test_a_loop_of_blocking_polls_does_not_stop_the_clock_forever():
    async def poll():
        while True:
            await trio.to_thread.run_sync(time.sleep, 0.05)

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poll)
            await trio.sleep(3600)
            nursery.cancel_scope.cancel()
        return trio.current_time()

    assert run_virtual(main) == 3600


@pytest.mark.parametrize("wait", ["ask", "wait_idle"])
def test_a_batch_that_the_test_waits_for_takes_no_virtual_time(wait, monkeypatch):
    monkeypatch.setattr("actors.testing._blocking_calls.MAX_SERIES", PAUSE)

    async def main():
        async with open_test_system() as system:
            await system.spawn(Ticker)
            sleeper = await system.spawn(Sleeper)
            for _ in range(10):
                sleeper.tell(Sleeper.in_thread())
            await (sleeper.ask(Sleeper.in_thread()) if wait == "ask" else system.wait_idle())
            return trio.current_time()

    assert run_virtual(main) == 0


def test_a_probe_and_eventually_wait_for_a_dedicated_thread():
    seen = []

    class Feed(Actor):
        def __init__(self, target):
            self.target = target

        async def started(self):
            self.context.start_thread(self.read)

        def read(self, stop):
            time.sleep(PAUSE)
            trio.from_thread.run_sync(self.target.tell, "first")
            time.sleep(PAUSE)
            seen.append("second")
            stop.wait()

    async def main():
        async with open_test_system() as system:
            probe = await open_probe(system, str)
            await system.spawn(Feed, probe.ref)
            await probe.expect("first")
            assert trio.current_time() == 0
            await eventually(lambda: seen)

    for _ in range(scaled(2, 10)):
        seen.clear()
        run_virtual(main)


# -- the notes on a failure


def test_a_timeout_without_the_wait_names_it(release):
    async def main():
        with trio.fail_after(30):
            await trio.to_thread.run_sync(release.wait, abandon_on_cancel=True)

    with pytest.raises(trio.TooSlowError) as failure:
        run_virtual(main, wait_for_blocking_calls=False)
    assert "remove wait_for_blocking_calls=False" in failure.value.__notes__[0]


def test_a_deadlock_without_the_wait_names_it(release, monkeypatch):
    monkeypatch.setattr("actors.testing._watchdog.GRACE", 0.01)

    async def main():
        await trio.to_thread.run_sync(release.wait, abandon_on_cancel=True, limiter=trio.CapacityLimiter(1))

    with pytest.raises(Deadlocked) as failure:
        run_virtual(main, wait_for_blocking_calls=False)
    assert "remove wait_for_blocking_calls=False" in failure.value.__notes__[0]


def test_a_timeout_despite_the_wait_names_the_real_clock(release):
    async def main():
        with trio.fail_after(0.01):
            await trio.to_thread.run_sync(spin_until, release, abandon_on_cancel=True)

    with pytest.raises(trio.TooSlowError) as failure:
        run_virtual(main)
    assert "The clock waits for short calls, but not" in failure.value.__notes__[0]
    assert "real_clock=True" in failure.value.__notes__[0]


def test_a_skipped_thread_is_noticed_although_an_older_one_ends(release):
    older_may_end = threading.Event()
    (older := threading.Thread(target=older_may_end.wait)).start()

    async def main():
        older_may_end.set()
        older.join()
        with trio.fail_after(30):
            await trio.to_thread.run_sync(release.wait, abandon_on_cancel=True)

    with pytest.raises(trio.TooSlowError) as failure:
        run_virtual(main, wait_for_blocking_calls=False)
    assert "while a thread was working" in failure.value.__notes__[0]
