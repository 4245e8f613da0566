"""Seeded scheduling and the virtual clock."""

import linecache
import random
import re
from typing import Any

import attrs
import pytest
import trio
import trio._core._run as trio_run
import trio.testing

from actors import Actor, Child, Ref, Request, System, handles, one_for_one
from actors.testing import Deadlocked, open_test_system, run_virtual
from actors.testing._scheduler import seeded_scheduler

SEEDS = range(12)


async def shuffled() -> tuple[int, ...]:
    """The order in which tasks that are ready together run."""
    order: list[int] = []

    async def note(number: int) -> None:
        for _ in range(3):
            await trio.lowlevel.checkpoint()
            order.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(8):
            nursery.start_soon(note, number)
    return tuple(order)


@attrs.frozen
class Pass(Request[int]):
    hops: int


class Player(Actor[Pass]):
    """An actor that forwards a ball to a random peer with sleeps and asks."""

    def __init__(self, log: list[tuple[float, str, int]]) -> None:
        self.log = log

    @handles(Pass)
    async def take(self, msg: Pass) -> int:
        system = self.context.system
        self.log.append((trio.current_time(), self.context.name, msg.hops))
        await trio.sleep(system.random.random())
        others = [name for name in "abcde" if name != self.context.name]
        if msg.hops > 0:
            system.find(f"/{system.random.choice(others)}", Player).tell(Pass(msg.hops - 1))
        return msg.hops


def play(seed: int, inline: bool = True) -> tuple[tuple[float, str, int], ...]:
    log: list[tuple[float, str, int]] = []

    async def main() -> None:
        async with open_test_system(seed=seed, inline=inline) as system:
            children = [Child(Player, log, name=name) for name in "abcde"]
            supervision = await system.supervise(one_for_one(), *children)
            refs: list[Ref[Any]] = list(supervision.children())
            for ref in refs:
                ref.tell(Pass(5))
            await trio.sleep(30)

    run_virtual(main, seed=seed)
    return tuple(log)


def test_the_same_seed_gives_the_same_order() -> None:
    for seed in SEEDS:
        assert run_virtual(shuffled, seed=seed) == run_virtual(shuffled, seed=seed)


def test_different_seeds_give_different_orders() -> None:
    assert len({run_virtual(shuffled, seed=seed) for seed in SEEDS}) == len(SEEDS)


@pytest.mark.parametrize("inline", [True, False])
def test_a_topology_repeats_with_its_seed_down_to_the_times(inline: bool) -> None:
    logs = [play(seed, inline) for seed in SEEDS]
    assert logs == [play(seed, inline) for seed in SEEDS]
    assert len(set(logs)) == len(SEEDS)
    assert all(len(log) == 30 for log in logs)


def test_scheduler_is_restored() -> None:
    generator: random.Random = trio_run._r
    flag = trio_run._ALLOW_DETERMINISTIC_SCHEDULING
    state = generator.getstate()
    with seeded_scheduler(5):
        trio.run(shuffled)
        assert generator.getstate() != state
    assert generator.getstate() == state
    assert trio_run._ALLOW_DETERMINISTIC_SCHEDULING is flag


def test_scheduler_is_restored_after_a_failure() -> None:
    state = trio_run._r.getstate()

    async def fail() -> None:
        await trio.lowlevel.checkpoint()
        raise KeyError

    with pytest.raises(KeyError):
        run_virtual(fail)
    assert trio_run._r.getstate() == state


def test_unsupported_trio_version_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(trio_run, "_r")
    with pytest.raises(RuntimeError, match="does not support Trio"), seeded_scheduler(1):
        pass


def test_the_virtual_clock_starts_at_0_and_takes_no_time() -> None:
    async def main() -> tuple[float, float]:
        start = trio.current_time()
        await trio.sleep(86_400)
        return start, trio.current_time()

    assert run_virtual(main) == (0, 86_400)


def test_a_clock_that_is_given_is_used() -> None:
    clock = trio.testing.MockClock(rate=1000)

    async def main() -> trio.abc.Clock:
        await trio.sleep(1)
        return trio.lowlevel.current_clock()

    assert run_virtual(main, clock=clock) is clock


async def waiting(_: System) -> None:
    await trio.sleep_forever()


def test_virtual_clock_deadlock_fails_and_lists_blocked_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.testing._watchdog.GRACE", 0.01)

    async def main() -> None:
        async with open_test_system() as system:
            await waiting(system)

    with pytest.raises(Deadlocked, match=r"waiting \(.*test_scheduler\.py:\d+\)") as caught:
        run_virtual(main)
    assert any("waiting" in task for task in caught.value.tasks)


def test_deadlock_report_shows_the_application_lines_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.testing._watchdog.GRACE", 0.01)

    class Waiter(Actor[Ref[Any]]):
        @handles(Ref)
        async def wait(self, other: Ref[Any]) -> None:
            await other.wait_stopped()

    async def main() -> None:
        async with open_test_system() as system:
            idle = [await system.spawn(Waiter) for _ in range(100)]  # more than the report lists
            waiter = await system.spawn(Waiter, name="waiter")
            waiter.tell(idle[0])
            await waiter.wait_stopped()

    with pytest.raises(Deadlocked) as caught:
        run_virtual(main)
    found = re.findall(r"^  (\S+): \S+ \(.*test_scheduler\.py:(\d+)\)$", str(caught.value), re.MULTILINE)
    assert [(name, linecache.getline(__file__, int(line)).strip()) for name, line in found] == [
        ("/waiter", "await other.wait_stopped()"),
        ("test", "await waiter.wait_stopped()"),
    ]
    assert all("test_scheduler.py" in task for task in caught.value.tasks[:2])


def test_deadlock_report_prefers_the_application_to_an_installed_package(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.testing._watchdog.GRACE", 0.01)
    package: dict[str, Any] = {"__name__": "client", "trio": trio}
    exec(compile("async def receive(): await trio.sleep_forever()", "site-packages/client.py", "exec"), package)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(package["receive"])
            await package["receive"]()

    with pytest.raises(Deadlocked) as caught:
        run_virtual(main)
    alone, test = caught.value.tasks
    assert alone == "client.receive: receive (site-packages/client.py:1)"
    assert "test_scheduler.py" in test


def test_running_thread_is_not_a_deadlock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.testing._watchdog.GRACE", 0.01)
    released = trio.run(_thread_at_work)
    assert released
    assert run_virtual(_thread_at_work)


async def _thread_at_work() -> bool:
    import time

    await trio.to_thread.run_sync(time.sleep, 0.2)
    return True
