"""`App.topic`: what a turn publishes reaches each subscriber once and in order, or ends its iteration."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import dataclass

import msgspec
import pytest
import trio

from actors import ActorCrashed, Inbox, InvalidSetting, SystemStopped, handles
from actors.app import App
from actors.app._entities._topic_relay import TopicRelay, decode_batch
from actors.entities import Entity
from actors.entities._stores._protocol import StoredMessage
from actors.mq import open_channels
from leases import open_store
from tests._postgres import PostgresServer
from tests._subprocess import TIMEOUT
from tests.actors.entities._backup import assert_backup_restores

from ._accounts import Add, Line, accounts
from ._support import until


async def numbers(lines, count):
    return [(await anext(lines)).number for _ in range(count)]


async def test_a_subscriber_gets_only_what_commits_under_its_key_after_it_has_entered(any_url):
    bank = accounts(any_url)
    async with bank.app.open():
        await bank.ref().ask(Add(600))  # These are still in the outbox.
        async with bank.lines.subscribe("a") as own, bank.lines.subscribe("\0 é") as shared:
            with pytest.raises(ActorCrashed):
                await bank.ref().ask(Add(text="rolled back", fails=True))
            await bank.ref("b").ask(Add(text="another key"))
            await bank.ref("b").ask(Add(text="shared", key="\0 é"))
            await bank.ref().ask(Add(2, "kept"))
            assert [await anext(own), await anext(own)] == [Line(601, "kept"), Line(602, "kept")]
            assert await anext(shared) == Line(2, "shared")


async def test_subscribers_in_two_hosts_get_the_same_lines_across_a_handover(url):
    first, second = accounts(url), accounts(url)

    async def run_first(task_status):
        async with first.app.open(), first.lines.subscribe("a") as lines:
            task_status.started()
            assert await numbers(lines, 20) == [*range(1, 21)]

    async with trio.open_nursery() as nursery:
        await nursery.start(run_first)
        async with second.app.open(), second.lines.subscribe("a") as lines:
            total = 0
            while nursery.child_tasks:
                total = await second.ref().ask(Add())
            total = await second.ref().ask(Add(20, "x" * 65_000))
            assert await numbers(lines, total) == [*range(1, total + 1)]
    async with open_store(url) as store:
        assert await store.count("apps/bank/topics/") == 1
    await trio.to_thread.run_sync(assert_backup_restores, url)


async def test_a_burst_ends_only_the_subscriber_that_does_not_read(any_url, caplog):
    bank, heard = accounts(any_url), []
    async with bank.app.open(), bank.lines.subscribe("a") as fast, bank.lines.subscribe("a") as slow:
        await bank.ref().ask(Add(2500))
        while len(heard) < 2500:
            heard += await numbers(fast, 1)
            await trio.lowlevel.checkpoint()  # as in a write to a socket
        assert [each async for each in slow] == []
    assert heard == [*range(1, 2501)]
    assert "is 1000 messages behind" in caplog.text


@pytest.mark.parametrize("subscribers", [0, 1])
@pytest.mark.parametrize(("publishers", "size"), [(50, 50_000), (500, 0)])
async def test_the_outbox_stays_small_under_a_full_load(autojump_clock, subscribers, publishers, size):
    async def publish(key):
        for _ in range(rounds):
            await bank.ref(key).ask(Add(text="x" * size, key="all"))

    async def listen(task_status):
        async with bank.lines.subscribe("all") as lines:
            task_status.started()
            assert sorted(await numbers(lines, publishers * rounds)) == sorted([*range(1, rounds + 1)] * publishers)

    bank, rounds = accounts("embedded:"), 30
    async with bank.app.open(), trio.open_nursery() as listening:
        for _ in range(subscribers):
            await listening.start(listen)
        async with trio.open_nursery() as nursery:
            for key in range(publishers):
                nursery.start_soon(publish, str(key))
        route = bank.app._route
        waiting = await route.running().entities.unsent_(route.registry.topic_outbox, (), publishers * rounds)
        assert len(waiting) < publishers * rounds / 3


async def test_a_relay_that_fails_between_the_batches_of_a_page_repeats_no_message(autojump_clock):
    async def write(*, updated=(), consumed=()):
        outbox[:] = [each for each in outbox if each.id not in consumed]
        return True

    async def lose_the_partition(*, updated=(), consumed=()):
        return bool(updated)

    data = msgspec.msgpack.encode((b"a", bytes(60_000)))
    outbox = [StoredMessage(bytes([number]), "", "", b"lines", "", data) for number in range(30)]
    async with open_channels("embedded:", cluster="bank") as client:
        store, delivered = client.stores.control, []
        async with store.watch("apps/", after=(await store.status()).revision) as stream:
            assert not await TopicRelay(client.stores)(outbox[:20], lose_the_partition)
            assert await TopicRelay(client.stores)([*outbox], write)
            with trio.move_on_after(1):
                while True:
                    for change in (await stream.receive()).changes:
                        delivered += [id[0] for id, (key, _) in decode_batch("", change.item) if key == b"a"]
    assert (delivered, outbox) == ([*range(30)], [])


async def test_each_subscriber_gets_its_own_copy_and_a_cancelled_wait_loses_nothing(autojump_clock):
    bank = accounts("embedded:")
    async with bank.app.open(), bank.lines.subscribe("a") as one, bank.lines.subscribe("a") as other:
        with trio.move_on_after(86_400):
            await anext(one)
        await bank.ref().ask(Add())
        (await anext(other)).text = "changed"
        with trio.move_on_after(0):
            await anext(one)
        assert await anext(one) == Line(1)


async def test_a_shutdown_ends_the_iteration_of_an_actor(autojump_clock):
    bank, events = accounts("embedded:"), []

    @bank.app.actor
    async def listener(inbox: Inbox[str]):
        async with trio.open_nursery() as nursery:
            await nursery.start(listen)
            async for _ in inbox:
                pass

    async def listen(task_status):
        async with bank.lines.subscribe("a") as lines:
            task_status.started()
            events.extend([each.number async for each in lines])
        with pytest.raises(SystemStopped):
            await AsyncExitStack().enter_async_context(bank.lines.subscribe("a"))
        events.append("ended")

    async with bank.app.open():
        await trio.sleep(1)
        await bank.ref().ask(Add())
        await trio.sleep(1)
    assert (events, round(trio.current_time())) == ([1, "ended"], 2)


@pytest.mark.parametrize("host", ["asyncio", "testing"])
def test_a_subscriber_on_asyncio_gets_lines_from_its_own_thread_or_another(host):
    bank = accounts("embedded:")

    async def main():
        async with AsyncExitStack() as stack, asyncio.timeout(TIMEOUT):
            await stack.enter_async_context(bank.app.open()) if host == "asyncio" else None
            async with bank.lines.subscribe("a") as lines:
                return await asyncio.gather(numbers(lines, 3), bank.ref().ask(Add(3)))

    with bank.app.testing():
        assert asyncio.run(main()) == [[1, 2, 3], 3]


@dataclass
class OldLine:
    number: int


async def test_a_message_of_a_newer_type_ends_the_iteration(tmp_path, caplog):
    bank, old = accounts(url := f"sqlite:{tmp_path}/app.db"), App("bank", url)
    topic = old.topic("lines", OldLine)
    async with bank.app.open(), old.open(), topic.subscribe("a") as lines:
        for text in "", "new field", "":
            await bank.ref().ask(Add(text=text))
        assert [each async for each in lines] == [OldLine(1)]
        await until(lambda: "does not match this version's type" in caplog.text)


@pytest.mark.system
async def test_a_database_restart_ends_the_iteration_and_a_new_subscription_waits_for_it():
    with PostgresServer() as server:
        bank = accounts(server.create_database())
        async with bank.app.open(), trio.open_nursery() as nursery:
            async with bank.lines.subscribe("a") as lines:
                await trio.to_thread.run_sync(server.stop)
                assert [each async for each in lines] == []
            nursery.start_soon(trio.to_thread.run_sync, server.start)
            async with bank.lines.subscribe("a") as lines:
                await bank.ref().ask(Add(), request_id="1")
                assert await anext(lines) == Line(1)


@pytest.mark.parametrize(
    ("publish", "error", "text"),
    [
        (lambda self, topic: self.publish(topic, "text"), TypeError, "Cannot publish str to topic 'lines'"),
        (lambda self, topic: self.publish(topic, Line(1, "x" * 66_000)), ValueError, "at most 65536 bytes"),
        (lambda self, topic: self.publish(topic, Line(1), key=7), TypeError, "A topic key must be a string"),
        (lambda self, topic: self.publish("lines", Line(1)), InvalidSetting, "what app.topic() returns"),
        (lambda self, _: self.publish(App("other").topic("lines", Line), Line(1)), InvalidSetting, "that topic's App"),
    ],
)
async def test_an_invalid_publish_fails_its_turn(publish, error, text, autojump_clock):
    app = App("bank", "embedded:")
    topic = app.topic("lines", Line)

    @app.entity
    class Room(Entity[Line, int]):
        @handles(Line)
        def say(self, msg):
            publish(self, topic)

    async with app.open():
        with pytest.raises(ActorCrashed) as raised:
            await app.ref(Room, "a").send(Line(1))
    assert isinstance(raised.value.cause, error)
    assert text in str(raised.value)


async def test_mistakes_in_the_set_up_are_explained():
    bank = accounts("embedded:")
    for name, kind, text in [("lines", int, "already has"), ("a/b", int, "Invalid topic"), ("b", App, "serialize")]:
        with pytest.raises(InvalidSetting, match=text):
            bank.app.topic(name, kind)
    with pytest.raises(RuntimeError, match="needs app 'bank' to run in this process"):
        await AsyncExitStack().enter_async_context(bank.lines.subscribe("a"))


@pytest.mark.parametrize("pause", ["before its fence", "after its fence", "after its batch"])
async def test_a_relay_that_is_replaced_at_any_step_repeats_no_message(pause, autojump_clock):
    def message(number):
        return StoredMessage(bytes([number]), "", "", b"lines", "", msgspec.msgpack.encode((b"a", b"")))

    async def write(*, updated=(), consumed=()):
        outbox[:] = [each for each in outbox if each.id not in consumed]
        return True

    async def paused_write(*, updated=(), consumed=()):
        if updated and pause == "after its batch":
            return True
        if pause != "before its fence":
            await take_over()
        return bool(updated) and pause == "after its fence"

    async def take_over():
        for number in 2, 3:
            outbox.append(message(number))
            assert await TopicRelay(client.stores)([*outbox], write)

    outbox = [first := message(1)]
    async with open_channels("embedded:", cluster="bank") as client:
        store = client.stores.control
        async with store.watch("apps/", after=(await store.status()).revision) as stream:
            if pause == "before its fence":
                await take_over()
            assert not await TopicRelay(client.stores)([first], paused_write)
            written = []
            with trio.move_on_after(1):
                while True:
                    written += [
                        id[0] for one in (await stream.receive()).changes for id, _ in decode_batch("", one.item)
                    ]
    assert (written, outbox) == ([1, 2, 3], [])
