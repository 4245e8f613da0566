"""A remote actor's messages arrive before its termination notice."""

import gc
import random
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest
import trio

from actors import Actor, Inbox, Mailbox, Ref, Terminated, handles
from actors.node import in_process
from actors.testing import eventually, open_test_system
from tests._scale import scaled
from tests.actors._policies import policies
from tests.actors.node._pair import open_pair
from tests.actors.node._ref_actors import Line, produce
from transport.link import LinkSettings


@dataclass
class Ended:
    pass


class Collector(Actor[Line | Ended | Terminated]):
    """Logs what it receives, once `gate` is set."""

    def __init__(self):
        self.log = []
        self.gate = trio.Event()

    @handles(Line)
    async def line(self, msg):
        await self.gate.wait()
        self.log.append(msg.text)

    @handles(Terminated)
    def terminated(self, msg):
        self.log.append("end")

    @handles(Ended)
    def ended(self, msg):
        self.log.append("end")

    async def finish(self):
        self.gate.set()
        await eventually(lambda: "end" in self.log, within=60)
        await trio.sleep(0.2)
        return self.log


def numbers(count):
    return [*map(str, range(count)), "end"]


async def burst(inbox: Inbox[Line], collector: Ref[Line], count: int, size: int) -> None:
    """Tell numbered lines after a first message, and finish."""
    await anext(aiter(inbox))
    for number in range(count):
        collector.tell(Line(str(number), bytes(size)))


async def spawn_collector(system, mailbox):
    """Return a collector that is busy with a first line, which it does not log."""
    collector = Collector()
    ref = await system.spawn(collector, mailbox=mailbox)
    ref.tell(Line("busy"))
    await eventually(lambda: not ref.depth)
    return collector, ref


@asynccontextmanager
async def open_worker(count, size=0, *, mailbox=None, **options):
    """Yield a pair of nodes, a collector on a, and the local and remote refs of a worker on b."""
    async with open_pair(**options) as pair:
        collector, ref = await spawn_collector(pair.here, mailbox)
        pair.a.export(ref, "collector")
        worker = await pair.there.spawn(burst, await pair.b.find("collector", Collector, at="a"), count, size)
        pair.b.export(worker, "worker")
        yield pair, collector, worker, await pair.find("worker", burst)


async def reconnect_after(pair, worker):
    """Let the worker run and finish while there is no link."""
    pair.cable.cut()
    await eventually(lambda: not pair.a.others and not pair.b.others)
    worker.tell(Line("go"))
    await worker.wait_stopped()
    pair.cable.plug()


@pytest.mark.parametrize("as_", [None, Ended()])
@pytest.mark.parametrize("limit", [1, 1000])
@pytest.mark.parametrize("size", [0, 100_000])
async def test_the_notice_follows_the_messages(autojump_clock, size, limit, as_):
    async with open_worker(10, size, mailbox=Mailbox(limit=limit)) as (_, collector, _, remote):
        collector.context.watch(remote, as_=as_)
        remote.tell(Line("go"))
        await remote.wait_stopped()
        assert await collector.finish() == ["busy", *numbers(10)]


@pytest.mark.parametrize("limit", [1, 1000])
@pytest.mark.parametrize("size", [0, 100_000])
async def test_the_notice_follows_the_tells_that_were_buffered_without_a_link(autojump_clock, size, limit):
    options = {"mailbox": Mailbox(limit=limit), "links": LinkSettings(bulk_queue=1 << 20)}
    async with open_worker(200, size, **options) as (pair, collector, worker, remote):
        collector.context.watch(remote)
        await reconnect_after(pair, worker)
        with trio.fail_after(60):  # The exit does not wait for the collector, although it has used all credits.
            assert (await remote.wait_stopped()).kind == "finished"
        assert await collector.finish() == ["busy", *numbers(200)]


@pytest.mark.parametrize("is_linked", [True, False])
async def test_the_notice_of_a_pool_follows_the_messages_of_its_members(autojump_clock, is_linked):
    async with open_pair(links=LinkSettings(bulk_queue=1 << 20)) as pair:
        collector, ref = await spawn_collector(pair.here, Mailbox(limit=3))
        pair.a.export(ref, "collector")
        target = await pair.b.find("collector", Collector, at="a")
        pool = await pair.there.pool(Repeater, target, 30 if not is_linked else 5, size=2)
        pair.b.export(pool, "pool")
        remote = await pair.find("pool", Repeater)
        collector.context.watch(remote)
        if not is_linked:
            pair.cable.cut()
            await eventually(lambda: not pair.a.others and not pair.b.others)
        pool.tell(Line("go"))
        await pool.drain()
        if not is_linked:
            pair.cable.plug()
        await remote.wait_stopped()
        assert await collector.finish() == ["busy", *numbers(30 if not is_linked else 5)]


class Repeater(Actor[Line]):
    def __init__(self, collector, count):
        self.collector, self.count = collector, count

    @handles(Line)
    def line(self, msg):
        for number in range(self.count):
            self.collector.tell(Line(str(number), bytes(100_000)))


async def test_the_notice_follows_a_broadcast_that_exceeds_the_link(autojump_clock):
    async with open_pair(links=LinkSettings(bulk_queue=1 << 20)) as pair:
        collectors = [(await spawn_collector(pair.here, None))[0] for _ in range(40)]
        for collector in collectors:
            pair.a.group("all", Collector).join(collector.context.ref)
        group = pair.b.group("all", Collector)
        await eventually(lambda: len(group.members) == 40)

        async def announce(inbox: Inbox[Line]):
            await anext(aiter(inbox))
            group.broadcast(Line("0", bytes(100_000)))

        pair.b.export(await pair.there.spawn(announce), "announce")
        remote = await pair.find("announce", announce)
        for collector in collectors:
            collector.context.watch(remote)
        remote.tell(Line("go"))
        await remote.wait_stopped()
        await trio.sleep(1)
        for collector in collectors:
            assert await collector.finish() == ["busy", *numbers(1)]


async def test_a_late_watch_waits_for_the_queued_messages(autojump_clock):
    async with open_worker(10, mailbox=Mailbox(limit=3)) as (_, collector, _, remote):
        remote.tell(Line("go"))
        await remote.wait_stopped()
        collector.context.watch(remote)
        assert await collector.finish() == ["busy", *numbers(10)]


async def test_the_notice_of_a_lost_node_follows_what_has_arrived(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn"]}) as pair:
        collector, ref = await spawn_collector(pair.here, Mailbox(limit=3))
        pair.b.allow(stay)
        remote = await pair.a.spawn_on("b", stay, ref)
        collector.context.watch(remote)
        await trio.sleep(1)
        pair.cable.cut()
        assert (await remote.wait_stopped()).kind == "lost"
        assert await collector.finish() == ["busy", *numbers(10)]


async def stay(inbox: Inbox[Line], collector: Ref[Line]) -> None:
    await produce(inbox, collector, 10, waits=False)
    async for _ in inbox:
        pass


@pytest.mark.parametrize("policy", policies(without=("wait",)).values())
async def test_the_notice_is_never_dropped(autojump_clock, policy):
    async with open_worker(10, mailbox=Mailbox(limit=2, policy=policy)) as (_, collector, _, remote):
        collector.context.watch(remote)
        remote.tell(Line("go"))
        await remote.wait_stopped()
        kept = ["8", "9"] if policy == "drop_oldest" else ["0", "1"]
        assert await collector.finish() == ["busy", *kept, "end"]


async def test_the_notice_overtakes_the_messages_of_other_senders(autojump_clock):
    async with open_worker(2) as (pair, collector, worker, remote):
        collector.context.watch(remote)
        worker.tell(Line("go"))
        await eventually(lambda: collector.context.ref.depth == 2)
        (await pair.b.find("collector", Collector, at="a")).tell(Line("other"))
        await trio.sleep(1)
        assert await collector.finish() == ["busy", *numbers(2), "other"]


async def test_an_actor_that_finishes_before_its_spawn_is_answered(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn"]}) as pair:
        collector, ref = await spawn_collector(pair.here, None)
        pair.b.allow(produce)
        remote = await pair.a.spawn_on("b", produce, ref, 10, False)
        await remote.wait_stopped()
        collector.context.watch(remote)
        assert await collector.finish() == ["busy", *numbers(10)]


async def test_an_unknown_sender_that_has_stopped_is_reported_as_stopped(autojump_clock):
    async with open_pair() as pair:
        senders = []

        async def record(inbox: Inbox[Line]):
            async for _ in inbox:
                senders.append(inbox.context.sender)  # noqa: PERF401

        pair.a.export(await pair.here.spawn(record), "record")
        worker = await pair.there.spawn(burst, await pair.b.find("record", record, at="a"), 2, 0, name="worker")
        await reconnect_after(pair, worker)
        await eventually(lambda: len(senders) == 2, within=60)
        assert senders[0] is senders[1]
        assert (senders[0].path, (await senders[0].wait_stopped()).kind) == ("//b/worker", "finished")


@pytest.mark.tenure_simulation(seeds=scaled(4, 40), check_replay=False)
async def test_the_order_holds_while_one_link_replaces_another(simulation):
    async with open_pair(plugged=False) as pair:
        pair.cable.plug(turned=True, max_delay=0.05)
        collector, ref = await spawn_collector(pair.here, None)
        pair.a.export(ref, "collector")
        target = await pair.b.find("collector", Collector, at="a")
        pair.b.export(await pair.there.spawn(burst, target, 20, random.choice((0, 150_000))), "worker")
        remote = await pair.find("worker", burst)
        collector.context.watch(remote)
        remote.tell(Line("go"))
        pair.cable.plug(max_delay=random.choice((0.001, 0.01)))
        await trio.sleep(0.05)
        gc.collect(1)
        await remote.wait_stopped()
        assert await collector.finish() == ["busy", *numbers(20)]


@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize("waits", [False, True])
async def test_the_notice_of_a_proxy_follows_the_messages_of_its_actor(autojump_clock, waits, is_full):
    async with open_pair(b_grants={"a": ["spawn"]}) as pair:
        pair.b.allow(produce)
        await check_proxy(pair.here, pair.a.remote(produce, at="b"), waits, is_full)


@pytest.mark.system
@pytest.mark.parametrize(("waits", "is_full"), [(False, False), (True, False), (True, True)])
async def test_the_notice_of_a_child_process_follows_its_messages(waits, is_full):
    async with open_test_system(shutdown_within=60) as system:
        await check_proxy(system, in_process(produce), waits, is_full)


async def check_proxy(system, factory, waits, is_full):
    collector, ref = await spawn_collector(system, Mailbox(limit=1 if is_full else 100))
    ref.tell(Line("local"))
    proxy = await system.spawn(factory, ref, 10, waits)
    collector.context.watch(proxy)
    if waits:
        proxy.tell(Line("go"))
    await proxy.wait_stopped()
    assert await collector.finish() == ["busy", "local", *numbers(10)]


async def test_unwatch_withdraws_the_held_notice_of_a_proxy(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn"]}) as pair:
        pair.b.allow(produce)
        collector, ref = await spawn_collector(pair.here, None)
        proxy = await pair.here.spawn(pair.a.remote(produce, at="b"), ref, 2, False)
        await proxy.wait_stopped()
        collector.context.watch(proxy)
        collector.context.unwatch(proxy)
        collector.gate.set()
        await ref.drain()
        assert collector.log == ["busy", "0", "1"]
