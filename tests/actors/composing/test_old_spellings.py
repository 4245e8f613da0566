"""A program that manages its components by hand is told what went wrong."""

import gc
import math
from contextlib import AsyncExitStack

import pytest
import trio

from actors import Child, StartFailed, one_for_one, open_system
from actors.mq import ChannelWorker, Outgoing, PayloadRefused, PutMessages, open_channels
from actors.tubes import GetAddresses, TubeClient, TubeServer, TubeSettings
from leases import MemoryStore
from lifecycle import MetadataWriter


@pytest.mark.parametrize("runs", [False, True])
async def test_writes_to_a_writer_that_never_ran_are_logged(tmp_path, caplog, runs):
    async with open_system() as system:
        writer = MetadataWriter.of(system.service, "state")
        writer.submit_next("state", tmp_path / "state", b"42")
        if runs:
            writer.start(system.service.group)
    assert (tmp_path / "state").exists() == runs
    assert ("has never run. Supervise a MetadataIo" in caplog.text) != runs


@pytest.mark.parametrize("is_service", [False, True])
async def test_a_service_whose_worker_has_lost_its_client_is_told(autojump_clock, caplog, is_service):
    async def handle(message):
        pass

    async with open_system() as system:
        async with open_channels("embedded:", system=system) as client:
            await system.supervise(one_for_one(), Child(ChannelWorker(client, "orders", handle), name="recorder"))
        with trio.move_on_after(1):
            if is_service:
                await system.wait_stopped()
    assert ("Worker /recorder has stopped" in caplog.text) == is_service


@pytest.mark.parametrize("takes_ref", [False, True])
async def test_a_producer_that_is_kept_only_by_its_ref_is_logged(autojump_clock, caplog, takes_ref):
    async with open_system() as system, open_channels("embedded:", system=system) as client:
        producer = await client.open_producer("orders", retention=math.inf)
        if takes_ref:
            assert producer.ref.alive
        del producer
        gc.collect()
        await trio.sleep(1)
    assert ("Its ref does not keep it open" in caplog.text) == takes_ref


@pytest.mark.parametrize("is_entered", [False, True])
async def test_accepted_puts_are_stored(autojump_clock, caplog, is_entered):
    async def desk(inbox, orders):
        async for number in inbox:
            await trio.sleep(0.01)
            orders.tell(PutMessages([Outgoing(number)]))

    store = MemoryStore()
    async with open_system() as system, AsyncExitStack() as stack:
        client = await (system.enter if is_entered else stack.enter_async_context)(open_channels(store))
        producer = await client.open_producer("orders", retention=math.inf)
        front = await system.spawn(desk, producer.ref)
        for number in range(20):
            front.tell(number)
        system.drain()
        await system.wait_stopped()
    async with open_channels(store) as client:
        assert (await client.channel("orders")).messages == 20
    assert caplog.text == ""


@pytest.mark.parametrize("payload", [{"item": "tea"}, "tea", b"tea", Outgoing("tea")])
async def test_put_messages_refuses_a_single_payload(autojump_clock, payload):
    async with open_channels("embedded:") as client, client.producer("orders") as producer:
        with pytest.raises(PayloadRefused, match="takes a list of messages"):
            await producer.ref.ask(PutMessages(payload))
        await producer.ref.ask(PutMessages([Outgoing("tea")]))
        assert (await client.channel("orders")).messages == 1


@pytest.mark.parametrize("listen", ["127.0.0.1:0", " 127.0.0.1:0\n", ["127.0.0.1:0"], [("127.0.0.1", 0)], "unix:tubes"])
async def test_a_tube_server_takes_the_address_that_its_clients_take(listen, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with open_system() as system:
        server = await (await system.supervise(one_for_one())).start(
            Child(TubeServer, TubeSettings(directory=None), listen)
        )
        (address,) = await server.ask(GetAddresses())
        async with await TubeClient.connect(address) as client:
            assert await client.put(b"job") == 1


@pytest.mark.parametrize("listen", ["11300", ":11300", "localhost", "127.0.0.1:99999", "http://127.0.0.1:80"])
async def test_an_invalid_address_of_a_tube_server_is_refused(listen):
    async with open_system() as system:
        with pytest.raises(StartFailed, match="listen must be 'HOST:PORT' or 'unix:PATH'"):
            await system.spawn(TubeServer, TubeSettings(directory=None), listen)
