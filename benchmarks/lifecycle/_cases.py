"""Runtime cases and their raw Trio baselines."""

import os
import tempfile
from functools import partial
from pathlib import Path

import trio
import trio.testing

from benchmarks._common._harness import Case, Stopwatch, trio_case
from benchmarks._common._trio_baseline import BURST, Meter, bursts
from lifecycle import Budget, BudgetedQueue, MetadataTargets, MetadataWriter, open_runtime

#: Tasks spawned before waiting for them to finish.
BATCH = 100
CONTENT = b"x" * 1024


# -- spawn


async def _noop() -> None:
    pass


async def _nursery_spawn(watch: Stopwatch, n: int) -> int:
    """Spawn empty tasks in a nursery."""
    with watch:
        for _ in range(max(1, n // BATCH)):
            async with trio.open_nursery() as nursery:
                for _ in range(BATCH):
                    nursery.start_soon(_noop)
    return max(1, n // BATCH) * BATCH


async def _nursery_spawn_scope(watch: Stopwatch, n: int) -> int:
    """Spawn empty tasks with a cancel scope each, which individual cancellation requires."""

    async def scoped(scope: trio.CancelScope) -> None:
        with scope:
            await _noop()

    with watch:
        for _ in range(max(1, n // BATCH)):
            async with trio.open_nursery() as nursery:
                for _ in range(BATCH):
                    nursery.start_soon(scoped, trio.CancelScope())
    return max(1, n // BATCH) * BATCH


async def _group_spawn(watch: Stopwatch, n: int, *, handles: bool = False) -> int:
    """Spawn empty tasks in a task group. With `handles`, each can be cancelled and joined."""
    async with open_runtime() as context:
        group = context.component("part").group
        start = group.spawn if handles else group.start_soon
        with watch:
            for _ in range(max(1, n // BATCH)):
                for _ in range(BATCH):
                    start(_noop)
                while group.task_count:  # noqa: ASYNC110 (an event would add overhead)
                    await trio.lowlevel.checkpoint()
    return max(1, n // BATCH) * BATCH


# -- budgets


async def _permit(watch: Stopwatch, n: int) -> None:
    """Reserve and release, three levels deep, by count and bytes."""
    root = Budget.root("process", count=1_000_000, bytes=1 << 40)
    leaf = root.child("tenant", count=10_000, bytes=1 << 30).child("requests", count=1000, bytes=1 << 20)
    with watch:
        for _ in range(n):
            leaf.reserve(100).release()


async def _queue_burst(watch: Stopwatch, n: int) -> int:
    """Push bursts without blocking, waiting after each for the receiver to catch up."""
    queue = BudgetedQueue[int](Budget.root("queue", count=1000))
    meter = Meter()
    batch = list(range(BURST))

    async def receive() -> None:
        async for _ in queue:
            meter.count += 1
            if meter.count == meter.goal:
                meter.reached.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(receive)
        await trio.testing.wait_all_tasks_blocked()
        push = queue.try_push
        with watch:
            for _ in range(bursts(n)):
                meter.expect(BURST)
                for item in batch:
                    push(item)
                await meter.reached.wait()
        queue.close()
    return bursts(n) * BURST


# -- metadata


def _replace(target: Path, data: bytes) -> None:
    """Replace a file atomically: write, fsync, rename and fsync the directory."""
    fresh = target.with_suffix(".new")
    with fresh.open("wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
    fresh.replace(target)
    folder = os.open(target.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


async def _naive_writes(watch: Stopwatch, n: int) -> None:
    """Make each write durable before starting the next."""
    with tempfile.TemporaryDirectory(prefix="tenure-bench-") as folder:
        target = Path(folder) / "state"
        with watch:
            for _ in range(n):
                await trio.to_thread.run_sync(_replace, target, CONTENT)


async def _metadata_writes(watch: Stopwatch, n: int) -> None:
    """Submit writes to one resource and wait until the last is durable."""
    with tempfile.TemporaryDirectory(prefix="tenure-bench-") as folder:
        target = Path(folder) / "state"
        writer = MetadataWriter("bench", MetadataTargets())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(writer.run)
            await trio.testing.wait_all_tasks_blocked()
            with watch:
                for number in range(n):
                    receipt = writer.submit_next("state", target, CONTENT)
                    if number % BATCH == 0:
                        await trio.lowlevel.checkpoint()
                await receipt.durable()  # type: ignore[union-attr]  # the target is the resource's own
            writer.stop_admission()


# -- lanes


async def _to_thread(watch: Stopwatch, n: int) -> None:
    """Time sequential `trio.to_thread.run_sync` calls."""
    await trio.to_thread.run_sync(_blocking)
    with watch:
        for _ in range(n):
            await trio.to_thread.run_sync(_blocking)


async def _lane_call(watch: Stopwatch, n: int) -> None:
    """Time sequential lane calls, including admission, accounting and both timeouts."""
    async with open_runtime() as context:
        run = context.lanes.storage_io.run
        await run(_blocking)
        with watch:
            for _ in range(n):
                await run(_blocking)


def _blocking() -> None:
    pass


def cases() -> list[Case]:
    """Return the cases, each in the family of its baseline."""
    return [
        trio_case("raw.nursery_spawn", "spawn", 30_000, _nursery_spawn),
        trio_case("raw.nursery_spawn_scope", "spawn", 30_000, _nursery_spawn_scope),
        trio_case("tenure.group_spawn", "spawn", 30_000, _group_spawn),
        trio_case("tenure.group_spawn_handle", "spawn", 30_000, partial(_group_spawn, handles=True)),
        trio_case("tenure.permit", "channel", 60_000, _permit),
        trio_case("tenure.queue_burst", "channel", 60_000, _queue_burst),
        trio_case("raw.naive_writes", "metadata", 150, _naive_writes),
        trio_case("tenure.metadata_writes", "metadata", 15_000, _metadata_writes),
        trio_case("raw.to_thread", "lane", 5_000, _to_thread),
        trio_case("tenure.lane_call", "lane", 5_000, _lane_call),
    ]
