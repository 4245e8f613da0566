"""A batch fails if it has lost a message whose sender got no error."""

from contextlib import suppress

import pytest
import trio

import actors
from actors import (
    Actor,
    ActorCrashed,
    Call,
    Child,
    Group,
    Mailbox,
    MessageRefused,
    Request,
    Topic,
    method,
    one_for_one,
)
from actors.node import in_process
from actors.testing import run_virtual

from ._programs import interrupt, status_of


class Importer(Actor[Call["Importer"]]):
    @method
    def fail(self) -> None:
        raise KeyError

    @method
    async def fail_later(self) -> None:
        await trio.lowlevel.checkpoint()
        raise KeyError

    @method(raises=KeyError)
    def reject(self) -> None:
        raise KeyError

    @method
    def store(self) -> None:
        pass


class Unknown(Request[None]):
    pass


async def sink(inbox):
    async for _ in inbox:
        pass


async def supervised(system, body=Importer, **options):
    return await (await system.supervise(one_for_one())).start(Child(body, name="importer", **options))


async def crash(system):
    (await supervised(system)).tell(Importer.fail())


async def crash_in_the_shutdown(system):
    await (await supervised(system)).send(Importer.fail_later())
    system.drain()


async def crash_with_a_queue(system):
    ref = await supervised(system, restart="temporary")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(ask_to_fail, ref)
        while not ref.depth:
            await trio.lowlevel.checkpoint()
        ref.tell(Importer.store())


async def ask_to_fail(ref):
    with suppress(ActorCrashed):
        await ref.ask(Importer.fail_later())


async def refuse(system):
    (await supervised(system)).tell(Unknown())


async def publish(system, mailbox=None, subscribe=Topic.subscribe):
    topic = Topic("changes")
    subscribe(topic, await supervised(system, sink, mailbox=mailbox or Mailbox(2)))
    assert [topic.publish(number) for number in range(3)] == [1, 1, 0]


async def publish_to_a_pool(system):
    topic = Topic("changes")
    topic.subscribe(await system.pool(sink, size=2, mailbox=Mailbox(1), name="importer"))
    assert [topic.publish(number) for number in range(3)] == [1, 1, 0]


async def broadcast(system, mailbox=None):
    group = Group("all")
    group.join(await supervised(system, sink, mailbox=mailbox or Mailbox(2)))
    assert [group.broadcast(number) for number in range(3)] == [1, 1, 0]


async def first_only(inbox):
    await anext(inbox)


async def return_with_a_queue(system):
    ref = await system.spawn(first_only, name="importer")
    ref.tell(1)
    ref.tell(2)
    await ref.wait_stopped()


async def tell_after_a_return(system):
    ref = await system.spawn(first_only, name="importer")
    ref.tell(1)
    await ref.wait_stopped()
    ref.tell(2)


async def slow_sink(inbox):
    async for _ in inbox:
        await trio.sleep(0.01)


async def return_before_a_child(system):
    async def parent(inbox):
        await anext(inbox)
        child = await inbox.context.spawn(slow_sink)
        await child.send(1)
        await trio.sleep(0.001)
        child.tell(2)

    ref = await system.spawn(parent, name="importer")
    ref.tell(0)
    await ref.wait_stopped()


class Reader(Actor):
    @method
    async def read(self, message: object) -> None:
        self.context.start_soon(self.feed, message)
        await trio.sleep(0.02)

    async def feed(self, message):
        await trio.sleep(0.01)
        self.context.ref.tell(message)

    @method
    def line(self, text: str) -> None:
        pass

    @method
    def tick(self) -> None:
        pass


class Watched(Actor):
    @method
    async def work(self) -> None:
        self.context.start_soon(self.check)
        await trio.sleep_forever()

    async def check(self):
        raise KeyError


async def crash_beside_a_handler(system):
    supervision = await system.supervise(one_for_one())
    ref = await supervision.start(Child(Watched, name="importer"))
    ref.tell(Watched.work())
    await system.wait_idle()


async def tell_itself_in_a_drain(system, message=None):
    ref = await system.spawn(Reader, name="importer")
    ref.tell(Reader.read(message or Reader.line("last")))
    await ref.drain()


@pytest.mark.actor_system(unread_failures=(KeyError, MessageRefused))
@pytest.mark.parametrize(
    ("main", "remedy"),
    [
        (crash, "raises="),
        (crash_in_the_shutdown, "raises="),
        (crash_beside_a_handler, "catch it where it is raised"),
        (crash_with_a_queue, "keep_restarting"),
        (refuse, "Add a handler"),
        (publish, "larger Mailbox"),
        (publish_to_a_pool, "larger Mailbox"),
        (broadcast, "larger Mailbox"),
        (return_with_a_queue, "call inbox.context.stop"),
        (tell_after_a_return, "call inbox.context.stop"),
        (return_before_a_child, "Await the child's drain"),
        (tell_itself_in_a_drain, "wait_idle"),
    ],
)
def test_a_lost_message_is_logged_and_fails_only_a_batch(main, remedy, caplog):
    with pytest.raises(SystemExit, match=f"lost 1 message. The first was .*: /importer.* lost a .*{remedy}"):
        actors.run(main)
    caplog.clear()
    assert actors.run(main, service=True) is None
    assert "/importer" in caplog.text


def test_a_tell_to_a_pool_whose_members_a_shutdown_is_stopping_makes_it_unhealthy(caplog):
    async def close_slowly(inbox):
        await sink(inbox)
        await trio.sleep(2)

    async def tell_late(pool):
        await trio.sleep(1)
        pool.tell("late")

    async def main():
        async with trio.open_nursery() as nursery, actors.open_system() as system:
            nursery.start_soon(tell_late, await system.pool(close_slowly, size=2))
        return system.report

    assert not run_virtual(main).is_healthy()
    assert "stop sending when system.stopping is set" in caplog.text
    assert "had returned" not in caplog.text


def test_a_loop_that_is_cut_fails_only_a_batch_although_its_message_has_no_data():
    class Exporter(Actor):
        @method
        async def next_page(self) -> None:
            await trio.sleep(0.001)
            self.context.ref.tell(Exporter.next_page())

    async def main(system):
        (await system.spawn(Exporter)).tell(Exporter.next_page())

    with pytest.raises(SystemExit, match=r"lost 1 message.* of a loop that the shutdown has ended"):
        actors.run(main, shutdown_within=2)
    assert actors.run(main, service=True, shutdown_within=2) is None


@pytest.mark.actor_system(unread_failures=KeyError)
@pytest.mark.parametrize(("restart", "status"), [("permanent", 1), ("temporary", 0)])
def test_a_crash_that_loses_a_message_after_a_signal_fails_a_service(restart, status, capsys):
    class Converter(Actor):
        @method
        async def convert(self) -> None:
            await self.context.system.stopping.wait()
            raise KeyError

    async def main(system):
        (await supervised(system, Converter, restart=restart)).tell(Converter.convert())
        await interrupt(system)

    assert status_of(main, service=True) == status
    assert ("/importer lost 1 message in a crash" in capsys.readouterr().err) == bool(status)


async def test_only_the_first_loss_of_an_actor_is_logged_and_a_flood_of_actors_is_limited(autojump_clock, caplog):
    async def lose_messages(system):
        ref = await system.spawn(first_only)
        for number in range(3):
            ref.tell(number)
        await ref.wait_stopped()

    async with actors.open_system() as system:
        await lose_messages(system)
        assert len(caplog.messages) == 1
        assert "lost a message (int) because its function had returned" in caplog.text
        for _ in range(30):
            await lose_messages(system)
        assert len(caplog.messages) == 10
        assert "Other actors are not logged for up to a minute" in caplog.messages[-1]
        await trio.sleep(60)
        await lose_messages(system)
        assert len(caplog.messages) == 11
        assert system.dead_letters.count == 2 * 32


@pytest.mark.actor_system(unread_failures=KeyError)
def test_sys_exit_with_success_does_not_hide_a_loss():
    async def main(system):
        await crash(system)
        raise SystemExit(0)

    with pytest.raises(SystemExit, match="lost 1 message"):
        actors.run(main)


@pytest.mark.actor_system(unread_failures=KeyError)
@pytest.mark.system
def test_a_crash_in_a_child_process_fails_a_batch():
    async def main(system):
        (await supervised(system, in_process(Importer))).tell(Importer.fail())
        await system.wait_idle()

    with pytest.raises(SystemExit, match="lost 1 message"):
        actors.run(main)


async def get_the_errors(system):
    ref = await supervised(system)
    await ask_to_fail(ref)
    with pytest.raises(ActorCrashed):
        await ref.ask(Importer.fail())
    with pytest.raises(MessageRefused):
        await ref.ask(Unknown())


async def declare_the_error(system):
    (await supervised(system)).tell(Importer.reject())


async def stop_with_a_queue(system):
    ref = await supervised(system)
    ref.tell(Importer.store())
    await ref.stop()
    ref.tell(Importer.store())


async def accept_gaps(system):
    await publish(system, Mailbox(2, "drop_newest"))


async def reject_broadcasts(system):
    await broadcast(system, Mailbox(2, "reject"))


async def hear_of_gaps(system):
    await publish(system, subscribe=Topic.subscribe_lagged)


async def stop_before_the_return(system):
    async def collector(inbox):
        await anext(inbox)
        inbox.context.stop()

    ref = await system.spawn(collector)
    ref.tell(1)
    ref.tell(2)
    await ref.wait_stopped()
    ref.tell(3)


async def return_from_a_temporary_child(system):
    ref = await supervised(system, first_only, restart="temporary")
    ref.tell(1)
    ref.tell(2)
    await ref.wait_stopped()


async def tick_in_a_drain(system):
    await tell_itself_in_a_drain(system, Reader.tick())


@pytest.mark.parametrize(
    "work",
    [
        get_the_errors,
        declare_the_error,
        stop_with_a_queue,
        accept_gaps,
        reject_broadcasts,
        hear_of_gaps,
        stop_before_the_return,
        return_from_a_temporary_child,
        tick_in_a_drain,
    ],
)
def test_a_loss_that_the_program_knows_of_leaves_a_batch_complete(work):
    async def main(system):
        await work(system)
        return "complete"

    assert actors.run(main) == "complete"
