"""Decorators below `@method`, and tools that inspect a class."""

import doctest
import inspect
import pickle
import sys
from functools import update_wrapper, wraps
from types import ModuleType
from unittest import mock

import pytest
import trio

from actors import Actor, Call, StartFailed, handles, method


class Named:
    """A descriptor that needs its attribute's name, as `cachetools.cachedmethod` does."""

    def __init__(self, fn):
        update_wrapper(self, fn)

    def __set_name__(self, owner, name):
        self.place = f"{owner.__name__}.{name}"

    def __get__(self, instance, owner=None):
        return lambda *args: self(instance, *args)

    def __call__(self, *args):
        return self.place, self.__wrapped__(*args)


async def test_a_descriptor_gets_its_owner_and_name(system):
    class Rates(Actor):
        @method
        @Named
        def rate(self, currency: str) -> int:
            return len(currency)

    assert await (await system.spawn(Rates)).ask(Rates.rate("EUR")) == ("Rates.rate", 3)
    assert Rates().rate("EUR") == ("Rates.rate", 3)


async def test_a_descriptor_that_replaces_itself_leaves_the_message(system):
    class Registered(Named):
        def __set_name__(self, owner, name):
            owner.registered = name
            setattr(owner, name, self.__wrapped__)

    class Rates(Actor):
        @method
        @Registered
        def rate(self, currency: str) -> int:
            return len(currency)

    assert (Rates.registered, await (await system.spawn(Rates)).ask(Rates.rate("EUR"))) == ("rate", 3)


def showing(fn):
    return wraps(fn)(lambda _self, *args, **kwargs: (args, kwargs))


class Files(Actor):
    @method
    @showing
    def remove(self, path: str, force: bool = False, *, owner: str, reason: str = "no longer used"): ...

    @method
    @showing
    def count(self, depth: int = 1, /): ...


@pytest.mark.parametrize(
    ("msg", "args", "kwargs"),
    [
        (Files.remove(path="a", owner="o"), ("a",), {"owner": "o"}),
        (Files.remove("a", True, owner="o", reason="r"), ("a",), {"force": True, "owner": "o", "reason": "r"}),
        (Files.remove("a", 0, owner="o"), ("a",), {"force": 0, "owner": "o"}),
        (pickle.loads(pickle.dumps(Files.remove("a", owner="o"))), ("a",), {"owner": "o"}),
        (Files.count(), (1,), {}),
    ],
    ids=["defaults", "given", "another type", "copied defaults", "positional only"],
)
async def test_a_decorator_gets_optional_arguments_by_keyword_and_no_defaults(system, msg, args, kwargs):
    assert await (await system.spawn(Files)).ask(msg) == (args, kwargs)


class Rates(Actor):
    def __init__(self, **attributes):
        vars(self).update(attributes)

    @method
    def rate(self) -> int:
        return 7

    @handles(str)
    def note(self, text): ...


@pytest.mark.parametrize("name", ["rate", "note"])
async def test_an_actor_with_a_mock_on_its_instance_does_not_start(system, name):
    for body in Rates(**{name: mock.Mock()}), lambda: Rates(**{name: mock.Mock()}):
        with pytest.raises(StartFailed, match=f"has its own attribute {name}, which a message would ignore"):
            await system.spawn(body)


@pytest.mark.parametrize("is_own_class", [False, True])
async def test_a_mock_is_found_after_an_instance_without_one_has_started(system, is_own_class):
    class Clock(Actor):
        def __init__(self, fake=None):
            if fake is not None:
                self.now = fake

        @method
        def now(self) -> int:
            return 7

    await system.spawn(Clock)
    with pytest.raises(StartFailed, match="has its own attribute now"):
        await system.spawn(Clock, Clock if is_own_class else mock.Mock())


async def test_an_attribute_that_is_no_function_can_have_the_name_of_a_method(system):
    assert await (await system.spawn(Rates(rate=3))).ask(Rates.rate()) == 7


def module_with(monkeypatch, source):
    monkeypatch.setitem(sys.modules, "shop", module := ModuleType("shop"))
    exec(compile(f"from actors import Actor, method\n{source}", "shop", "exec", dont_inherit=True), vars(module))
    return module


def test_doctest_finds_the_examples_of_a_method_once(monkeypatch):
    source = """
class Cart(Actor):
    @method
    def total(self):
        '''
        >>> Cart().total()
        7
        '''
        return 7

class Free(Cart):
    def total(self):
        return 0
"""
    assert doctest.testmod(module_with(monkeypatch, source), verbose=False) == (0, 1)


async def test_a_method_named_like_the_type_that_it_returns(system, monkeypatch):
    source = """
class Cart(Actor):
    @method
    def list(self) -> list[Item]:
        return [Item()]

class Item: ...
"""
    shop = module_with(monkeypatch, source)
    assert [*map(type, await (await system.spawn(shop.Cart)).ask(shop.Cart.list()))] == [shop.Item]


async def test_a_function_that_is_marked_as_async_can_return_any_awaitable(system):
    """A compiled `async def` does too."""

    class Doubling:
        def __init__(self, number):
            self.number = number

        def __await__(self):
            yield from trio.lowlevel.checkpoint().__await__()  # noqa: ASYNC105
            return 2 * self.number

    class Doubler(Actor[Call["Doubler"]]):
        @method
        @inspect.markcoroutinefunction
        def double(self, number):
            return Doubling(number)

    assert await (await system.spawn(Doubler)).ask(Doubler.double(4)) == 8
