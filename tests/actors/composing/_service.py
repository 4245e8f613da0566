"""An order service that is composed of entered managers, for `tenure run` or `python -m`.

    leader's schedule or forwarder's mailbox -> producer -> channel -> worker -> state file

The variable `SERVICE` has the fields of `Settings` as JSON. Each line of output is an event and its detail, as a JSON
list. A test controls the running service with switches, which are files that it creates and removes.
"""

import errno
import fcntl
import json
import math
import os
import time
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

import trio

import actors
from actors import Child, Inbox, System, keep_restarting
from actors.keepalive import LeaseKeepalive, as_leader
from actors.metadata_io import open_state_file
from actors.mq import ChannelWorker, open_channels
from actors.scheduled import ScheduledTask
from leases import Leases, open_store
from lifecycle import FixedDelay, LifecycleError, Schedule


@dataclass
class Settings:
    url: str
    state_file: str
    switches: str
    """The directory of this process's switches."""
    leader_file: str
    """The file that a leader locks during each run, so that the kernel detects an overlap."""
    backlog: int = 0
    """The number of orders that the forwarder's mailbox starts with."""
    ttl: int | None = None
    """The TTL of the lock and of the channel's members, in seconds."""
    takes_orders: bool = True
    interval: float = 0.001
    """Seconds between two runs of the leader."""
    loops: bool = False
    """Whether the main function ends in a loop that the shutdown must cancel."""


SETTINGS = Settings(**json.loads(os.environ["SERVICE"]))


def report(event: str, detail: object = None) -> None:
    os.write(1, f"{json.dumps([event, detail])}\n".encode())  # A single write, because threads report too.


def is_on(switch: str) -> bool:
    return Path(SETTINGS.switches, switch).exists()


async def pause_at(switch: str) -> None:
    if is_on(switch):
        report("paused", switch)
        while is_on(switch):  # noqa: ASYNC110 (another process removes the file)
            await trio.sleep(0.01)


def with_disk_faults(sync):
    def call(descriptor):
        if is_on("hung disk"):
            report("paused", "hung disk")
            while is_on("hung disk"):
                time.sleep(0.01)
        if is_on("failing disk"):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        sync(descriptor)

    return call


@contextmanager
def leading():
    with open(SETTINGS.leader_file, "w") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            report("overlap")
        report("leading", time.monotonic())
        try:
            yield
        except trio.Cancelled:
            report("leader cancelled")
            raise
    report("led")


@asynccontextmanager
async def transaction():
    try:
        yield
    except BaseException:
        report("rolled back")
        raise
    report("committed")


async def report_shutdown(system: System) -> None:
    await system.stopping.wait()
    report("stopping")


async def serve(system: System) -> None:
    os.fsync, os.fdatasync = with_disk_faults(os.fsync), with_disk_faults(os.fdatasync)
    trio.lowlevel.spawn_system_task(report_shutdown, system)

    await system.enter(transaction())
    recorded = await system.enter(open_state_file(SETTINGS.state_file, list[str]))
    leases = Leases(await system.enter(open_store(SETTINGS.url)))
    channels = await system.enter(open_channels(leases.store))
    producer = await system.enter(channels.producer("orders", retention=math.inf, ttl=SETTINGS.ttl))

    async def submit(order: str) -> None:
        await producer.put(order)
        report("confirmed", order)

    async def record(order: str) -> None:
        await pause_at("worker")
        if order not in recorded.value:  # A crash can deliver an order twice.
            recorded.value.append(order)
        try:
            await recorded.save()
        except LifecycleError:
            report("save failed", order)
            raise
        report("recorded", order)

    async def forward(inbox: Inbox[str]) -> None:
        async for order in inbox:
            await pause_at("forwarder")
            await submit(order)

    async def take_order() -> None:
        with leading():
            await pause_at("leader")
            if SETTINGS.takes_orders:
                await submit(uuid4().hex)
            await trio.sleep(0.05)

    intake = Schedule("intake", take_order, FixedDelay(SETTINGS.interval))
    shop = await system.supervise(
        keep_restarting(),
        Child(LeaseKeepalive, leases),
        Child(ChannelWorker(channels, "orders", record, message_type=str, retention=math.inf, ttl=SETTINGS.ttl)),
        Child(forward, name="forwarder"),
        as_leader(leases.claim("intake", ttl=SETTINGS.ttl), Child(ScheduledTask, intake)),
    )
    for _ in range(SETTINGS.backlog):
        shop.child("forwarder", forward).tell(order := uuid4().hex)
        report("queued", order)
    report("ready")
    if SETTINGS.loops:
        await trio.sleep_forever()
    await system.wait_stopped()


if __name__ == "__main__":
    actors.run(serve, service=True)
