"""Store calls per job when jobs arrive one at a time. A worker must still find each one without polling.

Trio's clock moves only where a test moves it, and never as far as the next poll.
"""

import sys
import time
from collections import Counter
from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from actors._jobs.worker._slots import MAX_QUEUES
from actors.app import App
from leases._sql.postgres._pool import ConnectionPool
from leases.sqlite._client import WorkerClient
from leases.sqlite._database import Database
from tests._postgres import TIMEOUT

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")

GAP = 0.02


class Pair:
    """A worker and a producer, which share only the store."""

    def __init__(self, clock, types, concurrency):
        self.clock, self.started, self.gate = clock, [], trio.Event()
        self.worker, self.producer = App("shop"), App("shop")

        async def run(name: str):
            self.started.append(name)
            if name == "slow":
                await self.gate.wait()

        for number in range(types):
            self.worker.job(name=f"job{number}", concurrency=concurrency)(run)
        self.jobs = [self.producer.job(name=f"job{number}")(run) for number in range(types)]

    async def wait_for(self, name, seconds=0.0):
        """Wait in real time until a job has started, while up to `seconds` pass for Trio."""
        deadline, end = time.monotonic() + TIMEOUT, trio.current_time() + seconds
        while name not in self.started:
            assert time.monotonic() < deadline
            await trio.to_thread.run_sync(time.sleep, 0.005)
            if trio.current_time() < end:
                self.clock.jump(0.001)
        await trio.testing.wait_all_tasks_blocked()


@asynccontextmanager
async def open_pair(url, clock, types, concurrency=8):
    """Yield a pair whose worker has just surveyed, and has got the last job."""
    pair, clock.rate = Pair(clock, types, concurrency), 1
    async with pair.worker.open(store=url), pair.producer.open(store=url, jobs="none"):
        await pair.jobs[0].options(delay=0.1).enqueue("first")
        await pair.wait_for("first")
        clock.rate = 0
        try:
            for _ in range(5):
                clock.jump(GAP)
                await trio.testing.wait_all_tasks_blocked(0.02)
            yield pair
        finally:
            clock.rate = 1
            pair.gate.set()


def count_calls(monkeypatch, calls, owner, method, name_of):
    original = getattr(owner, method)

    def counting(self, *args, **kwargs):
        calls[name_of(*args)] += 1
        return original(self, *args, **kwargs)

    monkeypatch.setattr(owner, method, counting)


async def test_a_job_costs_one_call_of_its_producer_and_one_of_its_worker(url, mock_clock, monkeypatch):
    monkeypatch.setattr(ConnectionPool, "random", lambda _: 1.0)  # No insert is chosen to count its queue.
    async with open_pair(url, mock_clock, 5) as pair:
        calls = Counter()
        count_calls(monkeypatch, calls, ConnectionPool, "run", lambda operation, *_: operation)
        count_calls(monkeypatch, calls, WorkerClient, "submit", lambda request: request.operation)
        count_calls(monkeypatch, calls, Database, "peek", lambda: "peek")
        for number in range(15):
            await pair.jobs[number % 5].enqueue(str(number))
            await pair.wait_for(str(number))
            mock_clock.jump(GAP)
        assert calls.pop("enqueue") == 15
        assert calls.pop("exchange") in (15, 16)
        assert calls.total() < 8, calls  # periodic work


async def test_a_job_of_a_queue_that_does_not_fit_into_an_exchange_is_found(url, mock_clock):
    async with open_pair(url, mock_clock, MAX_QUEUES + 2) as pair:
        await pair.jobs[-1].enqueue("last")
        await pair.wait_for("last")


@pytest.mark.parametrize("types", [1, 4])
async def test_a_job_that_arrives_while_its_queue_has_no_slot_gets_the_next_one(url, mock_clock, types):
    async with open_pair(url, mock_clock, types, concurrency=1) as pair:
        await pair.jobs[0].enqueue("slow")
        await pair.wait_for("slow")
        mock_clock.jump(2 * GAP)
        await pair.jobs[0].enqueue("next")
        await trio.testing.wait_all_tasks_blocked(0.05)
        pair.gate.set()
        await pair.wait_for("next", 0.1)


async def test_a_job_that_is_due_before_the_next_poll_starts_on_time(url, mock_clock):
    async with open_pair(url, mock_clock, 4) as pair:
        await pair.jobs[1].options(delay=0.01).enqueue("delayed")
        await trio.testing.wait_all_tasks_blocked(0.05)
        await pair.wait_for("delayed", 0.1)
