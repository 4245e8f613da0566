"""The runtime without actors: overlapping scheduled jobs, a slow disk, load shedding and durable metadata.

    python -m examples.maintenance            run until Ctrl-C, then print a healthy shutdown report
    python -m examples.maintenance --stuck    make one blocking call hang; the report shows its stack

`--seconds N` shuts down after N seconds.
"""

import argparse
import sys
import tempfile
import threading
import time
from pathlib import Path

import attrs
import trio

from lifecycle import (
    Budget,
    BudgetedQueue,
    FixedRate,
    LaneClosed,
    LanePolicy,
    LaneSettings,
    LaneTimedOut,
    MetadataReceipt,
    MetadataWriter,
    Rejected,
    Reserve,
    Runtime,
    RuntimeConfig,
    Schedule,
    ScheduleSnapshot,
    ServiceContext,
    ShutdownReport,
    bounded_catch_up,
)

PERIOD = 0.1
"""Seconds between two compactions, each of which takes more than three times as long."""

LANES = attrs.evolve(
    LaneSettings.for_parallelism(1),
    storage_io=LanePolicy(max_concurrency=2, max_queue=4, queue_timeout=0.2, task_timeout=0.1),
)


# -- compaction that overruns


def plan_compaction(context: ServiceContext) -> list[Schedule]:
    """Schedule the same slow job under each of the three missed-tick policies."""

    async def compact() -> None:
        await trio.sleep(3.4 * PERIOD)

    trigger = FixedRate(PERIOD)
    schedules = [
        Schedule("skip", compact, trigger, missed="skip"),
        Schedule("coalesce", compact, trigger, missed="coalesce_latest"),
        Schedule("catch up", compact, trigger, missed=bounded_catch_up(3)),
    ]
    registry = context.schedules("compaction")
    for schedule in schedules:
        registry.add(schedule)
    return schedules


def show_schedule(counts: ScheduleSnapshot) -> str:
    return f"  {counts.name:<9} {counts.runs:>3} runs, {counts.skips:>3} ticks skipped, {counts.pending} waiting"


# -- a slow disk


class Disk:
    """Simulated disk on which every other read takes three times the lane's timeout."""

    def __init__(self, stuck: bool) -> None:
        self.calls = 0
        self.timeouts = 0
        self.never = threading.Event() if stuck else None

    def read(self) -> None:
        self.calls += 1
        if self.never is not None and self.calls == 3:
            self.never.wait()  # simulate a dead mount
        time.sleep(0.3 if self.calls % 2 else 0.02)


async def keep_reading(context: ServiceContext, disk: Disk) -> None:
    """Read until shutdown. A call that times out keeps its lane slot until its thread returns."""
    lane = context.lanes.storage_io
    while not context.stopping.is_set():
        try:
            await lane.run(disk.read, name="read")
        except LaneTimedOut:
            disk.timeouts += 1
        except LaneClosed:
            break  # shutdown began while the call was queued
        await trio.sleep(0.02)


# -- an overload


class RequestQueue:
    """Request queue that rejects excess load, but reserves capacity for control messages."""

    def __init__(self, process: Budget) -> None:
        budget = process.child("requests", count=20, bytes=20 * 1024, control_reserve=Reserve(count=4, bytes=4 * 1024))
        self.queue = BudgetedQueue[str](budget, policy="reject", size=len)
        self.rejected = 0
        self.answered = 0
        self.controls = 0

    def offer(self, request: str, control: bool = False) -> None:
        if isinstance(self.queue.try_push(request, control=control), Rejected):
            self.rejected += 1

    async def answer(self) -> None:
        async for request in self.queue:
            self.controls += request == "flush"
            self.answered += 1
            await trio.sleep(0.01)


async def overload(context: ServiceContext, requests: RequestQueue) -> None:
    tick = 0
    while not context.stopping.is_set():
        requests.offer(f"request {tick}")
        if tick % 20 == 19:
            requests.offer("flush", control=True)
        tick += 1
        await trio.sleep(0.005)
    requests.queue.close()


# -- durable metadata


class Ledger:
    """Persistent counter. Each update is accepted immediately and becomes durable later."""

    def __init__(self, context: ServiceContext, target: Path) -> None:
        self.target = target
        self.steps = 0
        self.newest: MetadataReceipt | None = None
        self.writer = MetadataWriter.of(context, "ledger")
        self.writer.start(context.group)

    async def keep(self, context: ServiceContext) -> None:
        while not context.stopping.is_set():
            self.steps += 1
            receipt = self.writer.submit_next("steps", self.target, b"%d" % self.steps)
            assert isinstance(receipt, MetadataReceipt), receipt
            self.newest = receipt
            await trio.sleep(0.005)
        # During shutdown the writer rejects new updates, but still writes the accepted ones.
        if self.newest is not None:
            await self.newest.durable()


# -- the service


def show(what: object) -> None:
    print(what, flush=True)


def show_if_healthy(report: ShutdownReport) -> None:
    if report.is_healthy():  # The runtime itself writes an unhealthy report to stderr.
        show(report)


async def serve(context: ServiceContext, options: argparse.Namespace, folder: Path) -> None:
    schedules = plan_compaction(context)
    disk, requests = Disk(options.stuck), RequestQueue(context.budget)
    storage, front, state = (context.component(name) for name in ("storage", "front", "state"))
    ledger = Ledger(state, folder / "steps")
    for number in range(2):
        storage.group.spawn_service(keep_reading, storage, disk, name=f"reader-{number}")
    front.group.spawn_service(requests.answer, name="answer")
    front.group.spawn_service(overload, front, requests)
    state.group.spawn_service(ledger.keep, state)

    show(f"working in {folder}; press Ctrl-C to stop")
    if options.stuck:
        show("one disk read will hang, so the shutdown will miss its deadline and report where the read is blocked")
    with trio.move_on_after(options.seconds):
        while not context.stopping.is_set():
            with trio.move_on_after(0.5):
                await context.stopping.wait()
            done = sum(schedule.snapshot().runs for schedule in schedules)
            print(
                f"  {done} compactions, {disk.timeouts} readers timed out, {requests.rejected} requests rejected",
                flush=True,
            )
    context.runtime.request_shutdown("asked")

    print("a compaction that takes 3.4 periods, by policy:")
    print("\n".join(show_schedule(schedule.snapshot()) for schedule in schedules))
    lane = context.lanes.storage_io.snapshot()
    print(
        f"the disk: {disk.calls} calls, {disk.timeouts} callers timed out, {lane.timed_out_still_running} still running"
    )
    print(
        f"the queue: {requests.answered} answered, {requests.rejected} rejected, {requests.controls} control messages"
    )
    await state.group.wait_over()
    durable = ledger.writer.confirmed("steps")
    show(f"the ledger: {ledger.steps} steps accepted, generation {durable} durable")


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m examples.maintenance", description="Run a service under overload.")
    parser.add_argument("--stuck", action="store_true", help="one blocking call never returns")
    parser.add_argument("--seconds", type=float, default=float("inf"), help="run time (default: until Ctrl-C)")
    options = parser.parse_args()

    config = RuntimeConfig(name="maintenance", shutdown_within=3, lanes=LANES, report_sink=show_if_healthy)
    with tempfile.TemporaryDirectory(prefix="tenure-") as folder:
        report = Runtime.plan(config).build().run(serve, options, Path(folder))
    return 0 if report.is_healthy() else 1


if __name__ == "__main__":
    sys.exit(main())
