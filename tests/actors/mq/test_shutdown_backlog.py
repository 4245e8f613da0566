"""A shutdown lets accepted work open producers, and does not count its own refusals against a job."""

import math
from collections import Counter
from contextlib import suppress

import pytest
import trio

from actors import Actor, Child, Request, handles, one_for_one, open_system
from actors.mq import ChannelWorker, ClientClosed, open_channels
from leases import MemoryStore


async def put(client, name):
    async with client.producer(name, retention=math.inf) as producer:
        await producer.put(name)


class Router(Actor[int | str]):
    def __init__(self, client):
        self.client = client

    async def started(self):
        self.context.send_after(0.5, "tick")

    @handles(int)
    async def route(self, number):
        await trio.sleep(0.2)
        await put(self.client, f"handler-{number}")

    @handles(str)
    async def tick(self, _):
        await put(self.client, "tick")

    async def stopping(self, reason):
        await put(self.client, "hook")


@pytest.mark.parametrize("is_supervised", [False, True])
async def test_handlers_and_hooks_can_open_a_producer(autojump_clock, is_supervised):
    async with MemoryStore() as store:
        async with open_system() as system, open_channels(store.client("a"), system=system) as client:
            start = (await system.supervise(one_for_one())).start
            router = await (start(Child(Router, client)) if is_supervised else system.spawn(Router, client))
            for number in range(4):
                router.tell(number)
            await trio.sleep(0.55)
            system.drain()
            await system.wait_stopped()
        async with open_channels(store.client("b")) as client:
            stored = {channel.name: channel.messages for channel in await client.channels()}
    assert stored == dict.fromkeys(["handler-0", "handler-1", "handler-2", "handler-3", "tick", "hook"], 1)
    assert system.report.is_healthy()


async def test_first_producer_can_open_late_and_other_code_is_refused(autojump_clock):
    async def attempt(name, open_endpoint):
        await trio.sleep(1)
        try:
            await open_endpoint("events")
            opened.append(name)
        except ClientClosed:
            refused.append(name)

    async def actor(inbox):
        inbox.context.start_soon(attempt, "task", client.open_producer)
        async for _ in inbox:
            await attempt("consumer", client.open_consumer)
            await attempt("handler", client.open_producer)

    opened, refused = [], []
    async with open_system() as system, open_channels("embedded:", system=system) as client:
        (await system.spawn(actor)).tell(None)
        await trio.sleep(0.1)
        system.drain()
        await attempt("main", client.open_producer)
        await system.wait_stopped()
    assert (opened, sorted(refused)) == (["handler"], ["consumer", "main", "task"])


@pytest.mark.parametrize(("pause", "expected"), [(0.01, 8), (0.4, 3), (2, 1)])
async def test_refusal_ends_a_loop_that_reopens_a_producer(autojump_clock, pause, expected):
    async def forwarder(inbox):
        async for feed in inbox:
            with suppress(ClientClosed):
                for _ in range(8):
                    await trio.sleep(pause)
                    await put(client, "events")
                    forwarded[feed] += 1

    forwarded = Counter()
    async with open_system() as system, open_channels("embedded:", system=system) as client:
        ref = await system.spawn(forwarder)
        ref.tell("first")
        ref.tell("second")
        system.drain()
        await system.wait_stopped()
    assert forwarded == {"first": expected, "second": expected}
    assert system.report.is_healthy()


async def test_job_can_reopen_a_producer_until_it_ends(autojump_clock):
    async def export(message):
        for step in range(5):
            await trio.sleep(2)
            await put(client, "progress")
            steps.append(step)

    steps = []
    async with open_system() as system, open_channels("embedded:", system=system) as client:
        await put(client, "exports")
        await system.spawn(ChannelWorker(client, "exports", export, retention=math.inf))
        await trio.sleep(1)
        system.drain()
        await system.wait_stopped()
    assert steps == list(range(5))


class Step(Request[None]):
    pass


class Progress(Actor[Step]):
    @handles(Step)
    def step(self, message):
        pass

    async def stopping(self, reason):
        """Make a shutdown stop this actor at its cutoff."""


@pytest.mark.parametrize("recipient", ["actor", "supervised", "pool"])
@pytest.mark.parametrize("is_async", [True, False])
async def test_job_that_outlasts_an_actor_in_needs_uses_no_delivery(mock_clock, caplog, recipient, is_async):
    async def export(message):
        await trio.sleep(25)
        await progress.ask(Step())

    def export_in_thread(message):
        trio.from_thread.run(trio.sleep, 25)
        trio.from_thread.run(progress.ask, Step())

    mock_clock.autojump_threshold = 0 if is_async else 0.001
    settings = {"retention": math.inf, "max_deliveries": 1}
    async with MemoryStore() as store:
        async with open_system() as system, open_channels(store.client("a"), system=system) as client:
            if recipient == "supervised":
                progress = await (await system.supervise(one_for_one())).start(Child(Progress))
            else:
                progress = await (system.pool(Progress, size=2) if recipient == "pool" else system.spawn(Progress))
            async with client.producer("exports", **settings) as producer:
                await producer.put("export")
            worker = ChannelWorker(client, "exports", export if is_async else export_in_thread, **settings)
            await system.supervise(one_for_one(), Child(worker), needs=[progress])
            await trio.sleep(1)
            system.drain()
            await system.wait_stopped()
        async with open_channels(store.client("b")) as client, client.consumer("exports") as consumer:
            assert await client.dead_letters("exports") == ()
            assert (await consumer.get()).deliveries == 1
    assert "so the job returns to its queue" in caplog.text


@pytest.mark.parametrize("cause", ["stopped before the shutdown", "other error in the shutdown"])
async def test_other_failures_still_use_a_delivery(autojump_clock, cause):
    async def export(message):
        if cause == "stopped before the shutdown":
            await progress.stop()
            await progress.ask(Step())
        await trio.sleep(2)
        raise KeyError

    settings = {"retention": math.inf, "max_deliveries": 1}
    async with MemoryStore() as store:
        async with open_system() as system, open_channels(store.client("a"), system=system) as client:
            progress = await system.spawn(Progress)
            async with client.producer("exports", **settings) as producer:
                await producer.put("export")
            await system.spawn(ChannelWorker(client, "exports", export, **settings))
            await trio.sleep(1)
            system.drain()
            await system.wait_stopped()
        async with open_channels(store.client("b")) as client:
            assert len(await client.dead_letters("exports")) == 1
