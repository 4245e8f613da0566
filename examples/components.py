"""Run an order service that is built from the six components, until SIGTERM or Ctrl-C.

    tenure run examples.components:serve

An order takes the path below. The service needs no server, and keeps its data in `shop-data/`.

    scheduled task -> tube owner -> producer -> channel -> consumer -> metadata writer -> file
"""

from __future__ import annotations

import json
import math
from collections import deque
from pathlib import Path
from uuid import uuid4

from actors import Backoff, Child, Inbox, System, one_for_one
from actors.keepalive import LeaseKeepalive
from actors.metadata_io import MetadataIo
from actors.mq import ChannelWorker, Message, open_channels
from actors.scheduled import ScheduledTask
from actors.tubes import TubeClient, TubeJob, TubeServer, TubeSettings, TubeWorker
from leases import Leases, open_store
from lifecycle import FixedRate, MetadataReceipt, MetadataWriter, Schedule

DATA = Path("shop-data")
ADDRESS = f"unix:{DATA}/tubes.sock"


def tube_server() -> TubeServer:
    return TubeServer(TubeSettings(directory=DATA / "tubes"), listen=[(ADDRESS, 0)])


async def announce(inbox: Inbox[None], leases: Leases) -> None:
    """Publish the shop's address in a key that expires after this process has ended."""
    lease = await inbox.context.enter(await leases.grant(ttl=10))
    await leases.store.put("shop/address", ADDRESS.encode(), lease=lease.lease_id)
    async for _ in inbox:  # No messages arrive. The loop ends when the actor is asked to stop.
        pass


async def take_order() -> None:
    order = uuid4().hex
    async with await TubeClient.connect(ADDRESS) as tubes:
        await tubes.put(order.encode())
        print("accepted", order, flush=True)


async def serve(system: System) -> None:
    (DATA / "tubes").mkdir(parents=True, exist_ok=True)
    writer = MetadataWriter.of(system.service, "shop")
    saved = await writer.load("recent", DATA / "recent")
    recent = deque[str](json.loads(saved.data) if saved else [], maxlen=100)

    async def record(message: Message) -> None:
        if (order := message.decode(str)) not in recent:  # A crash can deliver an order twice.
            recent.append(order)
        receipt = writer.submit_next("recent", DATA / "recent", json.dumps(list(recent)).encode())
        assert isinstance(receipt, MetadataReceipt), receipt
        await receipt.durable()
        print("recorded", order, flush=True)

    async with open_store(f"sqlite:{DATA}/shop.db") as store, open_channels(store, system=system) as channels:
        leases = Leases(store)
        producer = await channels.open_producer("orders", retention=math.inf)  # 4

        async def forward(job: TubeJob) -> None:
            await producer.put(job.body.decode())

        await system.supervise(
            one_for_one(max_restarts=20, within=60, backoff=Backoff(0.1, max=30)),
            Child(LeaseKeepalive, leases.manager, name="keepalive"),  # 1
            Child(MetadataIo, writer, name="writer"),  # 2
            Child(ChannelWorker(channels, "orders", record, retention=math.inf), name="recorder"),  # 5
            Child(tube_server, name="tubes"),  # 3
            Child(TubeWorker(ADDRESS, "default", forward), name="forwarder"),
            Child(ScheduledTask, Schedule("intake", take_order, FixedRate(0.5)), name="intake"),  # 6
            Child(announce, leases, name="announcer"),
            name="shop",
        )
        await system.wait_stopped()
