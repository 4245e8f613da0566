"""A method's message goes wherever another message does, within one process."""

import asyncio
import copy
import functools
import inspect
import pickle
from collections.abc import Awaitable

import attrs
import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    AnyRef,
    Call,
    Child,
    DeferredReply,
    Group,
    Inbox,
    MessageRefused,
    Terminated,
    Topic,
    handles,
    method,
    one_for_one,
)
from actors.app import App
from actors.testing import FaultPlan, open_probe


def doubled(fn):
    @functools.wraps(fn)
    def call(*args, **kwargs):
        return 2 * fn(*args, **kwargs)

    return call


def passing(fn):
    @functools.wraps(fn)
    def call(*args, **kwargs):
        return fn(*args, **kwargs)

    return call


class Counter(Actor[Call["Counter"] | Terminated]):
    def __init__(self):
        self.total, self.ended = 0, 0

    @method
    def add(self, amount: int = 1) -> int:
        """Add to the total."""
        self.total += amount
        return self.total

    @method(raises=ValueError)
    async def take(self, amount: int, seconds: float = 0) -> int:
        await trio.sleep(seconds)
        if amount > self.total:
            raise ValueError("too much")
        return self.add(-amount)

    @method(shield=True)
    async def add_slowly(self) -> None:
        await trio.sleep(5)
        self.add()

    @method(control=True)
    def peek(self) -> int:
        return self.total

    @method
    def wait(self, seconds: float) -> DeferredReply[float]:
        later = self.context.later(Counter.wait)

        async def answer():
            await trio.sleep(seconds)
            later.set(seconds)

        self.context.start_soon(answer)
        return later

    @method
    def follow(self, other: AnyRef) -> None:
        self.context.watch(other)
        self.context.send_every(1, Counter.add(10))

    @handles(Terminated)
    def count_end(self, msg: Terminated) -> None:
        self.total += 1000


async def test_tell_send_and_ask(system):
    counter = await system.spawn(Counter)
    counter.tell(Counter.add())
    await counter.send(Counter.add(2))
    assert await counter.ask(Counter.add(amount=4)) == 7
    assert await counter.ask(Counter.take(3)) == 4


def test_a_message_is_an_immutable_value_with_the_methods_signature():
    message = Counter.add(5)
    assert isinstance(message, Call)
    assert message == Counter.add(amount=5) != Counter.add(6)
    assert (message.amount, repr(message), len({message, Counter.add(5)})) == (5, "Counter.add(amount=5)", 1)
    assert pickle.loads(pickle.dumps(message)) == copy.deepcopy(message) == message
    assert Counter.add.__doc__ == Counter().add.__doc__ == "Add to the total."
    assert list(inspect.signature(Counter.take).parameters) == ["amount", "seconds"]
    with pytest.raises(AttributeError):
        message.amount = 6


def test_a_message_without_defaults_takes_its_arguments_as_the_method_does():
    class Mover(Actor[Call["Mover"]]):
        @method
        def move(self, piece, _steps, *, to):
            pass

    message = Mover.move("rook", _steps=2, to="a3")
    assert attrs.astuple(message) == ("rook", 2, "a3")
    assert attrs.evolve(message, to="b1") == Mover.move("rook", 2, to="b1")
    assert list(Mover.move.__init__.__annotations__) == ["return", "piece", "_steps", "to"]
    with pytest.raises(attrs.exceptions.FrozenInstanceError):
        message.to = "b1"
    with pytest.raises(TypeError, match=r"Mover\.move\.__init__\(\) missing 1 required keyword-only argument: 'to'"):
        Mover.move("rook", 2)
    with pytest.raises(TypeError, match="takes 3 positional arguments but 4 were given"):
        Mover.move("rook", 2, "a3")


def test_a_message_keeps_each_argument_despite_its_name_or_a_subclass():
    class Sorter(Actor[Call["Sorter"]]):
        @method
        def sort(self, type, *, size):
            pass

        @method
        def rename(self, __name__):
            pass

    class WithAttribute(Sorter.sort):
        size = 0

    class WithSlot(Sorter.sort):
        __slots__ = ("size",)

    for message_class in (Sorter.sort, WithAttribute, WithSlot):
        assert attrs.astuple(message_class("box", size=5)) == ("box", 5)
    assert Sorter.rename("new").__name__ == "new"


def test_on_an_instance_it_is_an_ordinary_method():
    counter = Counter()
    assert (counter.add(5), trio.run(counter.take, 2)) == (5, 3)
    assert inspect.iscoroutinefunction(counter.take)


class Shapes(Actor):
    @method
    def none(self):
        return ()

    @method
    def mixed(this, a, /, b=2, *, _c, d=4):
        return a, b, _c, d

    @method
    def clashing(self, msg, timeout, actor, fn, shield, control):
        return msg, timeout, actor, fn, shield, control

    @method
    def stop(self):
        return "still running"

    @method
    @doubled
    def decorated(self, number):
        return number

    @method
    @passing
    async def decorated_async(self, number):
        await trio.lowlevel.checkpoint()
        return number

    @method
    @functools.cache  # noqa: B019
    def cached(self, number):
        return [number]

    @method
    def delegating(self, number) -> Awaitable[int]:
        return self.decorated_async(number)

    @method
    def message(self):
        return Shapes.none()

    alias = none


@pytest.mark.parametrize("is_inline", [True, False])
async def test_each_kind_of_parameter_and_decorator_works_without_annotations(system, is_inline):
    shapes = await system.spawn(Shapes, inline=is_inline)
    replies = {
        Shapes.none(): (),
        Shapes.alias(): (),
        Shapes.mixed(1, _c=3): (1, 2, 3, 4),
        Shapes.mixed(1, b=5, d=7, _c=6): (1, 5, 6, 7),
        Shapes.clashing(1, 2, 3, 4, True, True): (1, 2, 3, 4, True, True),
        Shapes.stop(): "still running",
        Shapes.decorated(4): 8,
        Shapes.decorated_async(4): 4,
        Shapes.cached(4): [4],
        Shapes.delegating(4): 4,
        Shapes.message(): Shapes.none(),
    }
    assert {message: await shapes.ask(message) for message in replies} == replies


async def test_only_a_declared_exception_leaves_the_actor_running(system, autojump_clock):
    counter = await (await system.supervise(one_for_one())).start(Child(Counter))
    await counter.ask(Counter.add(5))
    with pytest.raises(ValueError, match="too much"):
        await counter.ask(Counter.take(6))
    assert await counter.ask(Counter.peek()) == 5
    with pytest.raises(ActorCrashed, match=r"while handling Counter\.take.*Raised at .*test_messages\.py"):
        await counter.ask(Counter.take("six"))
    assert (await counter.ask(Counter.peek()), counter.generation) == (0, 2)


async def test_a_timeout_cancels_a_method_unless_it_is_shielded(system, autojump_clock):
    counter = await system.spawn(Counter)
    for message in Counter.add_slowly(), Counter.take(1, seconds=10):
        with pytest.raises(trio.TooSlowError):
            await counter.ask(message, timeout=1)
        await trio.sleep(20)
    assert await counter.ask(Counter.peek()) == 1


async def test_a_control_method_overtakes_the_mailbox(system):
    counter = await system.spawn(Counter)
    counter.tell(Counter.add())
    assert [await counter.ask(Counter.peek()), await counter.ask(Counter.add())] == [0, 2]


async def test_deferred_replies_timers_and_watches(system, autojump_clock):
    counter, other = await system.spawn(Counter), await system.spawn(Counter)
    await counter.ask(Counter.follow(other))
    await other.stop()
    assert await counter.ask(Counter.wait(2.5)) == 2.5
    assert await counter.ask(Counter.peek()) == 1020


async def test_pools_routers_and_topics(system):
    pool = await system.pool(Counter, size=2)
    topic, group = Topic[Call[Counter]]("additions"), Group[Call[Counter]]("counters")
    for member in pool.members:
        topic.subscribe(member)
        group.join(member)
    assert topic.publish(Counter.add(100)) == 2
    assert await pool.ask(Counter.add(0)) == 100
    by_amount = group.hash_by(lambda call: call.amount)
    assert [await by_amount.ask(Counter.add(1)) for _ in range(3)] == [101, 102, 103]


async def test_a_function_actor_can_take_the_methods_of_a_class(system):
    async def fake(inbox: Inbox[Call[Counter]]):
        async for msg in inbox:
            match msg:
                case Counter.add(amount):
                    inbox.reply(msg, -amount)

    ref = await system.spawn(fake)
    assert await ref.ask(Counter.add(3)) == -3
    with pytest.raises(MessageRefused, match=r"Shapes\.none"):
        await ref.ask(Shapes.none())


async def test_probes_and_injected_faults(system, nursery):
    async def answer():
        probe.reply(await probe.expect(Counter.add), 1)
        probe.reply(await probe.expect(Counter.take(2)), 2)

    probe = await open_probe(system, Call[Counter])
    nursery.start_soon(answer)
    assert [await probe.ref.ask(Counter.add()), await probe.ref.ask(Counter.take(2))] == [1, 2]
    probe.ref.tell(Counter.peek())
    probe.ref.tell(Counter.add())
    assert [await probe.expect(Call[Counter]), await probe.fish_for(Call[Counter])] == [Counter.peek(), Counter.add()]
    faulty = await (await system.supervise(one_for_one())).start(Child(FaultPlan(seed=1, crash=1).wrap(Counter)))
    with pytest.raises(ActorCrashed, match=r"Counter\.add"):
        await faulty.ask(Counter.add())


def test_from_asyncio_and_its_threads():
    app = App("calls", store="embedded:")
    app.actor(Counter)

    async def main():
        async with app.open():
            counter = app.ref(Counter)
            with pytest.raises(ValueError, match="too much"):
                await counter.ask(Counter.take(1))
            with pytest.raises(AttributeError, match=r"ref\.ask\(Counter\.add\(\.\.\.\)\)"):
                counter.add(1)
            return await counter.ask(Counter.add(2)), await asyncio.to_thread(counter.ask_sync, Counter.add(3))

    assert asyncio.run(main()) == (2, 5)


async def test_an_attrs_class_with_slots(system):
    @attrs.define
    class Loud(Counter):
        total: int = 10

        @method
        def add(self, amount: int = 1) -> int:
            return super().add(100 * amount)

    assert await (await system.spawn(Loud)).ask(Loud.add()) == 110
