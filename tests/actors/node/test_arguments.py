"""An actor gets the same arguments in this process, in a child process and on another node, whatever its signature."""

import dataclasses
import threading
from functools import partial

import attrs
import pytest

from actors import Actor, Inbox, Mailbox, MailboxFull, Request, StartFailed, method
from actors.node import NotSerializable, in_process
from actors.testing import open_test_system
from tests.actors.node._pair import open_pair

MISSING = object()
LOCK = threading.Lock()


class Shows(Actor):
    shown: object

    @method
    def show(self) -> str:
        return repr(self.shown)


class Rest(Shows):
    def __init__(self, *args):
        self.shown = args


class Everything(Shows):
    def __init__(
        self, a: int, /, b: int = 2, c=MISSING, *rest: tuple[int, int], d: int = 4, lock=LOCK, **more: set[int]
    ):
        self.shown = a, b, c is MISSING or c, rest, d, lock is LOCK, more


@attrs.define(eq=False, slots=False)
class WithAttrs(Shows):
    first: int = 1
    shown: list[int] = attrs.Factory(lambda: [7])


@dataclasses.dataclass(eq=False)
class WithDataclass(Shows):
    shown: list[int] = dataclasses.field(default_factory=lambda: [8])


@attrs.frozen
class Show(Request[str]):
    pass


async def shows(inbox: Inbox[Show], *rest: int, key: str) -> None:
    async for message in inbox:
        inbox.reply(message, repr((rest, key)))


CALLS = [
    (Rest, (1, "two"), {}, (1, "two")),
    (Everything, (1, 5, 6, (7, 8)), {"d": 9, "a": {3}}, (1, 5, 6, ((7, 8),), 9, True, {"a": {3}})),
    (Everything, (1,), {"c": 3, "lock": LOCK}, (1, 2, 3, (), 4, True, {})),
    (Everything, (1,), {}, (1, 2, True, (), 4, True, {})),
    (WithAttrs, (), {}, [7]),
    (WithDataclass, (), {}, [8]),
    (shows, (1, 2), {"key": "k"}, ((1, 2), "k")),
    (Rest, (), {}, ()),
]


async def check(system, place, body, args, keywords, expected):
    ref = await system.spawn(place(partial(body, **keywords)), *args)
    assert await ref.ask(Show() if body is shows else Shows.show()) == repr(expected)


@pytest.mark.parametrize("call", CALLS)
async def test_arguments_arrive_on_another_node_as_they_do_here(autojump_clock, call):
    async with open_pair(b_grants={"a": ["spawn", "stop"]}) as pair:
        pair.b.allow(call[0])
        await check(pair.here, lambda body: body, *call)
        await check(pair.here, lambda body: pair.a.remote(body, at="b"), *call)


@pytest.mark.system
@pytest.mark.parametrize("call", CALLS)
async def test_arguments_arrive_in_a_child_process(call):
    async with open_test_system(shutdown_within=60) as system:
        await check(system, in_process, *call)


async def test_a_factory_takes_keywords(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn", "stop"]}) as pair:
        pair.b.allow(shows)
        ref = await pair.here.spawn(pair.a.remote(shows, at="b")(1, key="k"))
        assert await ref.ask(Show()) == "((1,), 'k')"


@pytest.mark.parametrize("call", CALLS)
async def test_a_partial_of_a_factory_passes_its_arguments(autojump_clock, call):
    body, args, keywords, expected = call
    async with open_pair(b_grants={"a": ["spawn", "stop"]}) as pair:
        pair.b.allow(body)
        ref = await pair.here.spawn(partial(pair.a.remote(body, at="b"), *args, **keywords), name="shows")
        assert pair.here.find("/shows", body) == ref
        assert await ref.ask(Show() if body is shows else Shows.show()) == repr(expected)


class Narrow(Rest):
    mailbox = Mailbox(limit=1)


async def test_a_partial_of_a_factory_keeps_the_mailbox_of_the_class(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn", "stop"]}) as pair:
        pair.b.allow(Narrow)
        ref = await pair.here.spawn(partial(pair.a.remote(Narrow, at="b"), 1))
        ref.tell(Shows.show())
        with pytest.raises(MailboxFull):
            ref.tell(Shows.show())


async def test_arguments_that_do_not_fit_are_refused_with_their_names(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn", "stop"]}) as pair:
        pair.b.allow(Everything)
        with pytest.raises(StartFailed, match=r"Everything\(\): missing a required .*'a'"):
            await pair.here.spawn(pair.a.remote(Everything, at="b"))
        with pytest.raises(NotSerializable, match="argument rest of"):
            await pair.a.spawn_on("b", Everything, 1, 2, 3, "no pair")
        with pytest.raises(NotSerializable, match="but the limit is"):
            await pair.a.spawn_on("b", Rest, *["x" * 60_000] * 20)
