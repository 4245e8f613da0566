"""An application's own field types, in links, channels and entities."""

import ipaddress
from dataclasses import dataclass
from pathlib import Path, PosixPath, PurePath
from typing import Any

import attrs
import cattrs
import pydantic
import pytest

from actors import Actor, Request, handles
from actors.entities import Entity, InvalidState, MemoryEntityStore, open_entities
from actors.mq import PayloadRefused, open_channels
from actors.node import NotSerializable, in_process
from actors.testing import open_test_system, run_simulation
from tests.actors.node._pair import open_pair
from tests.actors.test_generic_messages import Batch, Cat, Dog
from transport.wire import ClassUnfit, MessageRefused, Messages, MessageUnfit, _custom, _register, register_type
from transport.wire._values import ValueCodec, plain_value

FILE = Path("/a/b")
HOST = ipaddress.IPv4Address("127.0.0.1")


class Money:
    def __init__(self, cents, currency="USD"):
        self.cents, self.currency = cents, currency

    def __eq__(self, other):
        return isinstance(other, Money) and vars(self) == vars(other)

    def __hash__(self):
        return self.cents


register_type(
    Money,
    tuple[int, str],
    unstructure=lambda money: (money.cents, money.currency),
    structure=lambda data, cls: cls(*data),
)


@pytest.fixture(autouse=True)
def private_registry():
    """Undo the registrations of a test, which are meant to last for the process."""
    saved = [(table, table.copy()) for table in (_custom.REGISTERED, _custom.INHERITING, _register._arguments)]
    yield
    for table, content in saved:
        table.clear()
        table.update(content)


class Invoice(pydantic.BaseModel, arbitrary_types_allowed=True):
    file: Path
    lines: dict[str, list[Money | None]]


def holder(kind):
    return attrs.make_class("Holder", {"value": attrs.field(type=kind)})


def transfer(kind, value, reader_kind=None):
    """Send `value` in a field of type `kind`, and return what arrives."""
    sender, receiver, cls, other = Messages(), Messages(), holder(kind), holder(reader_kind or kind)
    sender.add(cls, answer=cls)
    receiver.add(other, answer=other)
    return receiver.read_answer(other, *sender.write_answer(cls, cls(value))).value


def reload(kind, value, reader_kind=None):
    """Store `value` in a field of type `kind`, and load it with a class that has gained a field."""
    cls = holder(kind)
    fields = {"value": attrs.field(type=reader_kind or kind), "added": attrs.field(type=int, default=0)}
    return ValueCodec(attrs.make_class("Holder", fields), 999).decode(ValueCodec(cls, 999).encode(cls(value))).value


@pytest.mark.parametrize("send", [transfer, reload])
@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Path, FILE),
        (PosixPath, FILE),
        (list[Path | None], [FILE, None]),
        (dict[Path, set[Money]], {FILE: {Money(1), Money(2)}}),
        (list[Path | str | Money | int], [FILE, str(FILE), Money(1), 1]),
        (list[Path | Cat | None], [Cat("a"), None, FILE]),
        (list[Money | Cat | Dog], [Dog("a"), Money(1)]),
        (tuple[Money | list[Path], ...], ([FILE], Money(1))),
        (Batch[Path], Batch([FILE])),
        (Invoice, Invoice(file=FILE, lines={"tea": [Money(1), None]})),
    ],
)
@pytest.mark.parametrize("is_registered", [False, True])
def test_value_arrives_unchanged(send, kind, value, is_registered):
    if is_registered:
        register_type(Path, str)
    assert send(kind, value) == value


@pytest.mark.parametrize("send", [transfer, reload])
@pytest.mark.parametrize(
    ("old", "new"), [(Path, Path | None), (Path, Path | int), (Path | int, Path | int | Cat), (Path | int, Path)]
)
def test_field_may_become_a_union_and_back(send, old, new):
    register_type(Path, str)
    assert send(old, FILE, new) == FILE


def test_stored_value_keeps_its_class_in_a_new_union():
    register_type(Path, str)
    assert (reload(Path, FILE, Path | str), reload(str, "/a/b", Path | str)) == (FILE, "/a/b")
    with pytest.raises(ValueError, match="value"):
        reload(Path | int, FILE, str | int)


def test_text_field_may_become_a_path_unless_that_changes_it():
    register_type(Path, str)
    assert (transfer(str, "/a/b", Path), reload(str, "/a/b", Path)) == (FILE, FILE)
    assert (transfer(Path, FILE, str), transfer(Path | int, FILE, Path)) == ("/a/b", FILE)
    with pytest.raises(ValueError, match="would change its value"):
        reload(str, "/a//b", Path)
    with pytest.raises(MessageRefused, match="Expected `str`, got `int`"):
        transfer(int, 1, Path)


def test_hooks_of_a_cattrs_converter_and_hooks_with_one_parameter():
    converter = cattrs.Converter()
    register_type(Path, str, unstructure=converter.unstructure, structure=converter.structure)
    register_type(ipaddress.IPv4Address, int, structure=ipaddress.ip_address)
    value = FILE, ipaddress.ip_address("127.0.0.1")
    assert transfer(tuple[Path, ipaddress.IPv4Address], value) == value


def test_class_without_equality_must_arrive_as_the_same_class():
    class Token:
        def __init__(self, text):
            self.text = text

    register_type(Token, str, unstructure=lambda token: token.text)
    assert transfer(Token, Token("a")).text == "a"
    with pytest.raises(MessageUnfit, match="do not restore an equal"):
        transfer(Token, type("Special", (Token,), {})("a"))


@pytest.mark.parametrize(
    ("hooks", "value", "problem"),
    [
        ({}, "/a/b", "expected Path, got str"),
        ({"unstructure": lambda _: {}["key"]}, FILE, "the unstructure hook of Path raised KeyError"),
        ({"unstructure": lambda _: 1}, FILE, "the unstructure hook of Path returned an invalid value"),
        ({"unstructure": lambda path: path.name}, FILE, "the hooks of Path do not restore an equal PosixPath"),
        ({"structure": lambda _: 1 / 0}, FILE, "the structure hook of Path raised ZeroDivisionError"),
        ({"structure": str}, FILE, "the structure hook of Path returned str, not Path"),
    ],
)
def test_sender_rejects_a_value_that_would_not_arrive(hooks, value, problem):
    register_type(Path, str, **hooks)
    with pytest.raises(MessageUnfit, match=f"field 'value': {problem}"):
        transfer(Path, value)


def test_receiver_reports_a_hook_that_raises():
    register_type(ipaddress.IPv4Address, str)
    with pytest.raises(MessageRefused, match="the structure hook of IPv4Address raised AddressValueError"):
        transfer(str, "no address", ipaddress.IPv4Address)


def test_registration_never_changes_an_existing_format():
    class Model(pydantic.BaseModel):
        file: Path = FILE

    before = ValueCodec(Model, 999).encode(Model())
    register_type(PurePath, list[str], unstructure=lambda path: path.parts, structure=lambda data, cls: cls(*data))
    assert ValueCodec(Model, 999).encode(Model()) == before
    assert plain_value(ValueCodec(Path, 999).encode(FILE)) == ["/", "a", "b"]
    with pytest.raises(ValueError, match="already serialized with the hooks of PurePath"):
        register_type(Path, str)
    with pytest.raises(ValueError, match="already registered"):
        register_type(Money, str)
    for cls in str, list, Cat, Model:
        with pytest.raises(TypeError, match="already has a serialization format"):
            register_type(cls, str)


def test_invalid_arguments_are_rejected_and_a_repeated_call_is_not():
    for cls, as_type in (object, str), (list[int], str), (Path, Any), (Path, str | None), (Path, Cat), (Path, Money):
        with pytest.raises(TypeError):
            register_type(cls, as_type)
    for _ in range(2):
        register_type(Path, str, unstructure=lambda path: path.as_posix())


@dataclass
class Pay(Request[Money]):
    amount: Money


@dataclass
class Open(Request[ipaddress.IPv4Address]):
    host: ipaddress.IPv4Address


class Till(Actor[Pay | Open]):
    @handles(Pay)
    def pay(self, msg):
        return msg.amount

    @handles(Open)
    def open(self, msg):
        return msg.host


async def test_late_registration_is_explained_and_applies_to_the_next_lookup(autojump_clock):
    with pytest.raises(ClassUnfit, match=r"register_type\(IPv4Address, \.\.\.\) at import time"):
        Messages().add(Open)
    async with open_pair() as pair:
        till = await pair.there.spawn(Till)
        pair.b.export(till, "till")
        ref = await pair.find("till", Till)
        assert await ref.ask(Pay(Money(1))) == Money(1)
        register_type(ipaddress.IPv4Address, str)
        with pytest.raises(NotSerializable, match="before the actor is exported or found"):
            await ref.ask(Open(HOST))
        pair.b.export(till, "again")
        assert await (await pair.find("again", Till)).ask(Open(HOST)) == HOST


@pytest.mark.system
async def test_child_process_has_the_registrations_of_its_modules():
    async with open_test_system() as system:
        assert await (await system.spawn(in_process(Till))).ask(Pay(Money(1))) == Money(1)


async def test_channel(autojump_clock):
    async with open_channels("embedded:") as kv, kv.producer("jobs") as producer, kv.consumer("jobs") as consumer:
        with pytest.raises(PayloadRefused, match="register_type"):
            await producer.put(holder(ipaddress.IPv4Address)(HOST))
        cases = (Pay, Pay(Money(1))), (Batch[Path], Batch([FILE])), (Batch[Path | str], Batch([FILE]))
        for declared, value in (*cases, (Batch[dict[Path, Money]], Batch([{FILE: Money(1)}]))):
            await producer.put(value)
            assert (await consumer.get()).decode(declared) == value


@dataclass
class Balance:
    total: Money = Money(0)  # noqa: RUF009


class Account(Entity[Pay, Balance]):
    @handles(Pay)
    def pay(self, msg):
        self.state.total = Money(self.state.total.cents + msg.amount.cents) if msg.amount.cents else "invalid"
        return self.state.total if msg.amount.cents else msg.amount


def test_entity_under_the_simulator():
    async def test(_):
        store = MemoryEntityStore()
        for total in 1, 2:
            async with open_test_system() as system, open_entities(system, Account, store=store) as entities:
                assert await entities.ref(Account, "a").ask(Pay(Money(1))) == Money(total)
                with pytest.raises(InvalidState, match="field 'total': expected Money, got str"):
                    await entities.ref(Account, "a").ask(Pay(Money(0)))

    run_simulation(test, seeds=1)
