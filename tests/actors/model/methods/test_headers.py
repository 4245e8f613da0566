"""An actor behaves the same with and without a header, which only type checkers need."""

from datetime import date

import pytest
import trio

from actors import Actor, ActorTypeMismatch, Call, MessageRefused, method
from actors.node import NotSerializable
from actors.testing import UncleanSystem
from tests.actors.node._pair import open_pair

from ._shop import Guest, Item, Listener


class Plain[T = Item](Actor):
    @method
    def echo(self, value: T) -> T:
        return value


class Declared[T = Item](Actor[Call["Declared[T]"]]):
    @method
    def echo(self, value: T) -> T:
        return value


class PlainDates(Plain[date]): ...


class DeclaredDates(Declared[date]): ...


@pytest.mark.parametrize(("base", "cls"), [(Plain, PlainDates), (Declared, DeclaredDates)])
async def test_it_takes_only_its_methods_and_is_found_by_its_class(actor_system, base, cls):
    ref = await actor_system.spawn(cls, name="box")
    assert await ref.ask(cls.echo(date.min)) == date.min
    with pytest.raises(MessageRefused):
        await ref.ask(Listener.hear("line"))
    assert actor_system.find("/box", base) == ref
    with pytest.raises(ActorTypeMismatch):
        actor_system.find("/box", Guest)


@pytest.mark.parametrize(
    ("specimen", "value"),
    [
        (Plain, Item("tea")), (Plain[date], date.min), (PlainDates, date.min),
        (Declared, Item("tea")), (Declared[date], date.min), (DeclaredDates, date.min),
    ],
)  # fmt: skip
async def test_another_node_gets_the_types_that_the_class_was_given(specimen, value):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(specimen), "box")
        box = await pair.find("box", specimen)
        assert await box.ask(specimen.echo(value)) == value
        with pytest.raises(NotSerializable):
            await box.ask(Listener.hear("line"))
        with pytest.raises(ActorTypeMismatch):
            await pair.find("box", Guest)


def make_any_actor() -> Actor:
    return Plain()


async def test_a_factory_that_returns_a_bare_actor_rules_out_no_message():
    """The actor might have taken the message that cannot be sent, so that counts as lost."""
    lost = pytest.RaisesExc(UncleanSystem, match="Cannot send Event")
    with pytest.RaisesGroup(lost, flatten_subgroups=True, allow_unwrapped=True):
        async with open_pair(b_grants={"*": ["spawn"]}) as pair:
            pair.b.allow(make_any_actor)
            box = await pair.here.spawn(pair.a.remote(make_any_actor, at="b"))
            box.tell(trio.Event())
            await pair.here.wait_idle()
            await box.stop()
