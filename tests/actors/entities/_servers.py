"""Simulated processes that serve entities."""

from contextlib import AsyncExitStack

import outcome
import trio

from actors import InvalidSetting, one_for_one, open_system
from actors.entities import EntitySettings, open_entities
from actors.node import Cluster, Node, NodeSettings
from leases import Leases, open_store

from ._journal import Journal, in_order

TTL = 5
REBALANCING = 12
"""Seconds after which a new host has its share of the partitions."""
KEYS = [f"key{number}" for number in range(24)]


class Server:
    """A simulated process that runs the test's functions on its own host. Without `links`, it has no cluster."""

    def __init__(self, name, types=(Journal,), store="postgresql://store/app", links=True, **settings):
        self.name, self.types, self.links = name, types, links
        self.options = {"store": store, "settings": EntitySettings(**settings)}
        self.jobs, self.entities, self.error, self.is_stopping = [], None, None, False

    async def start(self, simulation):
        self.host = await simulation.start_host(self.name, self._main)
        await trio.sleep(1)
        return self

    async def _main(self):
        async with AsyncExitStack() as stack:
            coordination = await stack.enter_async_context(open_store("etcd://store:2379"))
            system, cluster = await stack.enter_async_context(open_system()), None
            if self.links:
                settings = NodeSettings(self.name, listen=[f"tcp://{self.name}:7000"], token="x" * 16, insecure=True)
                cluster = Cluster(Node(settings), Leases(coordination), ttl=TTL)
                await system.supervise(one_for_one(), *cluster.children())
            try:
                async with (
                    open_entities(system, *self.types, cluster=cluster, **self.options) as self.entities,
                    trio.open_nursery() as nursery,
                ):
                    while not self.is_stopping:
                        while self.jobs:
                            nursery.start_soon(self.jobs.pop(0))
                        await trio.sleep(0.1)
            except InvalidSetting as error:
                self.error = error
        assert system.report.is_healthy(), system.report.render()

    async def run(self, function):
        results = []

        async def job():
            results.append(await outcome.acapture(function, self.entities))

        self.jobs.append(job)
        while not results:  # noqa: ASYNC110 (hosts cannot share Trio primitives)
            await trio.sleep(0.1)
        return results[0].unwrap()

    async def ask_all(self, message, keys=KEYS, **options):
        return await self.run(
            lambda entities: in_order(*(entities.ref(self.types[-1], key).ask(message, **options) for key in keys))
        )

    async def stop(self):
        self.is_stopping = True
        while self.host.state != "down":  # noqa: ASYNC110
            await trio.sleep(0.1)
        self.is_stopping = False

    async def restart(self):
        await self.stop()
        await self.host.restart()
        await trio.sleep(1)

    @property
    def partitions(self):
        return self.entities.snapshot().types[-1].partitions


async def start(simulation, names, *types, **options):
    """Start servers, and wait until they have shared the partitions."""
    servers = [await Server(name, types or [Journal], **options).start(simulation) for name in names]
    await trio.sleep(REBALANCING if len(names) > 1 else 0)
    return servers


def each(value):
    return [value] * len(KEYS)


def counting(runs):
    """Return a journal that appends its key to `runs` whenever a script starts, and checks that none overlap."""
    running = set()

    class Counting(Journal):
        async def script(self, msg):
            assert self.key not in running
            running.add(self.key)
            runs.append(self.key)
            try:
                return await super().script(msg)
            finally:
                running.remove(self.key)

    return Counting
