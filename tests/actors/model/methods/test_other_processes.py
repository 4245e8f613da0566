"""Methods across child processes, nodes and clusters."""

import os
from datetime import date
from types import ModuleType

import pytest
import trio

from actors import Actor, Call, method
from actors.node import NotSerializable, in_process
from actors.testing import eventually, open_test_system
from tests.actors.node._pair import open_pair
from tests.actors.node.cluster._virtual import ClusterEnvironment

from ._shop import Guest, Item, ItemBox, ItemShelf, Listener, Shop


async def use_each_method(shop):
    assert await shop.ask(Shop.price(Item("tea"), count=2)) == 6
    assert await shop.ask(Shop.list(date(2030, 1, 2), b"x", {1})) == [Shop.Receipt(date(2030, 1, 2))]
    assert type(await shop.ask(Shop.pid())) is tuple
    assert await shop.ask(Shop.delegate()) == Item("tea")
    assert await shop.ask(Shop.untyped([1, "a"])) == {"value": [1, "a"]}
    with pytest.raises(KeyError, match="rice"):
        await shop.ask(Shop.price(Item("rice")))
    with pytest.raises(PermissionError, match="closed"):
        await shop.ask(Shop.refuse())
    with pytest.raises(NotSerializable, match=r"Shop\.local_only.*'event"):
        await shop.ask(Shop.local_only(trio.Event()))


async def test_on_another_node():
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Shop), "shop")
        await use_each_method(await pair.find("shop", Shop))


@pytest.mark.system
async def test_in_a_child_process():
    async with open_test_system() as system:
        await use_each_method(shop := await system.spawn(in_process(Shop)))
        assert await shop.ask(Shop.pid()) != (os.getpid(),)
        with pytest.raises(AttributeError, match=r"Shop\.price"):
            shop.price()


async def test_generic_classes_and_calls_as_arguments():
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(ItemShelf), "shelf")
        pair.b.export(await pair.there.spawn(ItemBox), "box")
        shelf, box = await pair.find("shelf", ItemShelf), await pair.find("box", ItemBox)
        assert await shelf.ask(ItemShelf.repeat(Item("tea"))) == [Item("tea")] * 2
        assert await shelf.ask(ItemShelf.name()) == "shelf"
        assert await box.ask(ItemBox.echo(Item("tea"))) == Item("tea")
        assert await shelf.ask(ItemShelf.first([Listener.hear("a")])) == Listener.hear("a")
        assert await shelf.ask(ItemShelf.first([], Listener.hear("b"))) == Listener.hear("b")


async def test_a_ref_that_is_sent_takes_only_the_methods_that_its_type_names():
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Shop), "shop")
        shop = await pair.find("shop", Shop)
        assert await shop.ask(Shop.greet(await pair.here.spawn(Guest))) == 7
        assert await shop.ask(Shop.pry()) == "refused"


async def test_through_a_group_of_a_cluster(tmp_path, autojump_clock):
    async with ClusterEnvironment(tmp_path).members("a", "b") as (a, b):
        b.node.group("guests", Guest).join(await b.system.spawn(Guest))
        guests = a.node.group("guests", Guest)
        await eventually(lambda: guests.members, within=60)
        assert await guests.hash_by(lambda call: call.line).ask(Guest.hear("abc")) == 3


def release(signature, reply):
    """Return the class `stock.Stock` as one release of an application defines it. No import can find it."""
    module = ModuleType("stock")
    header = 'from actors import Actor, Call, method\nclass Stock(Actor[Call["Stock"]]):\n'
    exec(f"{header}    @method\n    def take({signature}) -> str:\n        return {reply}", vars(module))
    return module.Stock


async def ask_across_releases(caller, server, message):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(server), "stock")
        return await (await pair.find("stock", caller)).ask(message)


async def test_a_parameter_with_a_default_can_be_added_in_a_rolling_deploy():
    old = release("self, item: str", "f'old {item}'")
    new = release("self, count: int = 1, *, item: str", "f'new {count} {item}'")
    assert await ask_across_releases(old, new, old.take("tea")) == "new 1 tea"
    assert await ask_across_releases(new, old, new.take(3, item="tea")) == "old tea"


async def test_a_renamed_parameter_is_refused_instead_of_getting_its_default():
    old = release("self, count: int = 1", "str(count)")
    new = release("self, amount: int = 1", "str(amount)")
    with pytest.RaisesGroup(pytest.RaisesExc(NotSerializable, match="unknown field 'count'"), flatten_subgroups=True):
        await ask_across_releases(old, new, old.take(3))


async def test_a_renamed_method_is_registered_under_its_old_name():
    old = release("self, count: int", "f'took {count}'")

    class Stock(Actor[Call["Stock"]]):
        @method
        def remove(self, count: int) -> str:
            return f"removed {count}"

    async with open_pair() as pair:
        pair.b.messages.add(Stock.remove, name="stock.Stock.take")
        pair.b.export(await pair.there.spawn(type("Stock", (Stock,), {})), "stock")
        assert await (await pair.find("stock", old)).ask(old.take(3)) == "removed 3"
