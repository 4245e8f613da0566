"""Each likely mistake with methods gets an error that shows the right spelling."""

import functools
import inspect
import re
from dataclasses import dataclass
from typing import Protocol, runtime_checkable
from unittest import mock

import pytest
from trio.testing import wait_all_tasks_blocked

from actors import Actor, Call, MessageRefused, NotCurrentMessage, Ref, Terminated, handles, method
from actors.entities import Entity, open_entities
from actors.testing import open_probe
from tests.actors._systems import Recorder
from tests.actors.node._pair import open_pair


class Meter(Actor[Call["Meter"]]):
    @method
    def record(self, amount: int = 1) -> None: ...

    @method
    async def flush(self) -> None: ...

    @method
    def defer(self) -> None:
        self.context.later(Meter.defer).set(None)

    @method(raises=NotCurrentMessage)
    def call_deferring_method(self) -> None:
        self.defer()

    @method(raises=NotCurrentMessage)
    def defer_by_instance(self) -> None:
        self.context.later(self.defer_by_instance)

    @method
    def tell_itself(self, choose) -> None:
        self.context.ref.tell(message := choose(self))
        if inspect.iscoroutine(message):
            message.close()

    def forgotten(self) -> None: ...

    @handles(Terminated)
    def ended(self, msg: Terminated) -> None: ...


class Diary(Entity[Call["Diary"], int]):
    @method
    def record(self) -> None: ...


def raises(error, *parts):
    return pytest.raises(error, match=".*".join(map(re.escape, parts)))


async def test_a_call_on_any_kind_of_ref_shows_the_message(system):
    pool = await system.pool(Meter, size=1)
    async with open_entities(system, Diary, store="embedded:") as entities, open_pair() as pair:
        pair.b.export(await pair.there.spawn(Meter), "meter")
        refs = [pool.members[0], pool, pool.router, await pair.find("meter", Meter)]
        for ref, name in [*((ref, "Meter") for ref in refs), (entities.ref(Diary, "a"), "Diary")]:
            with raises(AttributeError, "has no attribute 'record'", f"`await ref.ask({name}.record(...))`"):
                ref.record(5)
            assert not hasattr(ref, "record")


async def test_other_refs_mocks_and_protocols_are_unaffected(system):
    @runtime_checkable
    class Flushable(Protocol):
        def flush(self): ...

    meter = await system.spawn(Meter)
    assert type(await system.spawn(Recorder, [])) is Ref
    assert not isinstance(meter, Flushable)
    assert not hasattr(mock.Mock(spec=Ref), "flush")
    with pytest.raises(AttributeError, match=r"^'Ref' object has no attribute 'tel'$"):
        meter.tel(1)


class FakeRef(Ref):
    def __init__(self):
        pass

    @property
    def label(self):
        return self.titel


@pytest.mark.parametrize(("read", "missing"), [("sent", "sent"), ("label", "titel"), ("path", "_mailbox")])
def test_a_subclass_of_ref_names_the_attribute_that_is_missing(read, missing):
    with pytest.raises(AttributeError, match=f"object has no attribute '{missing}'$") as caught:
        getattr(FakeRef(), read)
    assert caught.value.name == missing


async def test_a_ref_explains_a_pykka_proxy_and_a_missing_decorator(system):
    class Ported(Actor):
        def never_decorated(self): ...

    meter = await system.spawn(Meter)
    with raises(AttributeError, "await ref.ask(Meter.method_name(...))"):
        meter.proxy()
    with raises(AttributeError, "Put @method above `forgotten`", "Meter.forgotten(...)"):
        meter.forgotten()
    with raises(AttributeError, "Put @method above `never_decorated`", "Ported.never_decorated(...)"):
        (await system.spawn(Ported)).never_decorated()
    with raises(AttributeError, "Send a message instead: `await ref.ask(Terminated(...))`"):
        meter.ended()
    await meter.stop()
    with raises(AttributeError, "Meter.flush(...)"):
        meter.flush()


async def test_a_method_hides_no_attribute_of_a_ref(system):
    class Clashing(Actor):
        @method
        def name(self): ...

        @method
        def router(self): ...

        @method
        def __len__(self): ...

    pool = await system.pool(Clashing, size=1)
    assert isinstance(pool.members[0].name, str)
    assert pool.router.group is pool.group
    assert pool
    assert "router" in dir(pool)


async def test_wrong_calls_fail_in_the_caller(system):
    meter = await system.spawn(Meter)
    with raises(TypeError, "Meter.record", "unexpected keyword argument 'amont'"):
        Meter.record(amont=1)
    with raises(TypeError, "Cannot await Meter.record(...)", "`await ref.ask(Meter.record(...))`", "self.record(...)"):
        await Meter.record(1)
    with raises(MessageRefused, "does not accept Diary.record"):
        await meter.ask(Diary.record())
    with raises(MessageRefused, "add the parentheses"):
        await meter.ask(Meter.record)


@pytest.mark.actor_system(unread_failures=MessageRefused)
@pytest.mark.parametrize("choose", [lambda self: self.record(), lambda self: self.flush(), lambda self: self.flush])
async def test_a_direct_call_in_place_of_a_message_is_logged(system, caplog, choose):
    await (await system.spawn(Meter)).ask(Meter.tell_itself(choose))
    await wait_all_tasks_blocked()
    assert "call it on its class: ActorClass.name(...)" in caplog.text


async def test_a_method_can_defer_only_its_own_reply(system):
    meter = await system.spawn(Meter)
    with raises(NotCurrentMessage, "Meter.defer", "self.defer(...)", "send the message instead"):
        await meter.ask(Meter.call_deferring_method())
    with raises(NotCurrentMessage, "later(ActorClass.name)"):
        await meter.ask(Meter.defer_by_instance())


def generator(self):
    yield


async def async_generator(self):
    yield


def wrapping(fn):
    return functools.wraps(fn)(lambda *args: fn(*args))


def hiding(fn):
    def call(*args):
        return fn(*args)

    return call


class Forwarding:
    """Like the proxies of the library wrapt."""

    def __init__(self, wrapped):
        self.__wrapped__ = wrapped

    def __set_name__(self, owner, name):
        self.__wrapped__.__set_name__(owner, name)

    def __call__(self): ...


def test_functions_that_cannot_be_messages():
    for fn, advice in [
        (lambda self, *items: 1, "cannot take *items"),
        (lambda self, **options: 1, "cannot take **options"),
        (hiding(lambda self: 1), "@functools.wraps"),
        (lambda: 1, "Add `self`"),
        (lambda self, stored_name: 1, "cannot take 'stored_name'"),
        (generator, "unless it is an `async def`"),
        (Terminated, "Use @handles(Terminated)"),
        (staticmethod(lambda number: 1), "a function that takes `self`"),
        (property(lambda self: 1), "a function that takes `self`"),
        (method(lambda self: 1), "only one @method"),
    ]:
        with raises(TypeError, advice):
            method(fn)
    with raises(TypeError, "cannot take 'shield'"):
        method(shield=True)(lambda self, shield: 1)
    with raises(TypeError, "raises= requires an exception class"):
        method(raises=[KeyError])


def test_classes_that_cannot_work():
    above = "Put @method above the other decorators"
    for base, body, advice in [
        *((Actor, {"get": wrap(method(lambda self: 1))}, above) for wrap in (wrapping, hiding, classmethod, property)),
        (Actor, {"get": method(handles(int)(lambda self, msg: 1))}, "both @method and @handles"),
        (Actor, {"mailbox": method(lambda self: 1)}, "would replace Actor.mailbox"),
        (Meter, {"record": method(lambda self, amount=2: 1)}, "same parameters and defaults: record(self, amount=1)"),
        (Meter, {"record": lambda self, number=1: 1}, "same parameters and defaults"),
        (Meter, {"record": method(shield=True)(lambda self, amount=1: 1)}, "Set that on Meter.record"),
        (Actor, {"started": method(lambda self: 1)}, "would replace Actor.started"),
        (Actor, {"get": Forwarding(method(lambda self: 1))}, above),
        (Meter, {"record": 0}, "replaces the method Meter.record with 0"),
    ]:
        with raises(TypeError, advice):
            type("Wrong", (base,), body)
    with raises(TypeError, "both @method and @handles"):
        handles(int)(method(lambda self, msg: 1))


def test_a_call_of_a_method_through_its_class():
    @dataclass(slots=True)
    class Slotted(Actor):
        @method
        def record(self, amount: int, unit: str = "kWh") -> None: ...

    class Derived(Meter): ...

    with raises(TypeError, "Meter.record(self, ...) only creates a message", "super().record(...)"):
        Meter.record(Derived())
    with raises(TypeError, "Slotted.record(self, ...) only creates a message"):
        Slotted.record(Slotted(), 5)


async def test_a_header_without_any_method(system):
    with raises(TypeError, "none of its methods is a message. Put @method above", "such as add"):

        class Wrong(Actor[Call["Wrong"]]):
            def add(self): ...

    class Cart(Entity[Call["Cart"], int]):
        def add(self): ...

    with raises(TypeError, "Put @method above"):
        async with open_entities(system, Cart, store="embedded:"):
            pass

    class Unfinished(Actor[Call["Unfinished"] | Terminated]):
        async def started(self): ...

        @handles(Terminated)
        def ended(self, msg): ...

    assert (await system.spawn(Unfinished)).alive


async def test_a_method_cannot_replace_an_operation_of_an_entity(system):
    class Cart(Entity[Call["Cart"], int]):
        @method
        def delete(self): ...

    with raises(TypeError, "Cart.delete would replace Entity.delete. Give the method another name."):
        async with open_entities(system, Cart, store="embedded:"):
            pass


async def test_a_probe_needs_the_class_itself(system):
    with raises(TypeError, "without quotes"):
        await open_probe(system, Call["Meter"])
