"""A test that would never end fails: beside a periodic timer, or with a thread that ignores its stop."""

import threading
import time

import pytest
import trio
import trio.testing

from actors import Actor, Call, method
from actors.testing import Deadlocked, UncleanSystem, open_test_system, run_virtual
from leases import open_leases

LIMIT = 0.03


@pytest.fixture(autouse=True)
def short_limits(monkeypatch):
    monkeypatch.setattr("actors.testing._stuck_test.SCAN_EVERY", 0)
    monkeypatch.setattr("actors.testing._stuck_test.STUCK_AFTER", LIMIT)
    monkeypatch.setattr("actors.testing._stuck_test.ENDLESS_AFTER", 2 * LIMIT)
    monkeypatch.setattr("actors.testing._open.THREAD_GRACE", LIMIT)


class Reporter(Actor[Call["Reporter"]]):
    async def started(self) -> None:
        self.context.send_every(30, Reporter.report())

    @method
    def report(self) -> None:
        pass


class Teller(Actor[Call["Teller"]]):
    @method
    async def transfer(self, source: trio.Lock, target: trio.Lock) -> None:
        async with source:
            await trio.sleep(1)
            async with target:
                pass

    @method
    async def wait(self, event: trio.Event) -> None:
        await event.wait()

    @method
    async def count(self) -> None:
        await outlast_the_limits()


async def outlast_the_limits():
    """Keep the clock moving for longer than the limits, and for several of the watchdog's checks."""
    end = time.monotonic() + 3 * LIMIT
    while time.monotonic() < end or trio.current_time() < 2000:  # noqa: ASYNC110 (the sleeps are the work)
        await trio.sleep(1)


async def in_a_nursery():
    async with trio.open_nursery() as nursery:
        nursery.start_soon(outlast_the_limits)


def test_a_deadlock_beside_a_timer_says_who_waits_for_whom():
    async def main():
        async with open_test_system() as system:
            await system.spawn(Reporter)
            a, b = trio.Lock(), trio.Lock()
            left, right = [await system.spawn(Teller, name=name) for name in ("left", "right")]
            left.tell(Teller.transfer(a, b))
            await right.ask(Teller.transfer(b, a))

    with pytest.raises(Deadlocked, match="The test is stuck") as failure:
        run_virtual(main)
    waits = {task.partition(":")[0]: task.rpartition("), ")[2] for task in failure.value.tasks}
    assert waits["/left"] == "for a lock that /right holds"
    assert waits["/right"] == "for a lock that /left holds"
    assert waits["test"] == "for the reply of /right"


@pytest.mark.parametrize("worker", ["actor", "task of the test", "nested task", "test"])
def test_a_long_wait_that_makes_progress_passes_beside_a_blocked_actor(worker):
    async def main():
        async with open_test_system() as system:
            done = trio.Event()
            (await system.spawn(Teller)).tell(Teller.wait(done))
            if worker == "actor":
                await (await system.spawn(Teller)).ask(Teller.count())
            elif worker == "test":
                await outlast_the_limits()
            else:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(in_a_nursery if worker == "nested task" else outlast_the_limits)
            done.set()
        return trio.current_time()

    assert run_virtual(main) >= 2000


def test_a_wait_for_a_service_that_keeps_its_lease_fails():
    async def main():
        async with open_test_system() as system, open_leases("embedded:") as leases, leases.claim("leader"):
            await system.wait_stopped()

    with pytest.raises(Deadlocked, match=r"(?s)`eventually`.*in wait_stopped\(\).*nursery.start_soon"):
        run_virtual(main)


def test_a_timeout_allows_a_long_wait():
    async def main():
        async with open_test_system() as system:
            teller = await system.spawn(Teller)
            with trio.fail_after(10**9):
                await teller.ask(Teller.count())
        return trio.current_time()

    assert run_virtual(main) >= 2000


@pytest.mark.parametrize("wait", ["ask", "wait_idle"])
def test_a_long_wait_for_a_handler_that_makes_progress_passes(wait):
    async def main():
        async with open_test_system() as system:
            teller = await system.spawn(Teller)
            teller.tell(Teller.count())
            await (teller.ask(Teller.count()) if wait == "ask" else system.wait_idle())
        return trio.current_time()

    assert run_virtual(main) >= 2000


@pytest.mark.parametrize("where", ["start_thread", "to_thread", "lane"])
def test_a_thread_that_never_stops_fails_the_test(where):
    began, release = threading.Event(), threading.Event()

    def block(*_):
        began.set()
        release.wait()

    class Poller(Actor[Call["Poller"]]):
        @method
        async def poll(self) -> None:
            if where == "start_thread":
                self.context.start_thread(block)
            elif where == "to_thread":
                await trio.to_thread.run_sync(block)
            else:
                await self.context.service.lanes.storage_io.run(block)

    async def main():
        async with open_test_system() as system:
            (await system.spawn(Poller)).tell(Poller.poll())
            await trio.testing.wait_all_tasks_blocked()
            began.wait()  # Blocks the loop, so that the clock cannot jump to the lane's timeout.

    try:
        with pytest.raises(UncleanSystem):
            run_virtual(main)
    finally:
        release.set()
