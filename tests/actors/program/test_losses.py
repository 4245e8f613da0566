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


@pytest.mark.actor_system(unread_failures=(KeyError, MessageRefused))
@pytest.mark.parametrize(
    ("main", "remedy"),
    [
        (crash, "raises="),
        (crash_in_the_shutdown, "raises="),
        (crash_with_a_queue, "raises="),
        (refuse, "Add a handler"),
        (publish, "larger Mailbox"),
        (publish_to_a_pool, "larger Mailbox"),
        (broadcast, "larger Mailbox"),
    ],
)
def test_a_lost_message_fails_only_a_batch(main, remedy):
    with pytest.raises(SystemExit, match=f"lost 1 message. The first was .*, which /importer lost .*{remedy}"):
        actors.run(main)
    assert actors.run(main, service=True) is None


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


@pytest.mark.parametrize(
    "work", [get_the_errors, declare_the_error, stop_with_a_queue, accept_gaps, reject_broadcasts, hear_of_gaps]
)
def test_a_loss_that_the_program_knows_of_leaves_a_batch_complete(work):
    async def main(system):
        await work(system)
        return "complete"

    assert actors.run(main) == "complete"
