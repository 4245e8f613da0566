"""Run an order service with six kinds of supervised actors, crash each one, and verify that no order is lost.

    python -m examples.everything                 run for five seconds, or until Ctrl-C
    python -m examples.everything --seconds 60
    python -m examples.everything --dashboard     serve the dashboard on loopback, until Ctrl-C

    scheduled task -> tube owner -> producer -> channel -> consumer -> metadata writer -> file

Orders are accepted while a lease is alive, which the lease keepalive renews. Each stage acknowledges an order only
after the next one has stored it. A crash can therefore repeat an order but not lose it, and the file ignores repeats.
No external server is needed.
"""

import argparse
import json
import logging
import math
import secrets
import signal
import socket
import sys
import tempfile
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import attrs
import trio

from actors import Actor, ActorDump, Backoff, Child, System, keepalive, one_for_one, open_system, scheduled
from actors.keepalive import LeaseKeepalive
from actors.metadata_io import MetadataIo, SubmitNext
from actors.mq import ChannelClient, ChannelWorker, Message, Producer, open_channels
from actors.page import GetAddress, LivePage, PageSettings
from actors.scheduled import ScheduledTask
from actors.testing import FaultPlan, eventually
from actors.tubes import GetAddresses, TubeClient, TubeDisconnected, TubeJob, TubeServer, TubeSettings, TubeWorker
from leases import LeaseManager, MemoryPayloads, MemoryStore
from lifecycle import (
    EnvelopeMissing,
    FixedRate,
    LocalFiles,
    MetadataReceipt,
    MetadataWriter,
    Runtime,
    RuntimeConfig,
    Schedule,
    ServiceContext,
    read_envelope,
)

OPEN = "shop/open"
"""Key that exists while the shop's lease is alive."""
TTL = 10
"""Lease TTL in seconds."""
SHUTDOWN_TIMEOUT = 10
"""Seconds."""
PATIENCE = 30
"""Seconds to wait for a recovery before the example fails."""
COMPONENTS = {
    "lease keepalive": "LeaseKeepalive",
    "metadata writer": "MetadataIo",
    "tube owner": "TubeServer",
    "producer": "ProducerActor",
    "consumer": "ConsumerActor",
    "scheduled task": "ScheduledTask",
}
"""The class of each actor to crash."""


# -- the service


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
        if order not in self:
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
    """The service's handlers and its state, which is outside the actors so that it survives their restarts."""

    def __init__(self, system: System, store: MemoryStore, folder: Path, listener: socket.socket) -> None:
        self.system = system
        self.store = store
        self.folder = folder
        self.listener = listener  # stays open while the tube server restarts, so its address does not change
        self.address = "{}:{}".format(*listener.getsockname())
        self.leases = LeaseManager()
        self.writer = MetadataWriter.of(system.service, "shop")
        self.accepted = 0
        self.done = Done()
        self.submitting = trio.Lock()

    async def start(self, producer: Producer, consuming: ChannelClient, crashes: Crashes) -> None:
        """Start the actors. They stop in reverse order, so each one outlasts those that send to it."""
        (self.folder / "tubes").mkdir()
        tubes = TubeSettings(directory=self.folder / "tubes")
        await self.system.supervise(
            one_for_one(max_restarts=10, backoff=Backoff(0.05)),
            Child(crashes.wrap(LeaseKeepalive), self.leases, name="keepalive"),
            Child(crashes.wrap(MetadataIo), self.writer, name="writer"),
            Child(ChannelWorker(consuming, "orders", self.record, concurrency=8), name="recorder"),
            Child(partial(crashes.wrap(TubeServer), listeners=[self.listener]), tubes, name="tubes"),
            Child(TubeWorker(self.address, "default", partial(self.forward, producer)), name="forwarder"),
            Child(crashes.wrap(ScheduledTask), Schedule("intake", self.accept, FixedRate(0.05)), name="intake"),
            name="shop",
        )

    async def accept(self) -> None:
        """Put the next order into the tube. After a crash, the next run tries the same order again."""
        if await self.store.get(OPEN) is not None:
            with suppress(TubeDisconnected):
                async with await TubeClient.connect(self.address) as tubes:
                    # The delay keeps orders in the tube, so a crash always has some to lose.
                    await tubes.put(b"%d" % (self.accepted + 1), delay=1)
                    self.accepted += 1

    async def forward(self, producer: Producer, job: TubeJob) -> None:
        """Move an order to the channel. The worker deletes the job when this returns."""
        await producer.put(int(job.body))

    async def record(self, message: Message) -> None:
        """Add an order to the file. The worker acknowledges the message when this returns, or else retries it."""
        self.done.add(message.decode(int))
        writer = self.system.find("/shop/writer", MetadataIo)
        async with self.submitting:  # Otherwise another handler's older copy could reach the writer after this one.
            receipt = await writer.ask(SubmitNext("done", self.folder / "done", self.done.to_json()))
        assert isinstance(receipt, MetadataReceipt), receipt
        await receipt.durable()

    async def recorded(self) -> Done:
        """Read the completed orders from disk."""
        try:
            _, data = await trio.to_thread.run_sync(read_envelope, LocalFiles(), self.folder / "done")
        except EnvelopeMissing:
            return Done()
        return Done.from_json(data)


# -- the crashes and checks


class Crashes:
    """Crashes actors on request, with the test kit's fault injection. A real service has none of this."""

    def __init__(self, store: MemoryStore) -> None:
        self.connections = {"ProducerActor": store.client("producing"), "ConsumerActor": store.client("consuming")}
        self.plans: dict[str, FaultPlan] = {}

    def wrap[A: Actor[Any]](self, actor: type[A]) -> type[A]:
        """Return a subclass of `actor` that `crash` can crash once."""
        plan = self.plans[actor.__name__] = FaultPlan(seed=0, limit=1)
        return plan.wrap(actor)

    def crash(self, system: System, body: str) -> None:
        """Make the actor of the class named `body` raise an exception in its next message or store write."""
        if body in self.connections:
            self.connections[body].faults.next("commit", "error", error=RuntimeError("Injected crash in a store write"))
            return
        self.plans[body].odds["crash"] = 1
        match body:  # these three get no messages otherwise
            case "LeaseKeepalive":
                system.find("/shop/keepalive", LeaseKeepalive).tell(keepalive.GetSnapshot())
            case "TubeServer":
                system.find("/shop/tubes", TubeServer).tell(GetAddresses())
            case "ScheduledTask":
                system.find("/shop/intake", ScheduledTask).tell(scheduled.GetSnapshot())
            case _:
                pass


async def crash_and_recover(shop: Shop, crashes: Crashes, body: str) -> ActorDump:
    """Crash an actor, and return its snapshot once it has restarted and orders are flowing again."""

    def restarted() -> ActorDump | None:
        return next((one for one in shop.system.dump().actors if one.body == body and one.generation > 1), None)

    crashes.crash(shop.system, body)
    actor = await eventually(restarted, within=PATIENCE)
    assert actor is not None
    accepted, done = shop.accepted, len(shop.done)
    await eventually(lambda: shop.accepted > accepted + 5 and len(shop.done) > done + 5, within=PATIENCE)
    return actor


async def crash_all(shop: Shop, crashes: Crashes) -> None:
    """Crash each component under load. Raises `AssertionError` unless all recover and no accepted order is lost."""
    await eventually(lambda: shop.done, within=PATIENCE)
    renewals = math.inf
    for component, body in COMPONENTS.items():
        with trio.CancelScope(shield=True):  # Ctrl-C takes effect between two crashes
            actor = await crash_and_recover(shop, crashes, body)
            show(f"{component} crashed and recovered: {actor.path}, {actor.error}")
        renewals = min(renewals, shop.leases.snapshot().renewals)
        await trio.lowlevel.checkpoint()

    await eventually(lambda: shop.leases.snapshot().renewals > renewals, within=PATIENCE)
    show("the restarted keepalive renewed the lease")

    lost = accepted = list(range(1, shop.accepted + 1))
    with trio.move_on_after(PATIENCE):
        while lost:
            await trio.sleep(0.1)
            recorded = await shop.recorded()
            lost = [order for order in accepted if order not in recorded]
    show(f"{len(lost)} orders were lost in the crashes")
    assert not lost, f"These orders were lost: {lost}"


async def check_after_shutdown(shop: Shop, payloads: MemoryPayloads) -> None:
    """Reopen the file, the tube and the channel.

    Raises `AssertionError` unless each accepted order is in one of them.
    """
    recorded = await shop.recorded()
    missing = {order for order in range(1, shop.accepted + 1) if order not in recorded}
    unfinished = len(missing)
    settings = TubeSettings(directory=shop.folder / "tubes")
    async with open_system(name="check") as system:
        server = await system.spawn(partial(TubeServer, listen=[("127.0.0.1", 0)]), settings)
        async with await TubeClient.connect((await server.ask(GetAddresses()))[0]) as tubes:
            await tubes.kick(shop.accepted)  # ends the delays
            for _ in range(int((await tubes.stats())["current-jobs-ready"])):
                missing.discard(int((await tubes.reserve()).body))
    async with open_channels(shop.store, payload=payloads) as client, client.consumer("orders") as orders:
        with trio.move_on_after(PATIENCE):
            for _ in range((await client.channel("orders")).messages):
                message = await orders.get()
                missing.discard(message.decode(int))
                await message.ack()
    done, queued = shop.accepted - unfinished, unfinished - len(missing)
    show(f"{shop.accepted} orders accepted: {done} in the file, {queued} still queued, {len(missing)} lost")
    assert not missing, f"These orders were lost: {sorted(missing)}"


# -- the program


async def cancel_at_signal(scope: trio.CancelScope, task_status: trio.TaskStatus[None]) -> None:
    """Replace the runtime's signal handling, which could start the shutdown in the middle of an injected crash."""
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
        task_status.started()
        await anext(signals)
        scope.cancel()


async def serve_dashboard(system: System, port: int, token_file: Path) -> None:
    """Print a link that signs in. Without the token, the dashboard shows only names and counters."""
    token = secrets.token_urlsafe()
    await trio.Path(token_file).touch(0o600)
    await trio.Path(token_file).write_text(token)
    page = await system.spawn(LivePage, PageSettings(port=port, admin_token_file=token_file), name="dashboard")
    host, port = await page.ask(GetAddress())
    show(f"the dashboard is at http://{host}:{port}/#token={token}")


async def open_shop(context: ServiceContext, seconds: float, dashboard: int | None, folder: Path) -> None:
    store, payloads = MemoryStore(), MemoryPayloads()
    crashes, end = Crashes(store), trio.current_time() + seconds
    # Each channel client has its own store connection, as it would in a process of its own.
    channels = partial(open_channels, payload=payloads)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        async with (
            open_system(context, name="shop", shutdown_within=SHUTDOWN_TIMEOUT) as system,
            channels(crashes.connections["ProducerActor"], instance="producing", system=system) as producing,
            channels(crashes.connections["ConsumerActor"], instance="consuming", system=system) as consuming,
        ):
            shop, producer = Shop(system, store, folder, listener), await producing.open_producer("orders")
            await shop.start(producer, consuming, crashes)
            # Losing the lease raises LeaseLost here.
            async with await shop.leases.grant(store, TTL, label="shop") as lease, trio.open_nursery() as running:
                await running.start(cancel_at_signal, running.cancel_scope)
                await store.put(OPEN, b"come in", lease=lease.lease_id)
                show(f"the shop is open; beanstalkd clients can connect to {shop.address}")
                if dashboard is not None:
                    await serve_dashboard(system, dashboard, folder / "admin-token")
                await crash_all(shop, crashes)
                await trio.sleep_until(end)
                running.cancel_scope.cancel()
            system.drain()  # the channel clients now stay open until the workers have finished
    show(str(system.report))
    await check_after_shutdown(shop, payloads)


def show(text: str) -> None:
    print(text, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m examples.everything", description="Crash six kinds of actors.")
    parser.add_argument(
        "--seconds",
        type=float,
        help="run time, extended until the checks finish (default: 5; no limit with --dashboard)",
    )
    parser.add_argument(
        "--dashboard", type=int, nargs="?", const=0, metavar="PORT", help="serve the dashboard (default: any free port)"
    )
    options = parser.parse_args()
    seconds = options.seconds
    if seconds is None:
        seconds = 5 if options.dashboard is None else math.inf
    with tempfile.TemporaryDirectory(prefix="tenure-") as folder:
        runtime = Runtime.plan(
            RuntimeConfig(name="everything", shutdown_within=SHUTDOWN_TIMEOUT, signals=False)
        ).build()
        report = runtime.run(open_shop, seconds, options.dashboard, Path(folder))
    return 0 if report.is_healthy() else 1


if __name__ == "__main__":
    logging.disable(logging.ERROR)  # hide the tracebacks of the injected crashes
    sys.exit(main())
