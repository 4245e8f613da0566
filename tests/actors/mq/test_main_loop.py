"""In a shutdown, a producer or consumer whose block the main function has left stays open for the actors."""

from contextlib import nullcontext

import pytest
import trio

from actors import ActorStopped, open_system
from actors.mq import open_channels


@pytest.mark.parametrize("ending", ["break", "refused send"])
@pytest.mark.parametrize("last", ["producer", "consumer"])
async def test_handlers_can_put_and_acknowledge_after_the_loop_has_ended(autojump_clock, ending, last):
    finished = []

    async def forwarder(inbox, output):
        async for message in inbox:
            await trio.sleep(0.5)
            await output.put(message.payload)
            await message.ack()
            finished.append(message.payload)

    with pytest.raises(ActorStopped) if ending == "refused send" else nullcontext():
        async with (
            open_system() as system,
            open_channels("embedded:", system=system) as client,
            client.producer("input") as source,
            client.consumer("input") as consumer,
            client.producer("output") if last == "producer" else nullcontext(source) as output,
        ):
            ref = await system.spawn(forwarder, output)
            for number in range(10):
                await source.put(number)
                ref.tell(await consumer.get())
            system.drain()
            await system.stopping.wait()
            if ending == "refused send":
                await trio.sleep(0.1)
                await ref.send(None)
    assert finished == list(range(10))
    assert system.report.is_healthy()


async def slow(inbox):
    async for seconds in inbox:
        await trio.sleep(seconds)


@pytest.mark.parametrize("role", ["producer", "consumer"])
async def test_code_after_the_block_runs_during_the_drain(autojump_clock, role):
    finished_after = None
    async with open_system() as system, open_channels("embedded:", system=system) as client:
        async with getattr(client, role)("events"):
            (await system.spawn(slow)).tell(5)
            system.drain()
            await system.stopping.wait()
            began = trio.current_time()
        await trio.sleep(1)
        finished_after = trio.current_time() - began
    assert finished_after == pytest.approx(1, abs=0.2)
    assert system.report.is_healthy()


async def test_actor_can_wait_for_what_follows_the_block(autojump_clock):
    async def reader(inbox):
        inbox.ready()
        received.extend([number async for number in receive])

    received, (send, receive) = [], trio.open_memory_channel(1)
    async with open_system() as system, open_channels("embedded:", system=system) as client:
        await system.spawn(reader)
        async with send, client.consumer("events"):
            await send.send(1)
            system.drain()
            await system.stopping.wait()
            began = trio.current_time()
    assert (received, system.report.is_healthy()) == ([1], True)
    assert trio.current_time() - began < 1


@pytest.mark.parametrize("waits_until_stopped", [False, True])
async def test_endpoints_close_after_the_drain_despite_an_unsettled_message(
    autojump_clock, caplog, waits_until_stopped
):
    async with open_system() as system, open_channels("embedded:", system=system) as client:
        async with client.producer("events") as producer, client.consumer("events") as consumer:
            await producer.put("unsettled")
            message = await consumer.get()
            (await system.spawn(slow)).tell(2)
            system.drain()
            await system.stopping.wait()
            began = trio.current_time()
        if waits_until_stopped:
            await system.wait_stopped()
    assert (message.payload, producer.is_closed, consumer.is_closed) == ("unsettled", True, True)
    assert "was lost" not in caplog.text
    assert system.report.is_healthy()
    assert trio.current_time() - began < 3


@pytest.mark.parametrize("role", ["producer", "consumer"])
async def test_client_closes_at_once_after_an_idle_consumer_or_an_explicit_close(autojump_clock, role):
    left_after = None
    async with open_system() as system:
        async with open_channels("embedded:", system=system) as client, getattr(client, role)("events") as endpoint:
            (await system.spawn(slow)).tell(5)
            system.drain()
            await system.stopping.wait()
            began = trio.current_time()
            if role == "producer":
                await endpoint.aclose()
        left_after = trio.current_time() - began
    assert left_after == pytest.approx(0, abs=0.5)


async def test_other_error_leaves_the_block_at_once(autojump_clock):
    began = trio.current_time()
    with pytest.raises(KeyError):
        async with open_system() as system, open_channels("embedded:", system=system) as client, client.producer("a"):
            (await system.spawn(slow)).tell(20)
            system.drain()
            await system.stopping.wait()
            raise KeyError
    assert trio.current_time() - began < 5


@pytest.mark.parametrize("role", ["producer", "consumer", "unsettled consumer"])
@pytest.mark.parametrize("seconds", [0, 0.5, 1.003])
async def test_synchronous_code_after_the_client_runs_and_an_await_is_cancelled(autojump_clock, role, seconds):
    steps = []
    async with open_system() as system:
        (await system.spawn(slow)).tell(seconds)
        async with open_channels("embedded:", system=system) as client:
            async with client.producer("events") as producer:
                await producer.put(1)
            async with client.producer("events") if role == "producer" else client.consumer("events") as endpoint:
                if role == "unsettled consumer":
                    await endpoint.get()
                system.drain()
                await system.stopping.wait()
        steps.append("saved")
        await trio.sleep(5)
        steps.append("awaited")
    assert steps == ["saved"]
    assert system.report.is_healthy()


@pytest.mark.system
@pytest.mark.parametrize("seconds", [0, 0.2])
async def test_synchronous_code_after_the_client_runs_on_sqlite(tmp_path, seconds):
    is_saved = False
    async with open_system() as system:
        async with open_channels(f"sqlite:{tmp_path}/queues.db", system=system) as client, client.producer("events"):
            (await system.spawn(slow)).tell(seconds)
            system.drain()
            await system.stopping.wait()
        is_saved = True
    assert is_saved


@pytest.mark.parametrize("is_shared", [False, True])
async def test_timeout_around_the_client_still_expires_while_it_closes(autojump_clock, is_shared):
    async with open_system() as system:
        with pytest.raises(trio.TooSlowError), trio.fail_after(10) as scope:
            async with open_channels("embedded:", system=system if is_shared else None):
                scope.cancel()
