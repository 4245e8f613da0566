"""Routers avoid the members on a node that is shutting down."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import trio

from actors import Actor, ActorStopped, Group, Mailbox, Ref, method
from actors.node import Node, NodeActor, NodeSettings
from actors.testing import open_test_system
from tests.actors.node._pair import ControlledConnection

KEYS = range(20)
ROUTES = {
    "round_robin": Group.round_robin,
    "least_loaded": Group.least_loaded,
    "hash_by": lambda group: group.hash_by(lambda msg: msg.key),
}


class Worker(Actor):
    def __init__(self, node, log):
        self.node, self.log = node, log

    @method
    async def work(self, key: int, number: int = 0, seconds: float = 0) -> str:
        await trio.sleep(seconds)
        self.log.append((self.node, key, number))
        return self.node

    @method
    async def items(self, key: int) -> AsyncIterator[str]:
        yield self.node

    @method
    async def call_back(self, front: Ref) -> None:
        await trio.sleep(1)
        self.log.append(await front.ask(Front.route()))


class Front(Actor):
    def __init__(self, router):
        self.router = router

    @method
    async def route(self) -> str:
        for key in KEYS:
            await self.router.send(Worker.work(key))
        return "routed"


@asynccontextmanager
async def deployment(names=("old", "new"), *, backlog=10, max_delay=0):
    """Yield a front node with a group of one worker on each other node. `old` takes `backlog` seconds to shut down."""
    log, stops, cables, workers = [], {name: trio.Event() for name in names}, {}, {}
    front = Node(NodeSettings("front"))

    async def serve(name):
        async with open_test_system(shutdown_within=60) as system:
            node = Node(NodeSettings(name))
            await system.spawn(NodeActor, node)
            workers[name] = await system.spawn(Worker, name, log, name="worker", mailbox=Mailbox(limit=10))
            node.group("workers", Worker).join(workers[name])
            node.export(workers[name], "worker")
            cables[name] = ControlledConnection(nursery, front, node, sockets=False)
            cables[name].plug(max_delay=max_delay)
            other = await system.spawn(Worker, name, [])
            await stops[name].wait()
            other.tell(Worker.work(0, seconds=backlog if name == "old" else 0))

    async with trio.open_nursery() as nursery, open_test_system() as system:
        await system.spawn(NodeActor, front)
        group = front.group("workers", Worker)
        for name in names:
            nursery.start_soon(serve, name)
        await trio.sleep(3)
        yield SimpleNamespace(
            system=system, front=front, group=group, log=log, cables=cables, workers=workers, deploy=stops["old"].set
        )
        for stop in stops.values():
            stop.set()


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("is_distributed", [True, False])
async def test_routers_choose_the_other_node(autojump_clock, route, is_distributed):
    async with deployment() as site:
        group = site.group if is_distributed else Group("found")
        for name in () if is_distributed else ("old", "new"):
            group.join(await site.front.find("worker", Worker, at=name))
        router = ROUTES[route](group)
        site.deploy()
        await trio.sleep(1)
        for key in KEYS:
            assert await router.ask(Worker.work(key), timeout=0.5) == "new"
            await router.send(Worker.work(key))
            router.tell(Worker.work(key))
            async with router.stream(Worker.items(key)) as items:
                assert [item async for item in items] == ["new"]
        assert [node for node, *_ in site.log] == ["new"] * 3 * len(KEYS)
        assert group.broadcast(Worker.work(-1)) == 2
        await trio.sleep(1)
        assert ("old", -1, 0) in site.log


@pytest.mark.parametrize("route", ROUTES)
async def test_an_ask_that_crosses_the_news_goes_to_the_other_node(autojump_clock, route):
    async with deployment(max_delay=0.05) as site, trio.open_nursery() as nursery:
        router = ROUTES[route](site.group)
        for number in range(60):
            if number == 30:
                site.deploy()
            nursery.start_soon(router.ask, Worker.work(number % 20, number))
            await trio.sleep(0.003)
    assert sorted(number for *_, number in site.log) == list(range(60))


async def test_keys_move_only_after_the_backlog_of_their_member(autojump_clock):
    async with deployment(backlog=20) as site:
        router, began = ROUTES["hash_by"](site.group), trio.current_time()
        key = next(key for key in KEYS if router.pick(Worker.work(key)).path == "//old/worker")
        for number in range(3):
            await router.send(Worker.work(key, number, seconds=1))
        site.deploy()
        await trio.sleep(0.5)
        router.tell(Worker.work(key, 3))
        with pytest.raises(trio.TooSlowError):
            await router.ask(Worker.work(key, -1), timeout=1)
        await router.send(Worker.work(key, 4))
        await router.ask(Worker.work(key, 5))
        assert site.log == [("old" if number < 4 else "new", key, number) for number in range(6)]
        assert trio.current_time() - began < 3.5


async def test_a_sender_does_not_wait_for_a_member_that_waits_for_it(autojump_clock):
    async with deployment() as site:
        front = await site.system.spawn(Front, ROUTES["hash_by"](site.group))
        (await site.front.find("worker", Worker, at="old")).tell(Worker.call_back(front))
        await trio.sleep(0.1)
        site.deploy()
        await trio.sleep(5)
        assert "routed" in site.log
        assert len(site.log) == len(KEYS) + 1


async def test_a_send_waits_for_a_full_member_instead_of_choosing_a_draining_one(autojump_clock):
    async with deployment() as site:
        router = site.group.round_robin()
        site.deploy()
        await trio.sleep(1)
        await router.send(Worker.work(0, seconds=1))
        for _ in range(1100):
            await router.send(Worker.work(0))
        await router.ask(Worker.work(0))
        assert [node for node, *_ in site.log] == ["new"] * 1102


async def test_the_news_is_repeated_after_a_reconnect(autojump_clock):
    async with deployment() as site:
        site.cables["old"].cut()
        site.deploy()
        await trio.sleep(0.2)
        site.cables["old"].plug()
        await trio.sleep(0.2)
        router = site.group.round_robin()
        assert len(site.group.members) == 2
        assert {router.pick(None).path for _ in range(4)} == {"//new/worker"}


@pytest.mark.parametrize("route", ROUTES)
async def test_the_only_node_still_gets_sends_and_refuses_asks(autojump_clock, route):
    async with deployment(["old"]) as site:
        router = ROUTES[route](site.group)
        site.deploy()
        await trio.sleep(1)
        await router.send(Worker.work(1))
        with pytest.raises(ActorStopped):
            await router.ask(Worker.work(2))
    assert site.log == [("old", 1, 0)]
