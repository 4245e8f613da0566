"""Application code that uses clocks, entropy, threads, files, sockets or processes is simulated, or named."""

import asyncio
import os
import queue
import random
import secrets
import socket
import sqlite3
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext, suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from time import monotonic, sleep, time as imported_time
from zoneinfo import ZoneInfo

import pytest
import trio

from actors import ActorError, aio, open_system
from actors.node import Node, NodeActor, NodeSettings
from actors.testing import SimulationFailed, run_simulation, run_virtual
from lifecycle import (
    FixedRate,
    LocalFiles,
    MetadataTargets,
    MetadataWriter,
    Schedule,
    open_runtime,
    persist,
)

pytestmark = pytest.mark.tenure_simulation(seeds=2)

START = datetime(2030, 1, 1, tzinfo=UTC).timestamp()


def run_host(main, *args, seconds=10, **options):
    async def test(simulation):
        await simulation.start_host("a", main, *args)
        await trio.sleep(seconds)

    return run_simulation(test, **{"seeds": 1, **options})


@pytest.mark.parametrize("read", [time.time, lambda: imported_time(), lambda: datetime.now(UTC).timestamp()])
async def test_the_wall_clock_is_that_of_the_host(simulation, read):
    readings = {}

    async def main(name):
        await trio.sleep(100)
        readings[name] = read() - START

    _, fast = [await simulation.start_host(name, main, name) for name in ("exact", "fast")]
    fast.set_clock_skew(30)
    await trio.sleep(101)
    assert readings == pytest.approx({"exact": 100, "fast": 130}, abs=0.01)


@pytest.mark.parametrize("read", [lambda: monotonic(), lambda: time.perf_counter(), lambda: time.monotonic_ns() / 1e9])
async def test_monotonic_clocks_are_virtual(simulation, read):
    before = read()
    await trio.sleep(100)
    assert read() - before == pytest.approx(100, abs=0.01)


def test_a_simulation_refuses_to_run_without_time_machine(monkeypatch):
    async def test(simulation):
        pytest.fail("datetime.now would read the real clock")

    monkeypatch.setitem(sys.modules, "time_machine", None)
    with pytest.raises(ActorError, match="pip install time-machine"):
        run_simulation(test, seeds=1)


def test_a_mocked_clock_stays_mocked(monkeypatch):
    async def test(simulation):
        monkeypatch.setattr(time, "time", lambda: 7.0)
        assert time.time() == 7

    for _ in range(2):  # The mock is installed during the first call, and before the second.
        run_simulation(test, seeds=1)
    monkeypatch.undo()
    assert abs(time.time() - datetime.now(UTC).timestamp()) < 3600


def test_everything_is_restored():
    def state():
        return time.monotonic, monotonic, time.sleep, os.urandom, threading.Event.wait, trio.lowlevel.open_process

    before, started = state(), time.time()
    run_host(trio.sleep_forever)
    assert state() == before
    assert abs(time.time() - started) < 3600


@pytest.mark.parametrize(
    "draw", [uuid.uuid4, secrets.token_hex, lambda: os.urandom(9), lambda: random.Random().random()]
)
def test_entropy_depends_on_the_seed_host_and_start(draw):
    drawn = []

    async def main():
        drawn.append(draw())

    async def test(simulation):
        await simulation.start_host("a", main)
        await (await simulation.start_host("b", main)).restart()

    run_simulation(test, seeds=2)
    assert len(set(drawn[:6])) == 6
    assert drawn[6:] == drawn[:3]


def spin(seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        pass


@pytest.mark.parametrize(("block", "seconds"), [(lambda seconds: sleep(seconds), 7), (spin, 0.1)])
async def test_blocking_the_loop_stalls_only_that_host(simulation, block, seconds):
    woke = {}

    async def nap(name):
        await trio.sleep(0.01)
        woke[name] = trio.current_time()

    async def blocks():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(nap, "sibling")
            await trio.sleep(0.001)
            block(seconds)
            await nap("blocker")

    await simulation.start_host("a", blocks)
    await simulation.start_host("b", nap, "other host")
    await trio.sleep(10)
    assert woke == pytest.approx({"sibling": seconds, "blocker": seconds + 0.01, "other host": 0.01}, abs=0.007)


async def test_a_host_that_blocks_forever_does_not_hang_the_run(simulation):
    async def main():
        while True:
            sleep(60)  # noqa: ASYNC251

    host = await simulation.start_host("a", main)
    await trio.sleep(10)
    assert host.state == "running"


async def test_a_sleep_in_a_lane_call_delays_only_its_result(simulation):
    async with open_runtime() as context, trio.open_nursery() as nursery:
        nursery.start_soon(context.lanes.storage_io.run, time.sleep, 3)
        await trio.sleep(1)
        assert trio.current_time() == pytest.approx(1, abs=0.01)
    assert trio.current_time() == pytest.approx(3, abs=0.02)


async def test_a_crash_interrupts_a_lane_call_that_waits(simulation):
    steps = []

    def transfer():
        steps.append("debit")
        threading.Event().wait(10)
        steps.append("credit")

    async def main():
        async with open_runtime() as context:
            await context.lanes.storage_io.run(transfer)

    host = await simulation.start_host("a", main)
    await trio.sleep(5)
    host.crash()
    await trio.sleep(10)
    assert steps == ["debit"]


@pytest.mark.parametrize("has_lock", [False, True])
async def test_threads_interleave_at_sleeps(simulation, has_lock):
    balance, lock = [0], threading.Lock() if has_lock else nullcontext()

    def deposit():
        with lock:
            before = balance[0]
            time.sleep(5)
            balance[0] = before + 1

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(trio.to_thread.run_sync, deposit)
    assert balance == [3 if has_lock else 1]
    assert trio.current_time() == pytest.approx(5, abs=0.02)


@pytest.mark.parametrize("abandon", [False, True])
async def test_a_thread_calls_into_trio(simulation, abandon):
    def work():
        trio.from_thread.run(trio.sleep, 3)
        return trio.from_thread.run_sync(trio.current_time), time.time() - START

    assert await trio.to_thread.run_sync(work, abandon_on_cancel=abandon) == pytest.approx((3, 3), abs=0.02)


async def test_a_crash_stops_a_dedicated_thread(simulation):
    ticks = []

    def tick(stop):
        while not stop.wait(1):
            ticks.append(round(time.time() - START))

    async def main():
        async with open_runtime() as context:
            await context.lanes.start_thread(tick, name="ticker").join()

    host = await simulation.start_host("a", main)
    await trio.sleep(3.5)
    host.crash()
    await trio.sleep(5)
    assert ticks == [1, 2, 3]


def test_threads_end_with_the_run():
    ended = []

    def forever():
        try:
            while True:
                time.sleep(1)
        finally:
            ended.append(True)

    run_host(trio.to_thread.run_sync, forever, check_replay=False)
    assert ended == [True]


def test_a_thread_that_blocks_for_real_continues_with_a_warning(monkeypatch):
    async def test(simulation):
        items = queue.Queue()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, items.get)
            await trio.sleep(1)
            items.put(1)

    monkeypatch.setattr("actors.testing._simulation._threads.IDLE_CHECKS", 1)
    with pytest.warns(RuntimeWarning, match="a thread that blocks on a lock, a queue or real I/O"):
        run_simulation(test, seeds=1, check_replay=False)


def join_a_thread(_):
    thread = threading.Thread(target=time.sleep, args=(0.001,))
    thread.start()
    while thread.is_alive():
        time.sleep(0.001)


def use_an_executor(_):
    with ThreadPoolExecutor() as executor:
        executor.submit(int).result()


@pytest.mark.parametrize(
    ("escape", "name"),
    [
        (lambda path: path.write_text("x"), "a real file .*state"),
        (lambda path: Path(__file__).read_text(), "a real file .*test_machine"),
        (lambda path: path.exists(), "a real file .*stat"),
        (lambda path: sqlite3.connect(path).close(), "a real file .*sqlite3"),
        (lambda path: socket.socket().close(), "a real socket"),
        (join_a_thread, "a real thread"),
        (use_an_executor, "a real thread"),
        (lambda path: subprocess.run(["true"], check=True), "a real process"),
        (lambda path: asyncio.run(asyncio.sleep(0.001)), "an asyncio event loop"),
    ],
)
def test_an_escape_works_and_is_named(escape, name, tmp_path):
    finished = []

    async def main():
        with suppress(Exception):
            escape(tmp_path / "state")
            finished.append(True)

    with pytest.warns(RuntimeWarning, match=f"Simulation escape: host 'a' used {name}") as caught:
        run_host(main, check_replay=False)
    assert finished == [True]
    assert [each.filename for each in caught] == [__file__]


def test_trio_file_io_is_named(tmp_path):
    with pytest.warns(RuntimeWarning, match="a real file"):
        run_host(trio.Path(tmp_path / "state").write_text, "x")
    assert (tmp_path / "state").read_text() == "x"


def test_imports_and_the_input_of_the_test_are_not_escapes(tmp_path, monkeypatch):
    (tmp_path / "imported_on_a_host.py").write_text("import uuid\nID = uuid.uuid4()")
    monkeypatch.syspath_prepend(tmp_path)

    async def main():
        import imported_on_a_host  # noqa: F401

        assert ZoneInfo.no_cache("Asia/Tokyo")
        await trio.sleep(uuid.uuid4().int % 1000 / 1000)

    async def test(simulation):
        assert Path(__file__).read_text()  # noqa: ASYNC240
        await simulation.start_host("a", main)
        await trio.sleep(2)

    try:
        assert run_simulation(test, seeds=1)
    finally:
        del sys.modules["imported_on_a_host"]


@pytest.mark.parametrize(
    ("use", "name"),
    [(lambda: aio.call_asyncio(asyncio.sleep(0)), "asyncio"), (partial(trio.run_process, ["true"]), "a subprocess")],
)
def test_a_refusal_fails_the_run_even_if_it_is_caught(use, name):
    async def main():
        with suppress(Exception):
            await use()

    with pytest.raises(SimulationFailed, match=f"Host 'a' used {name}"):
        run_host(main)


def test_shared_objects_follow_the_host(tmp_path):
    path, made_outside, made_on_a_host, admin = tmp_path / "state", LocalFiles(), [], aio.AdminApp()

    async def main(name):
        made_on_a_host.append(LocalFiles())
        persist(made_outside, Path("/data/state"), name.encode())
        with closing(made_on_a_host[0].open(Path("/data/state"))) as file:
            assert file.read(9, 0) == name.encode()
        with suppress(Exception):
            persist(made_outside, path, b"simulated")
        async with open_system() as system:
            await admin.start(system)
            await system.wait_stopped()

    async def test(simulation):
        east, _ = [await simulation.start_host(name, main, name) for name in ("east", "west")]
        await trio.sleep(1)
        await east.restart()
        await trio.sleep(1)

    run_simulation(test, seeds=2)
    assert not path.exists()


TICKS = []


async def tick():
    TICKS.append(round(trio.current_time()))


SCHEDULE = Schedule("tick", tick, FixedRate(10, initial_delay=10))
TARGETS = MetadataTargets()
WRITER = MetadataWriter("writer", TARGETS)
NODE = Node(NodeSettings("node", listen=["tcp://0.0.0.0:7000"], token=b"x" * 16, insecure=True))


async def test_each_process_has_its_own_module_level_schedule(simulation):
    TICKS.clear()
    east, _ = [await simulation.start_host(name, SCHEDULE.run) for name in ("east", "west")]
    await trio.sleep(15)
    await east.restart()
    await trio.sleep(12)
    assert TICKS == [10, 10, 20, 25]
    assert SCHEDULE.state == "running"


def test_a_schedule_runs_again_in_another_trio_run():
    async def main():
        with trio.move_on_after(15):
            await SCHEDULE.run()

    TICKS.clear()
    for _ in range(2):
        run_virtual(main)
    assert TICKS == [10, 10]


async def test_module_level_components_start_again_after_a_crash(simulation):
    loaded, path = [], Path("/data/count")

    async def main():
        async with open_system() as system, trio.open_nursery() as nursery:
            await system.spawn(NodeActor, NODE)
            nursery.start_soon(WRITER.run)
            loaded.append(getattr(await WRITER.load("count", path), "data", None))
            await WRITER.submit_next("count", path, b"1").durable()
            assert TARGETS.confirmed("count") == len(loaded)

    host = await simulation.start_host("a", main)
    await trio.sleep(1)
    await host.restart()
    await trio.sleep(1)
    assert loaded == [None, b"1"]


@pytest.mark.parametrize("crashes", [False, True])
def test_a_run_ends_while_a_threads_call_into_trio_has_a_shielded_cleanup(crashes):
    unwound = []

    async def call():
        try:
            await trio.sleep_forever()
        finally:
            with trio.CancelScope(shield=True):
                await trio.sleep(0.5)
            unwound.append(True)

    async def scenario(simulation):
        host = await simulation.start_host("a", trio.to_thread.run_sync, trio.from_thread.run, call)
        await trio.sleep(1)
        if crashes:
            host.crash()

    run_simulation(scenario, seeds=[0], check_replay=False)
    assert unwound
