"""Local supervision of an actor on another node."""

from typing import Any

import pytest
import trio

from actors import ActorCrashed, Child, Inbox, StartFailed, one_for_one
from actors.node import DeliveryUnknown, NodeLost, NotGranted
from actors.testing import eventually

from ._pair import Ask, Fail, Note, Pair, Slowly, open_pair
from .remoting.test_spawning import Add, Counter, Start, echo

GRANTED: dict[str, Any] = {"b_grants": {"a": ["spawn"]}}

HANDLED: list[int] = []


async def keep(inbox: Inbox[Note | Ask | Slowly | Fail]) -> None:
    async for msg in inbox:
        match msg:
            case Note(n):
                HANDLED.append(n)
            case Ask(n):
                inbox.reply(msg, n)
            case Slowly(n, seconds):
                await trio.sleep(seconds)
                inbox.reply(msg, n)
            case Fail():
                raise ValueError("as it was told")


@pytest.fixture(autouse=True)
def _nothing_handled() -> None:
    HANDLED.clear()


async def supervised(pair: Pair) -> Any:
    pair.b.allow(keep)
    child = Child(pair.a.remote(keep, at="b"), name="keeper", restart="transient")
    return (await pair.here.supervise(one_for_one(max_restarts=10), child)).child("keeper", keep)


async def test_remote_proxy_spawn_ask_and_drain(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(**GRANTED) as pair:
        pair.b.allow(Counter)
        pair.b.allow(echo)
        ref = await pair.here.spawn(pair.a.remote(Counter, at="b"), Start(1), 10, name="counter")
        assert ref.path == "/counter"
        assert await ref.ask(Add(1)) == 11
        other = await pair.here.spawn(pair.a.remote(echo, at="b"), 2)
        assert await other.ask(Add(1)) == 3
        assert (await ref.drain()).kind == "drained"
        assert "Counter" not in str(pair.there.dump())


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_local_supervisor_handles_remote_crash(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(**GRANTED) as pair:
        ref = await supervised(pair)
        with pytest.raises(ActorCrashed):
            await ref.ask(Fail())
        for number in range(10):
            ref.tell(Note(number))
        assert await ref.ask(Ask(1)) == 1
        assert [*range(10)] == HANDLED
        assert ref.generation == 2


@pytest.mark.actor_system(unread_failures=NodeLost)
async def test_node_loss_fails_only_message_in_flight(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(**GRANTED) as pair, trio.open_nursery() as nursery:
        ref = await supervised(pair)

        async def ask() -> None:
            with pytest.raises(ActorCrashed):
                await ref.ask(Slowly(1, 5))

        nursery.start_soon(ask)
        await trio.sleep(0.1)
        ref.tell(Note(7))
        pair.cable.cut()
        await trio.sleep(10)
        assert HANDLED == []
        pair.cable.plug()
        await eventually(lambda: HANDLED == [7])


async def test_abandoned_request_frees_proxy_window(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(**GRANTED) as pair:
        ref = await supervised(pair)
        with trio.move_on_after(1):
            await ref.ask(Slowly(1, 5))
        assert await ref.ask(Ask(2)) == 2
        assert ref.generation == 1


async def test_remote_proxy_requires_spawn_grant(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        pair.b.allow(keep)
        with pytest.raises(StartFailed) as failed:
            await pair.here.spawn(pair.a.remote(keep, at="b"), name="keeper")
        assert isinstance(failed.value.cause, NotGranted)


async def hold(inbox: Inbox[Note], start: float) -> None:
    HANDLED.append(1)
    try:
        await trio.sleep(start)
        async for _ in inbox:
            pass
    finally:
        HANDLED.append(-1)


@pytest.mark.parametrize("start", [0.0, 100.0], ids=["reply in flight", "still starting"])
async def test_cancelling_the_start_of_a_proxy_ends_the_remote_actor(start, autojump_clock) -> None:
    async with open_pair(plugged=False, **GRANTED) as pair:
        pair.b.allow(hold)
        pair.cable.plug(max_delay=0.1)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pair.here.spawn, pair.a.remote(hold, at="b"), start)
            await eventually(lambda: HANDLED, poll=1e-3)
            nursery.cancel_scope.cancel()
        await trio.sleep(1)
        assert HANDLED == [1, -1]
        assert pair.a.others == ("b",)


async def test_a_spawn_that_a_broken_link_interrupts_leaves_no_actor(autojump_clock) -> None:
    async with open_pair(**GRANTED) as pair:
        pair.b.allow(hold)

        async def interrupt() -> None:
            await eventually(lambda: HANDLED)
            pair.cable.cut()
            await trio.sleep(0.5)
            pair.cable.plug()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(interrupt)
            with pytest.raises(DeliveryUnknown):
                await pair.a.spawn_on("b", hold, 0.2)
        await trio.sleep(1)
        assert HANDLED == [1, -1]


async def test_a_dump_shows_the_wait_for_an_actor_on_another_node(autojump_clock: trio.abc.Clock) -> None:
    async def ask_late(inbox: Inbox[str]) -> None:
        async for _ in inbox:
            await trio.sleep(2)
            await ref.ask(Slowly(1, 10))

    async with open_pair(**GRANTED) as pair:
        ref = await supervised(pair)
        (await pair.here.spawn(ask_late, name="asker")).tell("go")
        await trio.sleep(7)
        waits = {actor.path: actor.waiting_for for actor in pair.here.dump().actors}
        assert waits["/asker"] == ("/keeper (Slowly, 5 s)",)
        [forwarded] = waits["/keeper"]
        assert forwarded.startswith("//b/")
        assert forwarded.endswith(" (Slowly, 5 s)")
        await trio.sleep(10)
