"""Each kind of callable in each place that takes a function."""

import functools
import operator
from unittest.mock import AsyncMock

import attrs
import pytest
import trio

import lifecycle
from actors import (
    Actor,
    ActorCrashed,
    Child,
    Group,
    Inbox,
    InvalidSetting,
    Mailbox,
    MessageRefused,
    Request,
    StartFailed,
    aio,
    coalesce,
    handles,
    one_for_one,
)
from actors.cli._commands._entry_point import load_entry_point
from actors.entities import Entity, open_entities
from actors.testing import FaultPlan, eventually, open_probe, open_test_system, simulated
from tests.actors.node._pair import open_pair


@attrs.frozen
class Double(Request[int]):
    value: int


@attrs.define
class Empty:
    pass


def traced(fn):
    @functools.wraps(fn)
    def wrapper(*args, **kwargs):
        return fn(*args, **kwargs)

    return wrapper


def without_wraps(fn):
    def wrapper(*args, **kwargs):
        return fn(*args, **kwargs)

    return wrapper


def retried(fn):
    @functools.wraps(fn)
    async def wrapper(*args, **kwargs):
        return await fn(*args, **kwargs)

    return wrapper


class Decorator:
    """An unhashable decorator class that does not copy the function's attributes."""

    __hash__ = None

    def __init__(self, fn):
        self.fn = fn

    def __call__(self, *args, **kwargs):
        return self.fn(*args, **kwargs)


class Descriptor(Decorator):
    def __get__(self, instance, owner=None):
        return functools.partial(self, instance)


class AsyncDecorator(Decorator):
    async def __call__(self, *args):
        return await self.fn(*args)


def nested_partial(fn):
    inner = functools.partial(fn)
    inner.label = "an attribute keeps Python from flattening it"
    return functools.partial(inner)


TRANSPARENT = {
    "plain": lambda fn: fn,
    "wraps": traced,
    "no wraps": without_wraps,
    "two decorators": lambda fn: without_wraps(traced(fn)),
    "partial": functools.partial,
    "nested partial": nested_partial,
    "lambda": lambda fn: lambda *args: fn(*args),
    "object": Decorator,
    "descriptor": Descriptor,
    "lru_cache": functools.lru_cache(maxsize=0),
}
"""Each kind returns whatever its function returns."""
KINDS = TRANSPARENT | {
    "async wrapper": retried,
    "async object": AsyncDecorator,
    "partial of an async object": lambda fn: functools.partial(AsyncDecorator(fn)),
    "bound method": lambda fn: AsyncDecorator(fn).__call__,
    "AsyncMock": lambda fn: AsyncMock(side_effect=fn),
}


async def double(_self, msg):
    await trio.lowlevel.checkpoint()
    return msg.value * 2


async def doubler(inbox: Inbox[Double]):
    async for msg in inbox:
        inbox.reply(msg, msg.value * 2)


class Doubler(Actor[Double]):
    mailbox = Mailbox(7)

    @handles(Double)
    def double(self, msg):
        return msg.value * 2


class DoublerEntity(Entity[Double, Empty]):
    double = Doubler.double


def copy_of(fn):
    """Return a function that `@handles` can mark without affecting other tests."""
    return type(fn)(fn.__code__, fn.__globals__)


async def as_body(system, wrap):
    return await (await system.spawn(wrap(doubler))).ask(Double(2))


async def as_supervised_body_with_faults(system, wrap):
    body = wrap(doubler)
    await system.supervise(one_for_one(), Child(FaultPlan(0).wrap(body), name="child"))
    return await system.find("/child", body).ask(Double(2))


async def as_handler(system, wrap):
    class Subject(Actor[Double]):
        handler = handles(Double)(traced(wrap(double)) if wrap is KINDS["bound method"] else wrap(copy_of(double)))

    return await (await system.spawn(Subject)).ask(Double(2))


async def as_override(system, wrap):
    class Subject(Doubler):
        double = traced(wrap(double)) if wrap is KINDS["bound method"] else wrap(double)

    return await (await system.spawn(Subject)).ask(Double(2))


async def as_task(system, wrap):
    return await system.service.group.spawn(wrap(double), None, Double(2)).join()


async def as_condition(_system, wrap):
    return await eventually(functools.partial(wrap(double), None, Double(2)))


async def as_predicate(system, wrap):
    async def is_even(value):
        return value % 2 == 0

    probe = await open_probe(system, int)
    probe.ref.tell(3)
    probe.ref.tell(4)
    return await probe.fish_for(wrap(is_even))


async def as_entry_point(system, wrap):
    async def main(context: lifecycle.ServiceContext):
        return 4

    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(globals(), "main", wrap(main))
        patch.syspath_prepend(".")
        entry_point = load_entry_point(f"{__name__}:main")
    assert entry_point.takes_context or wrap in (KINDS["AsyncMock"], KINDS["bound method"])
    return await entry_point.function(None)


@pytest.mark.parametrize("kind", KINDS)
async def test_async_function_runs_in_every_place(kind, autojump_clock):
    places = as_body, as_supervised_body_with_faults, as_handler, as_override, as_task, as_condition, as_predicate
    async with open_test_system() as system:
        for place in (*places, as_entry_point):
            assert await place(system, KINDS[kind]) == 4, place


@pytest.mark.parametrize("kind", TRANSPARENT)
async def test_decorated_factories_handlers_and_hooks(kind, autojump_clock):
    wrap, events = TRANSPARENT[kind], []

    async def started(*_):
        events.append("started")

    class Subject(Actor[Double]):
        below = wrap(handles(Double)(copy_of(double)))
        above = handles(str)(wrap(lambda _, msg: events.append(msg)))

    hooks = {"started": wrap(started), "stopping": wrap(lambda *_: events.append("end"))}
    Hooked = type("Hooked", (Subject,), {name: staticmethod(hook) for name, hook in hooks.items()})
    async with open_test_system() as system:
        ref = await system.spawn(wrap(Hooked), name="subject")
        ref.tell("told")
        assert await system.find("/subject", Subject).ask(Double(2)) == 4
    assert events == ["started", "told", "end"]


@pytest.mark.parametrize("kind", KINDS)
async def test_async_function_is_refused_where_nothing_can_await_it(kind, autojump_clock):
    async def callback(*_):
        pytest.fail("it must not run")

    fn = KINDS[kind](callback)
    async with open_test_system() as system:
        group = system.service.group.child("stopped")
        group.close("stop")
        with pytest.raises(TypeError, match="callback must not return a coroutine"):
            group.at_stop(fn)
        with pytest.raises(InvalidSetting, match="must not return a coroutine"):
            async with open_entities(system, fn, store="embedded:"):
                pass


@pytest.mark.parametrize("kind", ["plain", "nested partial", "async object", "bound method", "AsyncMock"])
async def test_async_function_is_refused_when_it_is_passed(kind):
    fn = KINDS[kind](double)
    async with open_test_system() as system:
        for error, place in [
            (InvalidSetting, coalesce),
            (TypeError, lifecycle.coalesce),
            (TypeError, Group("group").hash_by),
            (TypeError, system.deadline.subscribe),
            (TypeError, aio.lifespan),
            (TypeError, lambda fn: system.service.lanes.start_thread(print, name="thread", wake=fn)),
            (lifecycle.ConfigInvalid, lambda fn: lifecycle.Runtime.plan(lifecycle.RuntimeConfig(report_sink=fn))),
        ]:
            with pytest.raises(error, match=r"async|coroutine"):
                place(fn)
        with pytest.raises(TypeError, match="blocking functions"):
            await system.service.lanes.cpu.run(fn, None, None)


@pytest.mark.parametrize("kind", ["wraps", "no wraps", "object"])
def test_simulated_accepts_a_decorated_test(kind):
    seen = []

    async def test(system, value):
        seen.append(value)

    simulated()(KINDS[kind](test))(value=1)
    assert seen == [1]


async def test_partials_keep_the_name_mailbox_and_message_classes():
    async with open_test_system() as system:
        actor = await system.spawn(nested_partial(Doubler))
        assert (actor.path, actor._mailbox.cell.mailbox.spec.limit) == ("/Doubler-1", 7)
        for wrap in nested_partial, without_wraps:
            with pytest.raises(MessageRefused):
                await (await system.spawn(wrap(doubler))).ask(Request())
        assert system.service.group.spawn(functools.partial(double, None), Double(1)).name == "double"


async def test_lambda_that_takes_the_inbox_is_a_function_actor():
    async with open_test_system() as system:
        ref = await system.spawn(lambda box, _: doubler(box), "argument")
        assert await ref.ask(Double(2)) == 4
        with pytest.raises(StartFailed, match="returned int, not a coroutine"):
            await system.spawn(lambda box: 4)
        with pytest.raises(StartFailed, match="coroutine"):
            await system.spawn(lambda: doubler(None))


async def test_partialmethod_and_annotated_handlers():
    class Subject(Actor[Double | str]):
        async def multiply(self, msg, by):
            return msg.value * by

        triple = handles(Double)(functools.partialmethod(multiply, by=3))

        @handles(str)
        def delegate(self, msg) -> Awaitable[None]:  # noqa: F821
            return seen.send(msg)

    seen, received = trio.open_memory_channel(1)
    async with open_test_system() as system:
        ref = await system.spawn(Subject)
        ref.tell("text")
        assert (await ref.ask(Double(2)), received.receive_nowait()) == (6, "text")


@pytest.mark.actor_system(unread_failures=TypeError)
@pytest.mark.parametrize("way", ["inline", "queued", "tell"])
async def test_plain_handler_that_returns_a_coroutine_crashes(way, autojump_clock):
    class Subject(Actor[Double]):
        @handles(Double)
        def handler(self, msg):
            return double(self, msg)

    async with open_test_system(inline=way == "inline") as system:
        await system.supervise(one_for_one(), Child(Subject, name="subject"))
        ref = system.find("/subject", Subject)
        await trio.sleep(1)
        if way == "tell":
            ref.tell(Double(1))
        else:
            with pytest.raises(ActorCrashed, match=r"must not return a coroutine.*Subject\.handler"):
                await ref.ask(Double(1))
        await trio.sleep(1)
        assert system.crashes == 1


async def test_plain_handler_that_returns_a_coroutine_crashes_for_a_remote_ask(autojump_clock):
    class Subject(Actor[Double]):
        @handles(Double)
        def handler(self, msg):
            return double(self, msg)

    async with open_pair() as pair:
        await pair.there.supervise(one_for_one(), Child(Subject, name="subject"))
        pair.b.export(pair.there.find("/subject", Subject), "subject")
        with pytest.raises(ActorCrashed, match="must not return a coroutine"):
            await (await pair.find("subject", Subject)).ask(Double(1))


async def test_entity_factory_and_handler_may_be_any_callable(autojump_clock):
    class Decorated(Entity[Double, Empty]):
        handler = handles(Double)(without_wraps(double))

    factories = nested_partial(Decorated), lambda: DoublerEntity()
    async with open_test_system() as system, open_entities(system, *factories, store="embedded:") as entities:
        assert [await entities.ref(cls, "key").ask(Double(2)) for cls in (Decorated, DoublerEntity)] == [4, 4]


@traced
async def multiplier(inbox: Inbox[Double], offset: int = 0, factor: int = 2, *, local: bool = False):
    async for msg in inbox:
        inbox.reply(msg, msg.value * factor + offset)


def make_doubler(_label: str) -> Doubler:
    return Doubler()


async def test_partials_and_factories_can_be_spawned_on_another_node(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn"]}) as pair:
        for body, reply in (functools.partial(multiplier, factor=3), 6), (functools.partial(make_doubler, "label"), 4):
            pair.b.allow(body)
            assert await (await pair.a.spawn_on("b", body)).ask(Double(2)) == reply
            assert await (await pair.here.spawn(pair.a.remote(body, at="b"))).ask(Double(2)) == reply
            pair.b.export(await pair.there.spawn(body), str(reply))
            assert await (await pair.find(str(reply), body)).ask(Double(2)) == reply


@pytest.mark.system
async def test_process_lane_runs_partials_and_callable_objects():
    async with lifecycle.open_runtime() as context:
        lane = context.lanes.processes("work", lifecycle.LanePolicy(1))
        assert await lane.run(functools.partial(pow, 2), 5) == 32
        assert await lane.run(operator.itemgetter(1), "ab") == "b"
        with pytest.raises(TypeError, match="must not return a coroutine"):
            await lane.run(functools.partial(double, None), None)
