"""Remote spawning and the lifetime of spawned actors."""

from typing import Any

import attrs
import pytest
import trio

from actors import Actor, Exit, Inbox, NameTaken, NotABody, Request, StartFailed, handles
from actors.node import NotGranted, NotSerializable, RemoteFailure
from tests.actors.node._pair import open_pair


@attrs.frozen
class Add(Request[int]):
    n: int


@attrs.frozen
class Start:
    """A counter's initial value."""

    at: int
    steps: tuple[int, ...] = ()


class Counter(Actor[Add]):
    def __init__(self, start: Start, factor: int = 1) -> None:
        if factor == 0:
            raise ValueError("a factor of 0")
        self.total = start.at + sum(start.steps)
        self.factor = factor

    @handles(Add)
    def add(self, msg: Add) -> int:
        if msg.n < 0:
            raise ValueError("below 0")
        self.total += msg.n * self.factor
        return self.total


async def echo(inbox: Inbox[Add], more: int) -> None:
    async for msg in inbox:
        inbox.reply(msg, msg.n + more)


GRANTED: dict[str, Any] = {"b_grants": {"a": ["spawn", "stop"]}}


async def test_an_actor_is_started_on_another_node_with_its_arguments(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(**GRANTED) as pair:
        pair.b.allow(Counter)
        pair.b.allow(echo)
        ref = await pair.a.spawn_on("b", Counter, Start(1, (2, 3)), 10, name="counter")
        assert await ref.ask(Add(1)) == 16
        assert ref.path == "//b/net/node/guests/counter"
        other: Any = await pair.a.spawn_on("b", echo, 5)  # type: ignore[arg-type]
        assert await other.ask(Add(1)) == 6
        assert await ref.stop() == Exit("stopped")


async def test_remote_spawn_reports_startup_errors(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(**GRANTED) as pair:
        with pytest.raises(NotABody):
            await pair.a.spawn_on("b", Counter, Start(1))
        pair.b.allow(Counter)
        with pytest.raises(StartFailed) as failed:
            await pair.a.spawn_on("b", Counter, Start(1), 0)
        assert isinstance(failed.value.cause, RemoteFailure)
        assert failed.value.cause.kind == "ValueError"
        with pytest.raises(NotSerializable):
            await pair.a.spawn_on("b", Counter, "no start")  # type: ignore[arg-type]
        await pair.a.spawn_on("b", Counter, Start(1), name="one")
        with pytest.raises(NameTaken):
            await pair.a.spawn_on("b", Counter, Start(1), name="one")


async def test_remote_spawn_requires_grant(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair() as pair:
        pair.b.allow(Counter)
        with pytest.raises(NotGranted):
            await pair.a.spawn_on("b", Counter, Start(1))


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_spawned_actor_failure_is_isolated(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(**GRANTED) as pair:
        pair.b.allow(Counter)
        one = await pair.a.spawn_on("b", Counter, Start(1))
        two = await pair.a.spawn_on("b", Counter, Start(1))
        one.tell(Add(-1))
        exit_ = await one.wait_stopped()
        assert exit_.kind == "failed"
        assert isinstance(exit_.cause, RemoteFailure)
        assert await two.ask(Add(1)) == 2


async def test_spawned_actor_stops_with_session(autojump_clock: trio.abc.Clock) -> None:
    async with open_pair(**GRANTED) as pair:
        pair.b.allow(Counter)
        await pair.a.spawn_on("b", Counter, Start(1), name="counter")
        there = pair.there.find("/net/node/guests/counter", Counter)
        pair.cable.cut()
        assert await there.wait_stopped() == Exit("stopped")
