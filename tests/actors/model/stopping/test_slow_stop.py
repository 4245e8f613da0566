"""The warning of a slow stop gives only advice that the application can follow."""

import pytest
import trio

from actors import Child, one_for_one, open_system
from actors.app import App
from actors.entities import open_entities
from actors.keepalive import LeaseKeepalive
from actors.mq import Outgoing, PutMessages, open_channels
from leases import LeaseManager, MemoryStore
from tests.actors.entities._journal import Journal, Script

from ._actors import Worker


async def test_leaving_open_entities_during_a_slow_turn_logs_nothing(autojump_clock, caplog):
    async with (
        open_system() as system,
        trio.open_nursery() as callers,
        open_entities(system, Journal, store="embedded:") as entities,
    ):
        callers.start_soon(entities.ref(Journal, "a").ask, Script(sleep=12))
        await trio.sleep(1)
    assert trio.current_time() >= 12
    assert not caplog.messages


async def test_leaving_an_app_during_a_slow_handler_of_a_singleton_logs_nothing(autojump_clock, caplog):
    app = App("shop", store="embedded:")
    app.actor(Worker, 1, 12, None, singleton=True)
    async with app.open():
        await trio.sleep(1)
    assert trio.current_time() >= 12
    assert not caplog.messages


async def test_leaving_open_channels_during_a_blocked_put_does_not_advise_kill(autojump_clock, caplog):
    async def fail_during_put(system):
        async with open_channels("embedded:", system=system) as client:
            producer = await client.open_producer("full", capacity=1)
            for _ in range(2):
                producer.ref.tell(PutMessages((Outgoing(b"x"),)))
            await trio.sleep(3)
            raise LookupError

    async with open_system() as system:
        with pytest.raises(LookupError):
            await fail_during_put(system)
    assert "kill()" not in caplog.text


async def test_application_is_still_warned_after_an_internal_stop(autojump_clock, caplog):
    async with open_system() as system:
        async with open_entities(system, Journal, store="embedded:"):
            pass
        ref = await system.spawn(Worker, 1, 12, None, name="worker")
        await trio.sleep(1)
        await ref.stop()
    (message,) = caplog.messages
    assert "the int handler of /worker, which has run for 6 s. Use kill()" in message


async def test_internal_actor_that_outlasts_a_slow_one_is_not_blamed(autojump_clock, caplog):
    manager = LeaseManager()
    async with open_system() as system, trio.open_nursery() as nursery:
        keepalive = await system.supervise(one_for_one(), Child(LeaseKeepalive, manager, shutdown=30))
        worker = await system.spawn(Worker, 1, 12, None, name="worker")
        handle = await manager.grant(MemoryStore(), 10)
        await trio.sleep(1)
        nursery.start_soon(worker.stop)
        await keepalive.stop()
        assert trio.current_time() >= 12
        handle.release()
    (message,) = [message for message in caplog.messages if "has not stopped yet" in message]
    assert "the int handler of /worker" in message


async def test_slow_kill_does_not_advise_kill(autojump_clock, caplog):
    async def shielded(inbox):
        async for _ in inbox:
            with trio.CancelScope(shield=True):
                await trio.sleep(12)

    async with open_system() as system:
        ref = await system.spawn(shielded)
        ref.tell(1)
        await trio.sleep(1)
        await ref.kill()
    (message,) = caplog.messages
    assert "kill() is waiting for the int handler" in message
    assert message.endswith("It has been cancelled, so look for a shielded wait.")
