"""The soak of tubes: clients do everything they may, while the server is killed, crashes, is started again and finds
its disk full. Every job that a client was told of is accounted for exactly once.

It goes in rounds, each with a server of other settings on a new directory. At the end of a round the jobs are counted,
the server is started again, they are counted again, and all are finished, in their order.
"""

from __future__ import annotations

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
from tests.soak._tubes_books import Books
from tests.soak._tubes_clients import TUBES, visit
from tests.soak._tubes_places import Place, Policy, played_place, real_place

Stage = Literal["played", "real"]

ROUND = 25.0
"""Seconds for which there is load."""

CLIENTS = 12
AT_ONCE = 200


async def _disturb(place: Place, books: Books, dice: Random, end: float) -> None:
    """One thing after the other goes wrong."""
    while True:
        await trio.sleep(dice.uniform(0.5, 4.0))
        if trio.current_time() >= end:
            return
        fault = dice.choice(place.faults)
        books.count(f"faults: {fault}")
        books.ledger.note(f"{fault} begins")
        await place.disturb(fault, dice)
        books.ledger.note(f"{fault} is over")


async def _take_stock(client: TubeClient) -> tuple[int, dict[int, tuple[TubeJob, dict[str, Any]]]]:
    """The next id, and all jobs that are there, each asked for by its id: that is above them all."""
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


async def _finish_all(client: TubeClient, books: Books) -> None:
    """Take all jobs that are left, as a worker does: the least priority number first, then the least id."""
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
            books.wrong(f"job {found.id} with its priority comes after {before}: {place}", job)
        before = place
        await client.delete(found.id)
        if job is not None:
            books.deleted(job, "the last worker")


async def _alone(place: Place) -> TubeClient:
    """A client, when all others are gone."""
    client = await place.connect()
    with trio.fail_after(60):
        while True:
            if (await client.stats())["current-connections"] == 1:
                return client
            await trio.sleep(0.05)


async def _round(place: Place, books: Books, dice: Random, seconds: float) -> None:
    end = trio.current_time() + seconds
    async with trio.open_nursery() as nursery:
        for number in range(CLIENTS):
            nursery.start_soon(visit, "abcdefghijklmnop"[number], place, books, Random(dice.random()), end)
        nursery.start_soon(_disturb, place, books, Random(dice.random()), end)
    async with await _alone(place) as client:
        before, found = await _take_stock(client)
        books.compare(found, "at the end")
    restart = dice.choice(place.restarts)
    await place.disturb(restart, dice)
    async with await _alone(place) as client:
        last, found = await _take_stock(client)
        books.compare(found, f"after {restart}")
        if not 0 < last - before <= 1 + ID_BLOCK_SIZE * (restart == "kill -9"):
            books.wrong(f"after {restart}, job {last} comes after {before}")
        await _finish_all(client, books)
        _, found = await _take_stock(client)
        books.compare(found, "when all are finished")
        figures = await client.stats()
        if left := {name: figures[name] for name in figures if name.startswith("current-jobs-") and figures[name]}:
            books.wrong(f"all jobs are finished, and the server counts {left}")
    for job in books.jobs.values():
        if job.id and not job.gone:
            books.wrong(f"job {job.id} is there at the end", job)


async def _soak(stage: Stage, ledger: Ledger, seconds: float, seed: int) -> None:
    dice = Random(seed)
    open_place: Callable[..., AbstractAsyncContextManager[Place]] = played_place if stage == "played" else real_place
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
            await _round(place, Books(ledger, place.may_refuse), dice, min(ROUND, left))
        put, deleted = ledger.counts["jobs: put"] - before[0], ledger.counts["jobs: deleted"] - before[1]
        ledger.say(f"{trio.current_time():5.0f} s: {policy}: {put} put, {deleted} deleted, {ledger.broken} broken")


def soak_tubes(stage: Stage, seconds: float, seed: int, say: Callable[[str], None]) -> Ledger:
    """*played* in this process, in virtual time, where a seed repeats the run; or a *real* program, in real time."""
    log, listener = logging.getLogger("tenure"), logging.Handler(logging.WARNING)

    async def main() -> Ledger:
        ledger = Ledger(0.3, 3.0, say)
        listener.emit = lambda record: ledger.note(f"log: {record.getMessage()}")  # type: ignore[method-assign]
        try:
            await _soak(stage, ledger, seconds, seed)
        except Exception:
            ledger.wrong(f"an exception has ended the soak\n{traceback.format_exc()}")
        return ledger

    with patch.multiple(log, handlers=[listener], propagate=False):
        return run_virtual(main, seed=seed) if stage == "played" else trio.run(main, clock=MockClock(rate=1))
