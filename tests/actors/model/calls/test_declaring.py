"""The options of streaming, concurrent and batched methods, and the mistakes in them."""

import math
from datetime import timedelta

import pytest

from actors import Actor, Call, InvalidSetting, batched, method
from actors.entities import Entity, MemoryEntityStore, open_entities


async def generator(self):
    yield


async def coroutine(self, items): ...


def function(self, items): ...


@pytest.mark.parametrize(
    ("declare", "advice"),
    [
        (lambda: method(concurrent=0), "at least 1 .got 0"),
        (lambda: method(concurrent=True), "got True"),
        (lambda: method(ahead=-1), "at least 0"),
        (lambda: method(exclusive="yes"), "True or False"),
        (lambda: method(exclusive=True, concurrent=2), "cannot have concurrent="),
        (lambda: method(exclusive=True, control=True), "or control="),
        (lambda: batched(coroutine), r"@batched\(100\)"),
        (lambda: batched(0), "got 0"),
        (lambda: batched(2, linger=math.inf), "finite"),
        (lambda: batched(2, linger=timedelta(seconds=-1)), "at least 0"),
    ],
)
def test_an_invalid_option_is_refused(declare, advice):
    with pytest.raises(InvalidSetting, match=advice):
        declare()


def takes_one(self, item: str): ...


@pytest.mark.parametrize(
    ("decorator", "fn", "advice"),
    [
        (method(ahead=2), coroutine, "not an async generator"),
        (method(concurrent=2), function, "must be an `async def`"),
        (batched(2, concurrent=2), function, "must be an `async def`"),
        (batched(2), lambda self: None, "one parameter"),
        (batched(2), lambda self, a, b: None, "one parameter"),
        (batched(2), lambda self, a=(): None, "one parameter"),
        (batched(2), takes_one, r"annotate item as list\[...\] \(got str\)"),
    ],
)
def test_an_option_that_does_not_suit_the_method_is_refused(decorator, fn, advice):
    with pytest.raises(TypeError, match=advice):
        decorator(fn)


class Base(Actor):
    @method
    async def plain(self): ...

    @method(concurrent=2)
    async def overlap(self, items): ...

    @batched(2)
    async def batch(self, items): ...


@pytest.mark.parametrize(
    ("name", "override", "advice"),
    [
        ("plain", generator, "is a generator, but overrides"),
        ("overlap", method(concurrent=3)(coroutine), "cannot set concurrent=3"),
        ("overlap", batched(2)(coroutine), "cannot set batch_size=2"),
    ],
)
def test_an_override_cannot_change_the_kind_of_its_base(name, override, advice):
    with pytest.raises(TypeError, match=advice):
        type("Derived", (Base,), {name: override})


def test_a_mixin_cannot_take_one_item_in_place_of_a_batch():
    class Mixin:
        @method
        async def batch(self, items): ...

    with pytest.raises(TypeError, match="both or neither"):
        type("Derived", (Mixin, Base), {})


async def test_an_override_keeps_the_options_of_its_base(actor_system):
    class Derived(Base):
        async def batch(self, items):
            return [len(items)] * len(items)

    ref = await actor_system.spawn(Derived)
    ref.tell(Base.batch("a"))
    assert await ref.ask(Base.batch("b")) == 2


async def test_a_parameter_may_have_the_name_of_an_option(actor_system):
    class Planner(Actor):
        @method(concurrent=2)
        async def plan(self, concurrent: int, ahead: int) -> int:
            return concurrent + ahead

    assert await (await actor_system.spawn(Planner)).ask(Planner.plan(1, ahead=2)) == 3


@pytest.mark.parametrize(
    "declare",
    [
        lambda: method(generator),
        lambda: method(concurrent=2)(coroutine),
        lambda: method(exclusive=True)(function),
        lambda: batched(2)(function),
    ],
)
async def test_an_entity_refuses_these_methods(actor_system, declare):
    class Account(Entity[Call["Account"], int]):
        work = declare()

        def initial(self):
            return 0

    with pytest.raises(InvalidSetting, match=r"Account\.work cannot be a generator.*per_key"):
        async with open_entities(actor_system, Account, store=MemoryEntityStore()):
            pass
