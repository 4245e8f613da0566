"""An order service with a lease, a metadata writer, a tube server, a producer, a consumer and a schedule in one tree.

    python -m examples.everything                run for five seconds, or until Ctrl-C
    python -m examples.everything --seconds 60

The producer puts orders in tubes while it holds a lease. The consumer durably records each completed order before it
deletes the job. It buries some jobs, which the schedule kicks for a retry. No external server is needed.

State that must survive a crash is either in a tube or in the `Shop`, which is created outside the actors.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import trio

from actors import ActorCrashed, Backoff, Child, Inbox, Supervisor, one_for_one, open_system
from actors.keepalive import GetSnapshot, LeaseKeepalive
from actors.metadata_io import MetadataIo, SubmitNext
from actors.scheduled import ScheduledTask
from actors.tubes import GetAddresses, TubeClient, TubeDisconnected, TubeServer, TubeSettings, TubeTimedOut
from leases import LeaseManager, MemoryStore
from lifecycle import FixedRate, MetadataReceipt, MetadataWriter, Runtime, RuntimeConfig, Schedule

if TYPE_CHECKING:
    from actors import AnyChild, AnyRef, System
    from lifecycle import ServiceContext

TUBES = ("bread", "cake", "coffee", "soup", "tea")
"""Tube names. The server shards tubes across its slots by name."""
OPEN = "shop/open"
"""Key that exists while the producer's lease is alive."""
TTL = 2
"""Lease TTL in seconds."""


@attrs.define
class Done:
    """Set of completed orders: all numbers through `up_to`, plus those in `after`."""

    up_to: int = 0
    after: set[int] = attrs.field(factory=set[int])

    def __contains__(self, order: int) -> bool:
        return order <= self.up_to or order in self.after

    def __len__(self) -> int:
        return self.up_to + len(self.after)

    def add(self, order: int) -> None:
        self.after.add(order)
        while self.up_to + 1 in self.after:
            self.up_to += 1
            self.after.remove(self.up_to)

    def to_json(self) -> bytes:
        return json.dumps([self.up_to, sorted(self.after)]).encode()

    @classmethod
    def from_json(cls, data: bytes) -> Done:
        up_to, after = json.loads(data)
        return cls(up_to, set(after))


class Shop:
    """State that the actors share and that survives their restarts."""

    def __init__(self, system: System, folder: Path) -> None:
        self.system = system
        self.folder = folder
        (folder / "tubes").mkdir(exist_ok=True)
        self.store = MemoryStore()
        self.leases = LeaseManager()
        self.writer = MetadataWriter.of(system.service, "shop")
        self.rounds = Schedule("rounds", self.kick_and_report, FixedRate(1))
        self.taken = 0
        """The last order that was put into a tube."""
        self.done = 0
        """Number of orders durably recorded as completed."""

    def components(self) -> dict[str, AnyChild]:
        """Return the six child specifications, keyed by supervisor name."""
        return {
            "leases": Child(LeaseKeepalive, self.leases, name="keepalive"),
            "metadata": Child(MetadataIo, self.writer, name="writer"),
            "tubes": Child(LocalTubes, TubeSettings(slots=4, directory=self.folder / "tubes"), name="server"),
            "producer": Child(producer, self),
            "consumer": Child(consumer, self),
            "schedule": Child(ScheduledTask, self.rounds, name="task", restart="transient"),
        }

    async def open(self) -> None:
        """Start each actor under its own supervisor, to isolate restart limits. They stop in reverse order."""
        earlier: list[AnyRef] = []
        for name, child in self.components().items():
            strategy = one_for_one(max_restarts=20, within=5, backoff=Backoff(0.05, max=0.5))
            earlier.append(await self.system.spawn(Supervisor, strategy, child, name=name, needs=earlier))

    async def connect(self) -> TubeClient:
        """Connect to the tube server, whose port changes when it restarts."""
        (address,) = await self.system.find("/tubes/server", TubeServer).ask(GetAddresses())
        return await TubeClient.connect(address)

    async def load(self) -> Done:
        """Load the completed orders from disk."""
        found = await self.writer.load("done", self.folder / "done")
        return Done() if found is None else Done.from_json(found.data)

    async def record(self, done: Done) -> None:
        """Save the completed orders and wait until they are durable."""
        metadata = self.system.find("/metadata/writer", MetadataIo)
        receipt = await metadata.ask(SubmitNext("done", self.folder / "done", done.to_json()))
        assert isinstance(receipt, MetadataReceipt), receipt
        await receipt.durable()
        self.done = len(done)

    async def kick_and_report(self) -> None:
        """Kick the buried jobs and print a status line."""
        try:
            async with await self.connect() as tubes:
                kicked = 0
                for tube in TUBES:
                    await tubes.use(tube)
                    kicked += await tubes.kick(100)
                waiting = (await tubes.stats())["current-jobs-ready"]
            held = len((await self.system.find("/leases/keepalive", LeaseKeepalive).ask(GetSnapshot())).leases)
        except (ActorCrashed, TubeDisconnected) as error:
            show(f"  status check failed, retrying on the next run: {error}")
            return
        state = "open" if await self.store.get(OPEN) else "closed"
        show(f"  {state}, leases held: {held}; orders taken: {self.taken}, waiting: {waiting}, tried again: {kicked}")


class LocalTubes(TubeServer):
    """Tube server that listens on a free loopback port."""

    def __init__(self, settings: TubeSettings) -> None:
        super().__init__(settings, listen=[("127.0.0.1", 0)])


class Next:
    """Timer tick that triggers the next order."""


async def producer(inbox: Inbox[Next], shop: Shop) -> None:
    """Submit orders. A crash right after `put` submits a duplicate, which the consumer skips."""
    async with (
        await shop.leases.grant(shop.store, TTL, label="producer") as lease,  # losing it crashes this actor
        await shop.connect() as tubes,
    ):
        await shop.store.put(OPEN, b"come in", lease=lease.lease_id)
        inbox.context.send_every(0.02, Next())
        inbox.ready()
        async for _ in inbox:
            order = shop.taken + 1
            await tubes.use(TUBES[order % len(TUBES)])
            await tubes.put(b"%d" % order)
            shop.taken = order


async def consumer(inbox: Inbox[Next], shop: Shop) -> None:
    """Process orders. A job is deleted only after its order is durably recorded."""
    done = await shop.load()
    async with await shop.connect() as tubes:
        for tube in TUBES:
            await tubes.watch(tube)
        inbox.context.send_every(0.005, Next())
        inbox.ready()
        async for _ in inbox:
            try:
                job = await tubes.reserve(timeout=1)
            except TubeTimedOut:
                continue
            order = int(job.body)
            if order not in done:
                if order % 10 == 0 and not (await tubes.stats_job(job.id))["kicks"]:
                    await tubes.bury(job.id)  # simulate a temporary failure
                    continue
                done.add(order)
                await shop.record(done)
            await tubes.delete(job.id)


# ---------------------------------------------------------------- the program


async def open_shop(context: ServiceContext, seconds: float, folder: Path) -> None:
    async with open_system(context, name="shop") as system:
        shop = Shop(system, folder)
        await shop.open()
        (address,) = await system.find("/tubes/server", TubeServer).ask(GetAddresses())
        show(f"the shop is open; beanstalkd clients can connect to {address}")
        with trio.move_on_after(seconds):
            await system.stopping.wait()
    show(f"{shop.taken} orders taken, {shop.done} done, the others are in the tubes")
    show(str(system.report))


def show(text: str) -> None:
    print(text, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m examples.everything", description="Everything in one tree.")
    parser.add_argument("--seconds", type=float, default=5, help="run time in seconds (default: 5)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="tenure-") as folder:
        runtime = Runtime.plan(RuntimeConfig(name="everything", shutdown_within=5)).build()
        report = runtime.run(open_shop, options.seconds, Path(folder))
    return 0 if report.is_healthy() else 1


if __name__ == "__main__":
    sys.exit(main())
