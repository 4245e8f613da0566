"""Decorators below `@method`, and tools that inspect a class."""

from __future__ import annotations

import doctest
import sys
from functools import update_wrapper, wraps
from types import ModuleType
from unittest import mock

import pytest

from actors import Actor, method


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


async def test_a_decorator_gets_every_argument_by_position_unless_it_is_keyword_only(system):
    def showing(fn):
        return wraps(fn)(lambda _self, *args, **kwargs: (args, kwargs))

    class Files(Actor):
        @method
        @showing
        def remove(self, path: str, force: bool = False, *, dry_run: bool = False): ...

    assert await (await system.spawn(Files)).ask(Files.remove(path="a")) == (("a", False), {"dry_run": False})


async def test_a_message_ignores_a_mock_on_the_instance(system):
    class Rates(Actor):
        def __init__(self):
            self.rate = mock.Mock(return_value=0)

        @method
        def rate(self) -> int:
            return 7

    assert await (await system.spawn(Rates)).ask(Rates.rate()) == 7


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


@pytest.mark.skipif(sys.version_info < (3, 14), reason="earlier versions evaluate annotations at once")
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
