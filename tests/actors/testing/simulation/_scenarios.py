"""Tenure's distributed guarantees, checked under random faults. The hosts run ordinary application code."""

import itertools
import math
import random
from collections import defaultdict
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import trio

from actors import Actor, ActorError, Child, Inbox, Terminated, handles, one_for_one, open_system
from actors.entities import EntitySettings, open_entities
from actors.mq import MPMC, ChannelError, open_channels
from actors.node import Cluster, Node, NodeSettings
from actors.testing import eventually
from actors.tubes import TubeClient, TubesError, TubeServer, TubeSettings
from leases import NO_LEASE, ClaimLost, CompareFailed, Leases, Put, StoreError, open_leases, open_store
from lifecycle import MetadataTargets, MetadataWriter, RuntimeConfig, open_runtime
from tests.actors.entities._bank import Account, Client, check_history, is_settled, read_statements

ETCD = "etcd://store:2379"
POSTGRESQL = "postgresql://store/bank"
SHUTDOWN_WITHIN = 10
FAULT_SECONDS = 60
RECOVERY_SECONDS = 120


@asynccontextmanager
async def service():
    config = RuntimeConfig(shutdown_within=SHUTDOWN_WITHIN)
    async with open_runtime(config) as context, open_system(context) as system:
        yield system


async def recovers(condition):
    await eventually(condition, within=RECOVERY_SECONDS, poll=1)


async def check_shutdown(simulation, hosts):
    """Stop all hosts. With odd seeds, they can reach neither each other nor the store."""
    if simulation.seed % 2:
        simulation.partition(*([host] for host in hosts), ["store"])
    with trio.move_on_after(SHUTDOWN_WITHIN + 0.001):
        async with trio.open_nursery() as nursery:
            for host in hosts:
                nursery.start_soon(host.stop)
    assert all(host.state == "down" for host in hosts), f"shutdown exceeded its deadline: {hosts}"


async def channel(simulation, url=ETCD, payload_url="redis://store", large=5000):
    """Every accepted message is delivered and was stored once, and puts resume after healing."""
    numbers, accepted, delivered = itertools.count(), [], defaultdict(set)
    settings = {"kind": MPMC, "retention": math.inf}

    async def produce():
        async with (
            service() as system,
            open_channels(url, payload=payload_url, system=system) as kv,
            kv.producer("orders", **settings) as orders,
        ):
            for number in numbers:
                await orders.put(bytes(10 if number % 5 else large), headers={"number": number})
                accepted.append(number)
                await trio.sleep(2)

    async def consume():
        async with (
            service() as system,
            open_channels(url, payload=payload_url, system=system) as kv,
            kv.consumer("orders", **settings) as orders,
        ):
            async for message in orders:
                await trio.sleep(1)
                delivered[message.headers["number"]].add(message.id)
                await message.ack()

    mains = {"producer": produce, "east": consume, "west": consume}
    hosts = [await simulation.start_host(*each, restart_on=(StoreError, ChannelError)) for each in mains.items()]
    await simulation.inject_faults(FAULT_SECONDS)
    count = len(accepted) + 2
    await recovers(lambda: len(accepted) >= count)
    await recovers(lambda: set(accepted[:count]) <= set(delivered))
    assert all(len(ids) == 1 for ids in delivered.values()), "a message was stored twice"
    await check_shutdown(simulation, hosts)


async def claim(simulation, url=ETCD):
    """The store refuses the writes of a stale holder, and a new holder takes over."""
    writes = {}

    async def lead():
        async with open_leases(url) as leases, leases.claim("leader", ttl=5) as held:
            while True:
                # The shield stands for code that is already past its last cancellation check.
                with trio.CancelScope(shield=True):
                    await trio.sleep(1)
                    result = await leases.store.commit([held.compare()], [Put("state", b"", lease=NO_LEASE)])
                    writes[result.revision] = held.token
                await trio.lowlevel.checkpoint()

    for name in "abc":
        await simulation.start_host(name, lead, restart_on=(StoreError, ClaimLost, CompareFailed))
    await simulation.inject_faults(FAULT_SECONDS, interval=5)
    count = len(writes) + 3
    await recovers(lambda: len(writes) >= count)
    tokens = [token for _, token in sorted(writes.items())]
    assert tokens == sorted(tokens), "a stale holder wrote"


@dataclass
class Numbered:
    sender: str
    number: int


class Sink(Actor[Numbered]):
    def __init__(self, received):
        self.received = received

    @handles(Numbered)
    def note(self, msg: Numbered) -> None:
        self.received[msg.sender].append(msg.number)


async def cluster(simulation, url=ETCD):
    """Messages keep per-sender order, each watch gets one `Terminated`, and the mesh forms again."""
    numbers, received, watches, sinks = itertools.count(), defaultdict(list), defaultdict(list), {}
    senders = {}

    async def watcher(inbox: Inbox[Terminated], ref, notices):
        inbox.context.watch(ref)
        async for message in inbox:
            notices.append(message)

    async def main(name, peer):
        me = senders[name] = f"{name} {next(numbers)}"
        async with open_store(url) as store, service() as system:
            node = Node(NodeSettings(name, listen=[f"tcp://{name}:7000"], token=b"x" * 16, insecure=True))
            sinks[name] = await system.spawn(Sink, received)
            node.export(sinks[name], "sink")
            await system.supervise(one_for_one(), *Cluster(node, Leases(store)).children())
            while True:
                with suppress(ActorError):
                    sink, notices = await node.find("sink", Sink, at=peer), []
                    await system.spawn(watcher, sink, notices)
                    watches[me].append(notices)
                    while not notices:
                        for _ in range(3):
                            await sink.send(Numbered(me, next(numbers)))
                        await trio.sleep(1)
                await trio.sleep(1)

    hosts = [
        await simulation.start_host(name, main, name, peer, restart_on=(StoreError, ActorError))
        for name, peer in ("ab", "bc", "ca")
    ]
    await simulation.inject_faults(FAULT_SECONDS)
    mark = next(numbers)
    await recovers(lambda: all(received[me] and received[me][-1] > mark for me in senders.values()))
    hosts[1].crash()
    await recovers(lambda: all(watches[senders["a"]]))
    await check_shutdown(simulation, hosts)
    assert all(each == sorted(set(each)) for each in received.values()), "messages were reordered or duplicated"
    assert all(len(notices) <= 1 for each in watches.values() for notices in each), "a watch fired twice"


async def tube(simulation):
    """Every acknowledged job is delivered, and a deleted job never returns."""
    numbers, accepted, delivered, deleted = itertools.count(), [], set(), set()

    async def serve():
        settings = TubeSettings(directory=Path("/data"), sync="always", file_size=65536)
        async with service() as system:
            await system.supervise(one_for_one(), Child(partial(TubeServer, settings, listen=[("0.0.0.0", 11300)])))
            await system.wait_stopped()

    async def produce():
        async with await TubeClient.connect("server:11300") as client:
            for number in numbers:
                with trio.fail_after(10):
                    await client.put(b"%3000d" % number, delay=3, ttr=10)
                accepted.append(number)
                await trio.sleep(2)

    async def work():
        async with await TubeClient.connect("server:11300") as client:
            while True:
                with trio.fail_after(10):
                    job = await client.reserve()
                    assert int(job.body) not in deleted, "a deleted job returned"
                    delivered.add(int(job.body))
                    await client.delete(job.id)
                    deleted.add(int(job.body))

    server = await simulation.start_host("server", serve)
    for main in (produce, work):
        await simulation.start_host(main.__name__, main, restart_on=(OSError, TubesError, trio.TooSlowError))
    kinds = ["crash", "kill", "pause", "reset", "partition", "one_way_partition", "latency"]
    await simulation.inject_faults(FAULT_SECONDS, hosts=[server], kinds=kinds, interval=5)
    count = len(accepted) + 2
    await recovers(lambda: len(accepted) >= count)
    await recovers(lambda: set(accepted[:count]) <= delivered)
    await check_shutdown(simulation, [server])


async def metadata(simulation):
    """A restart finds the last durable value or a later one."""
    durable, path = [0], Path("/data/offset")

    async def main():
        writer = MetadataWriter("metadata", MetadataTargets())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(writer.run)
            loaded = await writer.load("offset", path)
            found = 0 if loaded is None else int(loaded.data)
            assert found >= durable[-1], "a durable write was lost"
            for value in itertools.count(found + 1):
                await writer.submit_next("offset", path, b"%d" % value).durable()
                durable.append(value)
                await trio.sleep(1)

    await simulation.start_host("a", main)
    await simulation.inject_faults(FAULT_SECONDS, kinds=["crash", "kill", "pause"], interval=4)
    count = len(durable)
    await recovers(lambda: len(durable) > count)


async def bank(simulation, url=ETCD):
    """Entities conserve money, apply requests as reported, serve no stale read, and recover on every host."""
    accounts, ids = [f"account{number}" for number in range(6)], map(str, itertools.count())
    attempts, failed_credits, idle, statements = [], set(), set(), {}
    settings = EntitySettings(partitions=8, max_active=2, idle_timeout=(3, 60)[simulation.seed // 2 % 2])
    is_healed = False

    async def make_requests(client):
        async with trio.open_nursery() as nursery:
            while not is_healed:
                for _ in range(random.randint(1, 3)):
                    nursery.start_soon(client.request)
                await trio.sleep(random.uniform(0, 5))

    async def audit(name, entities):
        idle.add(name)
        await recovers(lambda: len(idle) == len(hosts))
        for _ in range(30):
            if is_settled(found := await read_statements(entities, accounts)):
                break
            await trio.sleep(2)
        statements[name] = found

    async def main(name):
        async with open_store(url) as store, service() as system:
            node = Node(NodeSettings(name, listen=[f"tcp://{name}:7000"], token=b"x" * 16, insecure=True))
            members = Cluster(node, Leases(store), ttl=6)
            await system.supervise(one_for_one(), *members.children())
            if name == "c" and simulation.seed % 4 == 1:
                members = None  # Without links, it asks the others for their partitions.
            options = {"store": POSTGRESQL, "cluster": members, "settings": settings}
            async with open_entities(system, partial(Account, failed_credits), **options) as entities:
                await make_requests(Client(entities, accounts, ids, attempts.append, trio.current_time, (0.2, 30, 30)))
                await audit(name, entities)
                await trio.sleep_forever()

    async def restart_gracefully():
        for _ in range(simulation.seed % 3):
            await trio.sleep(random.uniform(0, FAULT_SECONDS / 4))
            if (host := random.choice(hosts)).state == "running":
                await host.stop()
                if host.state == "down":
                    await host.restart()

    hosts = [await simulation.start_host(name, main, name, restart_on=StoreError) for name in "abc"]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(restart_gracefully)
        await simulation.inject_faults(FAULT_SECONDS / 2, interval=4)
    for host in hosts:
        host.set_clock_skew(600)  # Otherwise, reminders that a fast clock has set take minutes to become due.
    healed_at = trio.current_time()
    await recovers(lambda: any(each.transfer and each.reply and each.started > healed_at for each in attempts))
    is_healed = True
    await recovers(lambda: len(statements) == len(hosts))
    for found in statements.values():
        check_history(attempts, found)
    await check_shutdown(simulation, hosts)


SCENARIOS = {scenario.__name__: scenario for scenario in (channel, claim, cluster, tube, metadata, bank)}
SCENARIOS |= {
    "channel-postgresql": partial(channel, url=POSTGRESQL, payload_url=None, large=2 * 1024**2),
    **{f"{each.__name__}-postgresql": partial(each, url=POSTGRESQL) for each in (claim, cluster, bank)},
}
