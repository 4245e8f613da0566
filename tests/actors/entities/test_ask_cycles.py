"""A cycle of asks through entities and actors raises `AskCycle` at once, and nothing else does."""

from collections.abc import AsyncIterator
from functools import partial

import attrs
import pytest
import trio

from actors import Actor, AskCycle, Request, batched, handles, method
from actors.entities import Entity

from ._journal import in_order


@attrs.frozen
class Visit(Request[str]):
    """Asks the first name of `route` to visit the rest, after `delay` seconds."""

    route: tuple[str, ...] = ()
    delay: float = 0


async def visit(refs, msg):
    await trio.sleep(msg.delay)
    if not msg.route:
        return "arrived"
    try:
        return await refs[msg.route[0]].ask(Visit(msg.route[1:]))
    except AskCycle as cycle:
        return " ".join(cycle.path)


class Stop(Entity[Visit, int]):
    def __init__(self, refs):
        self.refs = refs

    @handles(Visit)
    async def visit(self, msg):
        self.state += 1
        return await visit(self.refs, msg)


class Relay(Actor[Visit]):
    def __init__(self, refs):
        self.refs = refs

    @handles(Visit)
    async def visit(self, msg):
        return await visit(self.refs, msg)


@pytest.fixture
def network(serve):
    """Return a function that runs `test(refs)` with the entities A and B, the actors x and y, and a pool."""

    async def run(test, **settings):
        refs = {}
        async with serve(partial(Stop, refs), **settings) as entities:
            refs.update({key: entities.ref(Stop, key) for key in "AB"})
            refs.update({name: await serve.system.spawn(Relay, refs, name=name) for name in "xy"})
            refs["pool"] = await serve.system.pool(Relay, refs, size=1, name="pool")
            return await test(refs)

    return run


@pytest.mark.parametrize(
    ("route", "cycle"),
    [
        ("A x A", "/x Stop['A'] /x"),
        ("A x y A", "/y Stop['A'] /x /y"),
        ("A x B y A", "/y Stop['A'] /x Stop['B'] /y"),
        ("x A x", "Stop['A'] /x Stop['A']"),
        ("x A B y x", "/y /x Stop['A'] Stop['B'] /y"),
        ("A pool A", " Stop['A'] /pool/"),
        ("pool A pool", "Stop['A'] /pool/"),
    ],
)
async def test_cycle_is_detected_at_once(autojump_clock, network, route, cycle):
    first, *rest = route.split()
    assert cycle in await network(lambda refs: refs[first].ask(Visit(tuple(rest)), timeout=1))


@pytest.mark.parametrize("other", ["B", "x"])
async def test_cycle_of_two_requests_fails_only_one(autojump_clock, network, other):
    def test(refs):
        return in_order(refs["A"].ask(Visit((other,), 1), timeout=5), refs[other].ask(Visit(("A",), 2), timeout=5))

    first, second = await network(test)
    assert first == "arrived"
    assert "Stop['A']" in second


async def test_waiting_for_a_commit_is_no_cycle(autojump_clock, network, faults):
    """The actor's request has had its turn when the entity's next turn asks the actor."""

    async def test(refs):
        faults.delay = 3
        return await in_order(refs["x"].ask(Visit(("A",))), later(refs["A"].ask(Visit(("x",)))))

    async def later(request):
        await trio.sleep(1)
        return await request

    assert await network(test) == ["arrived", "arrived"]


async def test_background_task_of_an_asked_actor_may_ask_the_entity(autojump_clock, serve):
    refs, replies = {}, []

    class Notifier(Actor[Visit]):
        @handles(Visit)
        async def visit(self, msg):
            self.context.start_soon(self.notify)
            await trio.sleep(1)
            return "started"

        async def notify(self):
            replies.append(await refs["A"].ask(Visit()))

    async with serve(partial(Stop, refs)) as entities:
        refs.update(A=entities.ref(Stop, "A"), x=await serve.system.spawn(Notifier))
        assert await refs["A"].ask(Visit(("x",))) == "started"
        await trio.sleep(1)
    assert replies == ["arrived"]


async def test_ask_through_an_actor_may_exceed_max_active(autojump_clock, network):
    assert await network(lambda refs: refs["A"].ask(Visit(("x", "B")), timeout=1), max_active=1) == "arrived"


class Caller(Actor):
    """Visits a route in each kind of call."""

    def __init__(self, refs):
        self.refs = refs

    @method(concurrent=2)
    async def overlap(self, msg: Visit) -> str:
        return await visit(self.refs, msg)

    @batched(2)
    async def batch(self, msgs: list[Visit]) -> list[str]:
        return [await visit(self.refs, msg) for msg in msgs]

    @method(concurrent=2)
    async def follow(self, msg: Visit) -> AsyncIterator[str]:
        yield await visit(self.refs, msg)


@attrs.frozen
class Through:
    """Makes one method of a `Caller` a stop of a route."""

    ref: object
    kind: str

    async def ask(self, msg):
        if self.kind != "follow":
            return await self.ref.ask(getattr(Caller, self.kind)(msg))
        async with self.ref.stream(Caller.follow(msg)) as items:
            return await anext(items)


@pytest.mark.parametrize("kind", ["overlap", "batch", "follow"])
@pytest.mark.parametrize("route", ["c", "c x", "x c", "c d"])
async def test_a_turn_waits_through_a_call(autojump_clock, serve, network, kind, route):
    async def test(refs):
        refs.update({name: Through(await serve.system.spawn(Caller, refs), kind) for name in "cd"})
        return [await refs["A"].ask(Visit((*route.split(), end)), timeout=1) for end in "BA"]

    beyond_max_active, cycle = await network(test, max_active=1)
    assert beyond_max_active == "arrived"
    assert "Stop['A']" in cycle


def test_the_advice_fits_the_members_of_the_cycle():
    assert "self.tell(" not in str(AskCycle(("/x", "/y[1]", "/x")))
    mixed = str(AskCycle(("/x", "Stop['A']", "/x")))
    assert "In an actor, use tell() or context." in mixed
    assert "In an entity, use self.tell(" in mixed
