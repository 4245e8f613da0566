"""The tube soak: every accepted job is accounted for exactly once through kills, crashes, restarts and full disks.

Each round uses different settings and a new directory. It ends by listing the jobs before and after a restart, and
draining them in order.
"""

import logging
import traceback
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from random import Random
from typing import Any, Literal
from unittest.mock import patch

import attrs
import trio
from trio.testing import MockClock

from actors.testing import run_virtual
from actors.tubes import TubeClient, TubeJob, TubeTimedOut
from actors.tubes._datadir._ids import ID_BLOCK_SIZE
from tests.soak._ledger import Ledger
from tests.soak._tubes_clients import TUBES, visit
from tests.soak._tubes_history import JobHistory
from tests.soak._tubes_servers import Policy, SoakServer, real_server, simulated_server

Stage = Literal["played", "real"]

ROUND = 25.0
"""Seconds of load."""

CLIENTS = 12
AT_ONCE = 200


async def _disturb(place: SoakServer, books: JobHistory, dice: Random, end: float) -> None:
    """Inject faults one at a time."""
    while True:
        await trio.sleep(dice.uniform(0.5, 4.0))
        if trio.current_time() >= end:
            return
        fault = dice.choice(place.faults)
        books.count(f"faults: {fault}")
        books.ledger.note(f"{fault} begins")
        await place.disturb(fault, dice)
        books.ledger.note(f"{fault} is over")


async def _list_jobs(client: TubeClient) -> tuple[int, dict[int, tuple[TubeJob, dict[str, Any]]]]:
    """Return the next job id and all stored jobs, found by looking up every lower id."""
    await client.use("last")
    last = await client.put(b"", priority=0)
    await client.delete(last)
    found: dict[int, tuple[TubeJob, dict[str, Any]]] = {}
    for first in range(1, last, AT_ONCE):
        numbers = range(first, min(last, first + AT_ONCE))
        replies = await client.exchange(b"".join(b"peek %d\r\n" % number for number in numbers), len(numbers))
        for number, reply in zip(numbers, replies, strict=True):
            if reply != b"NOT_FOUND\r\n":
                head, _, body = reply.partition(b"\r\n")
                assert head == b"FOUND %d %d" % (number, len(body) - 2), head
                found[number] = TubeJob(number, body[:-2]), await client.stats_job(number)
    return last, found


async def _finish_all(client: TubeClient, books: JobHistory) -> None:
    """Drain the remaining jobs, checking that they are ordered by priority and then id."""
    for tube in TUBES:
        await client.watch(tube)
        await client.use(tube)
        await client.pause_tube(tube, 0)
        while await client.kick(1000):
            pass
    before = 0, 0
    while True:
        asked, since = books.moment(), trio.current_time()
        try:
            found = await client.reserve(0)
        except TubeTimedOut:
            break
        place = (await client.stats_job(found.id))["pri"], found.id
        job = books.hands(found, "the last worker", asked, since)
        if place < before:
            books.violation(f"job {found.id} with its priority comes after {before}: {place}", job)
        before = place
        await client.delete(found.id)
        if job is not None:
            books.deleted(job, "the last worker")


async def _alone(place: SoakServer) -> TubeClient:
    """Connect after all other clients have left."""
    client = await place.connect()
    with trio.fail_after(60):
        while True:
            if (await client.stats())["current-connections"] == 1:
                return client
            await trio.sleep(0.05)


async def _round(place: SoakServer, books: JobHistory, dice: Random, seconds: float) -> None:
    end = trio.current_time() + seconds
    async with trio.open_nursery() as nursery:
        for number in range(CLIENTS):
            nursery.start_soon(visit, "abcdefghijklmnop"[number], place, books, Random(dice.random()), end)
        nursery.start_soon(_disturb, place, books, Random(dice.random()), end)
    async with await _alone(place) as client:
        before, found = await _list_jobs(client)
        books.compare(found, "at the end")
    restart = dice.choice(place.restarts)
    await place.disturb(restart, dice)
    async with await _alone(place) as client:
        last, found = await _list_jobs(client)
        books.compare(found, f"after {restart}")
        if not 0 < last - before <= 1 + ID_BLOCK_SIZE * (restart == "kill -9"):
            books.violation(f"after {restart}, job {last} comes after {before}")
        await _finish_all(client, books)
        _, found = await _list_jobs(client)
        books.compare(found, "when all are finished")
        figures = await client.stats()
        if left := {name: figures[name] for name in figures if name.startswith("current-jobs-") and figures[name]}:
            books.violation(f"all jobs are finished, and the server counts {left}")
    for job in books.jobs.values():
        if job.id and not job.gone:
            books.violation(f"job {job.id} remains after the drain", job)


async def _soak(stage: Stage, ledger: Ledger, seconds: float, seed: int) -> None:
    dice = Random(seed)
    open_place: Callable[..., AbstractAsyncContextManager[SoakServer]] = (
        simulated_server if stage == "played" else real_server
    )
    end = trio.current_time() + seconds
    number = dice.randrange(12)
    while (left := end - trio.current_time()) > 1:
        number += 1
        policy = Policy((1, 4)[number % 2], ("always", "seconds", "never")[number % 3], dice.random() < 0.5)
        if stage == "real" and dice.random() < 0.5:
            policy = attrs.evolve(policy, slots=2, frontends=2)
        ledger.counts[f"rounds: {policy}"] += 1
        before = ledger.counts["jobs: put"], ledger.counts["jobs: deleted"]
        async with open_place(policy, ledger, dice) as place:
            await _round(place, JobHistory(ledger, place.may_refuse), dice, min(ROUND, left))
        put, deleted = ledger.counts["jobs: put"] - before[0], ledger.counts["jobs: deleted"] - before[1]
        ledger.say(f"{trio.current_time():5.0f} s: {policy}: {put} put, {deleted} deleted, {ledger.broken} broken")


def soak_tubes(stage: Stage, seconds: float, seed: int, say: Callable[[str], None]) -> Ledger:
    """Run a "played" server (in process, in virtual time, reproducible by seed) or a "real" one (in real time)."""
    log, listener = logging.getLogger("tenure"), logging.Handler(logging.WARNING)

    async def main() -> Ledger:
        ledger = Ledger(0.3, 3.0, say)
        listener.emit = lambda record: ledger.note(f"log: {record.getMessage()}")  # type: ignore[method-assign]
        try:
            await _soak(stage, ledger, seconds, seed)
        except Exception:
            ledger.violation(f"an exception has ended the soak\n{traceback.format_exc()}")
        return ledger

    with patch.multiple(log, handlers=[listener], propagate=False):
        return run_virtual(main, seed=seed) if stage == "played" else trio.run(main, clock=MockClock(rate=1))
