"""On the virtual clock, one seed gives one run, and a failure names the inputs that the seed does not control."""

import gc
import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
import time_machine
import trio
import trio.testing

from actors import Actor, handles
from actors.app import App, current_job
from actors.entities import Entity, MemoryEntityStore, open_entities
from actors.mq import open_channels
from actors.testing import eventually, explore, open_test_system, run_virtual
from tests._scale import scaled
from tests._subprocess import Child, environment

from . import _replayed


@pytest.mark.parametrize("program", _replayed.PROGRAMS)
def test_a_seed_gives_the_same_steps_again(program):
    assert _replayed.trace(program, 3) == _replayed.trace(program, 3)


def test_other_seeds_give_other_jitter():
    times = [_replayed.trace(_replayed.app_channel_and_lock, seed)[-1].split()[0] for seed in (0, 1)]
    assert times[0] != times[1]


@pytest.mark.system
def test_each_seed_gives_the_same_steps_in_another_process_with_another_hash_seed():
    def digests(hash_seed, seeds):
        env = {**environment(), "PYTHONHASHSEED": hash_seed}
        with Child("-m", _replayed.__name__, *map(str, seeds), env=env, fork=False) as child:
            status, output, errors = child.finish(300)
        assert status == 0, errors
        return json.loads(output)

    seeds = range(scaled(3, 20))
    assert digests("1", seeds) == digests("2", reversed(seeds))


def test_a_mock_clock_of_the_caller_is_seeded_too():
    async def main():
        async with open_channels("embedded:") as client, client.producer("events") as producer:
            return producer.member

    assert len({run_virtual(main, clock=trio.testing.MockClock(autojump_threshold=0)) for _ in range(2)}) == 1
    assert len({run_virtual(main, clock=trio.testing.MockClock(rate=1)) for _ in range(2)}) == 2


async def two_producers(system, instance=None):
    async with (
        open_channels("embedded:", system=system, instance=instance) as client,
        client.consumer("events") as consumer,
    ):
        async with client.producer("events") as users, client.producer("events") as orders:
            await users.put("user")
            await orders.put("order")
            seen = [(await consumer.get()).payload for _ in range(2)]
        assert seen == ["user", "order"]


async def two_jobs(system):
    app, total, done = App("s", "embedded:"), [0], []

    @app.job(concurrency=2)
    async def add() -> None:
        before = total[0]
        await trio.lowlevel.checkpoint()
        total[0] = before + 1
        done.append(True)

    async with app.open():
        await add.enqueue()
        for _ in range(6):
            await trio.lowlevel.checkpoint()
        await add.enqueue()
        await eventually(lambda: len(done) == 2)
    assert total == [2]


def test_the_replay_of_a_test_with_a_channel_does_not_name_the_process():
    with pytest.raises(AssertionError) as failure:
        explore(two_producers)
    assert "replay=[('/kv test:1" in failure.value.__notes__[0]


@pytest.mark.parametrize(
    ("test", "seed", "inline", "move"),
    [
        (partial(two_producers, instance="t"), 20, True, ("/kv t/ConsumerActor-1:_read", 2, -1)),
        (two_jobs, 3, False, ("/s jobs/fetcher:_run", 5, -1)),
    ],
)
def test_a_replay_that_release_0_4_0_reported_still_fails(test, seed, inline, move):
    explore(test, seed=seed, inline=inline, replay=[])
    with pytest.raises(AssertionError, match="assert"):
        explore(test, seed=seed, inline=inline, replay=[move])


class Adder(Actor[int]):
    def __init__(self, total):
        self.total = total

    @handles(int)
    async def add(self, amount):
        before = self.total[0]
        await trio.lowlevel.checkpoint()
        self.total[0] = before + amount


async def update_during_the_first_message(system):
    total = [0]
    adder = await system.spawn(Adder, total)
    adder.tell(1)
    for _ in range(4):
        await trio.lowlevel.checkpoint()
    total[0] += 1
    await adder.drain()
    assert total == [2]


def test_a_replay_of_release_0_4_0_that_counts_the_steps_of_a_start_still_fails():
    """Outside `explore`, a new actor reaches its first async handler in fewer steps, and the update is not lost."""
    with pytest.raises(AssertionError, match=r"assert \[1\] == \[2\]"):
        explore(update_during_the_first_message, seed=0, inline=True, patience=1, replay=[])


def test_requests_of_two_runs_with_one_seed_are_not_duplicates_in_a_shared_store():
    store = MemoryEntityStore()

    class Counter(Entity[_replayed.Order, int]):
        @handles(_replayed.Order)
        def order(self, msg):
            self.state += 1
            return self.state

    async def main():
        async with open_test_system() as system, open_entities(system, Counter, store=store) as entities:
            return await entities.ref(Counter, "a").ask(_replayed.Order("tea"))

    assert [run_virtual(main), run_virtual(main)] == [1, 2]


@pytest.mark.parametrize("age", [0, 200])
def test_garbage_is_still_collected_during_a_long_run_and_after_it(monkeypatch, age):
    if age:
        monkeypatch.setattr("actors.testing._scheduler.COLLECT_EVERY", 500)
    collected = []

    class Cycle:
        def __del__(self):
            collected.append(True)

    async def main():
        cycle = Cycle()
        cycle.itself = cycle
        for _ in range(age):
            await trio.lowlevel.checkpoint()
        del cycle
        return await eventually(lambda: collected, within=5)

    assert run_virtual(main) == [True]
    assert gc.isenabled()


def test_a_failure_with_a_cron_schedule_gives_the_date_that_reproduces_it():
    async def main():
        app, ticks = App("shop", "embedded:"), []

        @app.cron("* * * * *")
        async def tick() -> None:
            ticks.append((trio.current_time(), current_job().scheduled_at))

        async with app.open():
            await trio.sleep(61)
        raise ValueError(*ticks[0])

    with pytest.raises(ValueError, match="datetime") as failure:
        run_virtual(main)
    date = re.search(r"time_machine\.travel\('(.*)', tick=False\)", failure.value.__notes__[0])[1]
    with time_machine.travel(date, tick=False), pytest.raises(ValueError, match="datetime") as again:
        run_virtual(main)
    assert again.value.args == (pytest.approx(failure.value.args[0], abs=1e-5), failure.value.args[1])


# -- threads


async def in_trio_thread(work):
    await trio.to_thread.run_sync(work, abandon_on_cancel=True)


async def with_own_limiter(work):
    await trio.to_thread.run_sync(work, abandon_on_cancel=True, limiter=trio.CapacityLimiter(1))


async def in_plain_thread(work):
    (thread := threading.Thread(target=work)).start()
    await eventually(lambda: not thread.is_alive())


async def in_executor(work):
    executor = ThreadPoolExecutor(1)
    future = executor.submit(work)
    executor.shutdown(wait=False)
    await eventually(future.done)


@pytest.mark.parametrize("wait_for", [in_trio_thread, with_own_limiter, in_plain_thread, in_executor])
def test_a_timeout_that_skipped_a_thread_says_so(wait_for):
    release, threads = threading.Event(), set(threading.enumerate())

    async def main():
        await trio.to_thread.run_sync(time.time)  # The next call takes this thread from Trio's cache.
        with trio.fail_after(30):
            await wait_for(release.wait)

    with pytest.raises((trio.TooSlowError, AssertionError)) as failure:
        run_virtual(main, wait_for_blocking_calls=False)
    release.set()
    for thread in set(threading.enumerate()) - threads:
        thread.join(0.02)
    assert "while a thread was working" in failure.value.__notes__[0]
    assert "real_clock=True" in failure.value.__notes__[0]


def test_a_timeout_after_a_thread_has_finished_does_not_blame_it():
    async def main():
        await trio.to_thread.run_sync(time.time)
        with trio.fail_after(30):
            await trio.sleep_forever()

    with pytest.raises(trio.TooSlowError) as failure:
        run_virtual(main)
    assert not hasattr(failure.value, "__notes__")
