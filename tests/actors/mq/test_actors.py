"""Producers, consumers and workers as supervised actors, and their graceful shutdown."""

from contextlib import suppress

import pytest
import trio

from actors import ActorCrashed, Backoff, Child, MessageRefused, one_for_one, open_system
from actors.mq import (
    ChannelWorker,
    GetMessage,
    Outgoing,
    PayloadRefused,
    PutMessages,
    SettingRefused,
    channels,
    open_channels,
)
from leases import MemoryStore

from ._clients import consume, is_empty, main_payload_modes, numbers, take


@pytest.mark.actor_system(unread_failures=TypeError)
async def test_crash_during_a_put_is_reported_and_keeps_the_mailbox(a):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        with pytest.raises(ActorCrashed) as crash:
            await producer.ref.ask(PutMessages(None))
        assert isinstance(crash.value.cause, TypeError)
        producer.ref.tell(PutMessages(None))
        producer.ref.tell(PutMessages([Outgoing(b"next")]))
        assert await consume(consumer, 1) == [b"next"]
        assert (producer.ref.generation, producer.ref._mailbox.cell.system.dead_letters.count) == (3, 1)


@main_payload_modes
@pytest.mark.parametrize("end", ["drain", "aclose"])
async def test_told_messages_are_put_in_order_before_the_producer_ends(a, end):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        for payload in numbers(50):
            producer.ref.tell(PutMessages([Outgoing(payload)]))
        await (producer.ref.drain() if end == "drain" else producer.aclose())
        assert await consume(consumer, 50) == numbers(50)


@pytest.mark.actor_system(unread_failures=MessageRefused)
async def test_full_channel_applies_backpressure_to_senders(a):
    async with a.kv.producer("jobs", capacity=10) as producer:
        with trio.move_on_after(5) as scope:
            for _ in range(5000):
                await producer.ref.send(PutMessages([Outgoing(b"x")]))
        assert scope.cancelled_caught
        assert producer.snapshot().waiting == 1


async def test_abandoned_asks_are_cancelled(a):
    async with a.kv.producer("jobs", capacity=1) as producer, a.kv.consumer("jobs") as consumer:
        with trio.move_on_after(1):
            await consumer.ref.ask(GetMessage())
        await producer.ref.ask(PutMessages([Outgoing(b"first")]))
        with trio.move_on_after(1):
            await producer.ref.ask(PutMessages([Outgoing(b"abandoned")]))
        message = await consumer.ref.ask(GetMessage())
        assert (message.payload, message.deliveries) == (b"first", 1)
        await message.ack()
        assert await is_empty(consumer)


@pytest.mark.actor_system(unread_failures=MessageRefused)
async def test_invalid_put_is_reported_without_a_restart(virtual_time, caplog):
    async with (
        open_system() as system,
        open_channels("embedded:", system=system) as kv,
        kv.producer("jobs") as producer,
    ):
        producer.ref.tell(PutMessages([Outgoing(object())]))
        with pytest.raises(PayloadRefused):
            await producer.ref.ask(PutMessages([Outgoing(object())]))
        assert (system.dead_letters.count, producer.ref.generation) == (1, 1)
    assert "could not put 1 messages" in caplog.text


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
async def test_crashed_actors_restart_behind_the_same_handles(a, b, caplog):
    async with a.kv.producer("jobs") as producer, b.kv.consumer("jobs") as consumer:
        await producer.put(b"0")
        await trio.sleep(1)
        for process in (a, b):
            process.store.faults.next("commit", "error", error=ZeroDivisionError("a bug"))
        await producer.put(b"1")
        assert await consume(consumer, 2) == numbers(2)
        await trio.sleep(1)
        await producer.put(b"2")
        assert await consume(consumer, 1) == [b"2"]
        assert (producer.ref.generation, consumer.ref.generation) == (2, 2)
    assert "a bug" in caplog.text


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize("mode", ["drain", "stop"])
@pytest.mark.parametrize("crash_at", [-0.005, 0, 0.5], ids=["in backoff", "together", "later"])
async def test_producer_that_crashes_at_a_shutdown_restarts_for_its_users(autojump_clock, mode, crash_at):
    store, stored = MemoryStore(), []

    async def forward(inbox, producer):
        async for _ in inbox:
            await trio.sleep(1 + crash_at)
            store.faults.next("commit", "error", error=ZeroDivisionError("a bug"))
            await producer.put(b"0")
            stored.append(producer.ref.generation)

    async with open_system(shutdown_within=10) as system, open_channels(store, system=system) as kv:
        forwarder = await system.spawn(forward, await kv.open_producer("jobs"))
        forwarder.tell(None)
        await trio.sleep(1)
        began = trio.current_time()
        getattr(system, mode)()
    assert (stored, system.report.is_healthy()) == ([2], True)
    assert trio.current_time() - began < 2


async def test_direct_calls_count_as_the_actors_traffic(a):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many(numbers(7))
        await consume(consumer, 5)
        assert (producer.ref._mailbox.cell.handled, consumer.ref._mailbox.cell.handled) == (7, 5)


@pytest.mark.parametrize("raises", [False, True])
async def test_only_a_close_by_an_exception_is_a_failed_delivery(a, raises):
    async with a.kv.producer("jobs", max_deliveries=2) as producer:
        await producer.put(b"job")
        for _ in range(2):
            with suppress(ZeroDivisionError):
                async with a.kv.consumer("jobs") as consumer:
                    await take(consumer, 1)
                    if raises:
                        raise ZeroDivisionError
        async with a.kv.consumer("jobs") as consumer:
            assert await is_empty(consumer) == raises
        assert (await a.kv.channel("jobs")).dead_letters.messages == raises


@pytest.mark.parametrize("style", ["worker", "actor", "task"])
@pytest.mark.parametrize("main_waits", [True, False])
async def test_running_handler_finishes_during_shutdown(virtual_time, style, main_waits):
    store = MemoryStore()

    async def handle(message):
        await trio.sleep(20)  # most of the shutdown timeout
        await results.ref.ask(PutMessages([Outgoing(message.payload)]))

    async def loop(inbox=None):
        async with kv.consumer("jobs") as consumer:
            if inbox is not None:
                inbox.ready()
            async for message in consumer:
                await handle(message)
                await message.ack()

    async with open_system() as system, open_channels(store, system=system) as kv, trio.open_nursery() as nursery:
        jobs, results = await kv.open_producer("jobs"), await kv.open_producer("results")
        await jobs.put_many(numbers(3))
        if style == "task":
            nursery.start_soon(loop)
        else:
            await system.supervise(
                one_for_one(), Child(loop if style == "actor" else ChannelWorker(kv, "jobs", handle))
            )
        await trio.sleep(1)
        system.drain()
        await (system.wait_stopped() if main_waits else system.stopping.wait())
    assert trio.current_time() < 21
    assert (system.report.is_healthy(), system.crashes) == (True, 0)
    assert [one.messages for one in await channels(store)] == [2, 1]


@pytest.mark.parametrize("holder", ["worker", "actor", "recipient", "task"])
@pytest.mark.parametrize("ending", ["stop and wait", "stop and leave", "kill"])
@pytest.mark.parametrize("cleanup", [0, 0.3])
async def test_shutdown_returns_a_message_only_after_its_handler_has_ended(a, holder, ending, cleanup):
    events = []

    async def handle(message):
        try:
            await trio.sleep_forever()
        finally:
            with trio.CancelScope(shield=True):
                await trio.sleep(cleanup)
            events.append("handler ended")

    async def consume_forever(inbox=None):
        async with client.consumer("jobs") as consumer:
            if inbox is not None:
                inbox.ready()
            await handle(await consumer.get())

    async def recipient(inbox):
        async for message in inbox:
            await handle(message)

    async def take_over():
        await trio.sleep(2)
        async with a.kv.consumer("jobs") as consumer:
            await consumer.get()
            events.append("redelivered")

    # A return that counted as a failure would make the message a dead letter, and nobody would take it over.
    async with a.kv.producer("jobs", max_deliveries=1) as jobs, trio.open_nursery() as outside:
        await jobs.put(b"job")
        outside.start_soon(take_over)
        async with (
            open_system(shutdown_within=10) as system,
            open_channels(a.kv.stores.control, payload=a.kv.stores.payloads, system=system) as client,
            trio.open_nursery() as nursery,
        ):
            if holder == "task":
                nursery.start_soon(consume_forever)
            elif holder == "recipient":
                consumer = await client.open_consumer("jobs")
                (await system.spawn(recipient)).tell(await consumer.get())
            else:
                body = consume_forever if holder == "actor" else ChannelWorker(client, "jobs", handle)
                await system.supervise(one_for_one(), Child(body))
            await trio.sleep(5)
            system.kill() if ending == "kill" else system.stop()
            await (system.stopping.wait() if ending == "stop and leave" else system.wait_stopped())
        outside.cancel_scope.deadline = trio.current_time() + 1  # long before the lease would expire
    assert events == ["handler ended", "redelivered"]


async def test_ack_just_before_the_shutdown_deadline_is_stored(a):
    async def finish_late(inbox):
        async with client.consumer("jobs") as consumer:
            inbox.ready()
            async for message in consumer:
                await system.stopping.wait()
                await trio.sleep_until(system.deadline.work - 0.1)
                await message.ack()

    async with a.kv.producer("jobs") as jobs:
        await jobs.put(b"job")
        async with (
            open_system() as system,
            open_channels(a.kv.stores.control, payload=a.kv.stores.payloads, system=system) as client,
        ):
            await system.supervise(one_for_one(), Child(finish_late))
            await trio.sleep(1)
            system.stop()
        assert (await a.kv.channel("jobs")).messages == 0
    assert (system.report.is_healthy(), system.crashes) == (True, 0)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_worker_retries_with_backoff_and_then_dead_letters(virtual_time, caplog):
    attempts = []

    async def handle(message):
        attempts.append(round(trio.current_time()))
        raise ValueError("bad job")

    async with (
        open_system() as system,
        open_channels("embedded:", system=system) as kv,
        kv.producer("jobs", max_deliveries=3) as jobs,
    ):
        worker = await system.spawn(ChannelWorker(kv, "jobs", handle, backoff=Backoff(10)))
        await jobs.put(b"job")
        await trio.sleep(200)
        assert (await kv.channel("jobs")).dead_letters.messages == 1
        assert (attempts, worker.generation, system.crashes) == ([0, 10, 30], 1, 3)
    assert "bad job" in caplog.text


async def test_worker_limits_concurrency_and_drains_when_its_client_closes(virtual_time):
    store, finished = MemoryStore(), []

    async def handle(message):
        await trio.sleep(1900)  # longer than a consumer's default ack_within
        finished.append(round(trio.current_time()))

    async with open_system() as system, open_channels(store, system=system) as kv, kv.producer("jobs") as jobs:
        await jobs.put_many(numbers(10))
        await system.supervise(one_for_one(), Child(ChannelWorker(kv, "jobs", handle, concurrency=3)))
        await trio.sleep(1890)
    assert finished == [1900] * 3
    assert (await channels(store))[0].messages == 7
    assert system.report.is_healthy()


@pytest.mark.parametrize("retention", [None, 1000])
async def test_worker_outlives_outages(virtual_time, retention):
    store, handled = MemoryStore().client("worker"), []

    async def handle(message):
        handled.append(message.payload)

    async with open_system() as system, open_channels(store, system=system) as kv:
        store.partition()
        await system.spawn(ChannelWorker(kv, "jobs", handle, retention=retention))
        for payload in numbers(2):
            store.partition(lasting=300)
            await trio.sleep(310)
            async with kv.producer("jobs") as jobs:
                await jobs.put(payload)
            await trio.sleep(10)
    assert handled == numbers(2)


@pytest.mark.parametrize("options", [{"concurrency": 0}, {"backoff": 1}, {"retension": 5}])
async def test_worker_refuses_invalid_settings(a, options):
    with pytest.raises(SettingRefused, match=next(iter(options))):
        ChannelWorker(a.kv, "jobs", trio.sleep, **options)
