"""Overrides, mixins and behaviors share the message of the method that defined it."""

from abc import ABC, abstractmethod

import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    Call,
    Child,
    HandlerMissing,
    MessageRefused,
    handles,
    method,
    one_for_one,
)


class Bank(Actor[Call["Bank"]]):
    @method(raises=KeyError, shield=True)
    def charge(self, card: str, cents: int = 100) -> str:
        return {"visa": f"charged {cents}"}[card]

    @method
    def close(self) -> None:
        self.context.become(ClosedBank())


class ClosedBank(Bank):
    @method
    async def charge(self, card: str, cents: int = 100) -> str:
        return "closed"


class Repeated(Bank):
    @method(shield=True)
    def charge(self, card: str, cents: int = 100) -> str:
        return super().charge(card, cents + 1)


class Undecorated(Bank):
    def charge(self, card, cents=100):
        return super().charge(card, cents + 1)


class Variadic(Bank):
    def charge(self, *args, **kwargs):
        return super().charge(args[0], args[1] + 1)


@pytest.mark.parametrize("cls", [Repeated, Undecorated, Variadic])
async def test_an_override_handles_the_message_of_its_base_and_inherits_raises(system, cls):
    assert cls.charge is Bank.charge
    bank = await system.spawn(cls)
    with pytest.raises(KeyError):
        await bank.ask(Bank.charge("amex"))
    assert await bank.ask(Bank.charge("visa")) == "charged 101"


async def test_an_override_can_replace_raises(system):
    class Strict(Bank):
        @method(raises=())
        def charge(self, card: str, cents: int = 100) -> str:
            return super().charge(card, cents)

    assert Strict.charge is Bank.charge
    with pytest.raises(ActorCrashed):
        await (await (await system.supervise(one_for_one())).start(Child(Strict))).ask(Bank.charge("amex"))


async def test_a_behavior_takes_the_same_messages(system):
    bank = await system.spawn(Bank)
    bank.tell(Bank.close())
    assert await bank.ask(Bank.charge("visa")) == "closed"


async def test_none_disables_a_method(system):
    class AlwaysOpen(Bank):
        close = None

    with pytest.raises(MessageRefused, match=r"Bank\.close"):
        await (await system.spawn(AlwaysOpen)).ask(Bank.close())


class Listener:
    @method
    def hear(self, line: str) -> int:
        return len(line)


class Reader:
    @method
    def hear(self, line: str) -> int:
        return 0


async def test_mixins_with_the_same_method_follow_the_resolution_order(system):
    class Guest(Listener, Reader, Actor[Call[Listener] | Call[Reader]]): ...

    guest = await system.spawn(Guest)
    assert [await guest.ask(Listener.hear("abc")), await guest.ask(Reader.hear("abc"))] == [3, 3]


async def test_an_unrelated_class_can_handle_the_message(system):
    class Recorder(Actor[Call[Listener]]):
        @handles(Listener.hear)
        def record(self, msg):
            return -len(msg.line)

    assert await (await system.spawn(Recorder)).ask(Listener.hear("abc")) == -3


def test_a_class_must_handle_the_methods_that_it_declares():
    with pytest.raises(HandlerMissing, match=r"Listener\.hear\. Make it a subclass of Listener"):

        class Deaf(Actor[Call[Listener]]): ...


def test_an_override_may_send_the_message_of_its_base():
    class Retrying(Bank):
        @method
        def charge(self, card: str, cents: int = 100) -> str:
            return Bank.charge(self.card)

    (bank := Retrying()).card = "visa"
    assert bank.charge("amex") == Bank.charge("visa")


def test_an_override_can_repeat_a_default_that_compares_like_an_array():
    class Array:
        __hash__ = None

        def __eq__(self, other):
            raise ValueError("the truth value of an array is ambiguous")

        def __repr__(self):
            return "array([0])"

    base = type("Base", (Actor,), {"scale": method(lambda self, weights=Array(): 1)})  # noqa: B008
    assert type("Sub", (base,), {"scale": method(lambda self, weights=Array(): 2)}).scale is base.scale  # noqa: B008


class Till(Actor):
    def __init__(self, steps):
        self.steps = steps

    @method(shield=True, raises=KeyError)
    async def pay(self, card: str) -> None:
        self.steps.append({"visa": "charged"}[card])
        await trio.sleep(2)
        self.steps.append("recorded")

    @method(control=True)
    def count(self) -> int:
        return len(self.steps)


class Auditing:
    @method
    async def pay(self, card: str) -> None:
        await super().pay(card)

    @method(control=True)
    def count(self) -> int:
        return -super().count()


class AuditedTill(Auditing, Till): ...


@pytest.mark.parametrize("read_from", [AuditedTill, Auditing, Till])
async def test_an_override_in_a_mixin_keeps_shield_and_raises(system, autojump_clock, read_from):
    till = await system.spawn(AuditedTill, steps := [])
    with pytest.raises(KeyError):
        await till.ask(read_from.pay("amex"))
    with pytest.raises(trio.TooSlowError):
        await till.ask(read_from.pay("visa"), timeout=1)
    await till.drain()
    assert steps == ["charged", "recorded"]


async def test_an_override_in_a_mixin_can_turn_the_shield_off(system, autojump_clock):
    class Cancellable:
        @method(shield=False)
        async def pay(self, card: str) -> None:
            await super().pay(card)

    class QuickTill(Cancellable, Till): ...

    till = await system.spawn(QuickTill, steps := [])
    with pytest.raises(trio.TooSlowError):
        await till.ask(QuickTill.pay("visa"), timeout=1)
    await till.drain()
    assert steps == ["charged"]


async def test_an_override_in_a_mixin_repeats_control(system, autojump_clock):
    till = await system.spawn(AuditedTill, ["opened"])
    till.tell(AuditedTill.pay("visa"))
    assert await till.ask(AuditedTill.count()) == -1
    await till.drain()


async def test_a_mixin_gets_no_options_from_its_use_in_another_class(system, autojump_clock):
    class Kiosk(Actor):
        @method
        async def pay(self, card: str) -> None:
            await trio.sleep(2)
            raise AssertionError("the handler was not cancelled")

    class AuditedKiosk(Auditing, Kiosk): ...

    assert AuditedKiosk.pay is AuditedTill.pay is Auditing.pay
    kiosk = await system.spawn(AuditedKiosk)
    with pytest.raises(trio.TooSlowError):
        await kiosk.ask(AuditedKiosk.pay("visa"), timeout=1)
    assert (await kiosk.drain()).kind == "drained"


class Storing(ABC):
    @method
    @abstractmethod
    async def save(self, row: str) -> None: ...

    @abstractmethod
    @method
    def load(self) -> str:
        return "default"


class Forgetful(Storing, Actor[Call[Storing]]): ...


@pytest.mark.parametrize("msg", [Storing.save("row"), Storing.load()], ids=["below", "above"])
async def test_an_abstract_method_without_an_override_fails(system, msg):
    store = await (await system.supervise(one_for_one())).start(Child(Forgetful))
    with pytest.raises(ActorCrashed) as crash:
        await store.ask(msg)
    assert type(crash.value.cause) is NotImplementedError
    assert "Forgetful does not implement the abstract method Storing." in str(crash.value.cause)


async def test_an_abstract_method_is_implemented_by_a_subclass_or_a_mixin(system):
    class Saving:
        @method
        async def save(self, row: str) -> None:
            self.row = row

    class Complete(Saving, Forgetful):
        def load(self):
            return f"{super().load()} {self.row}"

    store = await system.spawn(Complete)
    await store.ask(Storing.save("row"))
    assert await store.ask(Complete.load()) == "default row"


async def test_abstractmethod_has_no_effect_without_abc_as_in_python(system):
    class Plain(Actor):
        @method
        @abstractmethod
        def load(self) -> str:
            return "default"

    assert await (await system.spawn(Plain)).ask(Plain.load()) == "default"
