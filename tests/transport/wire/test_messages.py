"""Message round trips, schema evolution and serialization errors."""

import dataclasses
import enum
import math
from typing import Any, Generic, TypeVar

import attrs
import msgspec
import pytest

from transport._framing._frame import LONGEST_META, Frame, Operation, read_frame
from transport.wire import (
    ClassNotAdded,
    ClassUnfit,
    MessageRefused,
    Messages,
    MessageUnfit,
    NamesReceived,
    NamesSent,
    Refused,
)

R = TypeVar("R")
pack = msgspec.msgpack.encode


class Request(Generic[R]):
    """A substitute for `actors.Request`."""

    __slots__ = ()


@attrs.frozen
class Deposit(Request[int]):
    amount: int
    note: str = ""


@attrs.frozen
class Put:
    tube: str
    job: bytes
    label: bytes = b"none"
    delay: int = 0


@attrs.frozen
class Percent:
    """A class with custom validation."""

    value: int = attrs.field(converter=int, validator=[attrs.validators.ge(0), attrs.validators.le(100)])


@dataclasses.dataclass
class Plain:
    percent: Percent
    by_name: dict[str, Percent] = dataclasses.field(default_factory=dict[str, Percent])


class Link:
    """Both ends of a link, each with its own message classes."""

    def __init__(self, here: Messages, there: Messages | None = None, most: int = 100) -> None:
        self.here, self.there = here, there or here
        self.received = NamesReceived(most=most)
        self.sent = NamesSent(self.received.learn, most=most)

    def carry(self, message: object) -> object:
        return self.there.read(*self.here.write(message, self.sent), self.received)


def messages(*classes: type[Any], name: str | None = None) -> Messages:
    made = Messages()
    for one in classes:
        made.add(one, name=name)
    return made


# -- round trips


@pytest.mark.parametrize(
    "message",
    [
        Deposit(5, "größe"),
        Put("thumbs", b"x" * 100_000, b"label", 3),
        Put("thumbs", b""),
        Percent(100),
        Plain(Percent(1), {"a": Percent(2)}),
    ],
)
@pytest.mark.parametrize("most", [100, 0], ids=["numbered", "no room for names"])
def test_a_message_arrives_as_it_was_sent(message: object, most: int) -> None:
    link = Link(messages(Deposit, Put, Percent, Plain), most=most)
    for _ in range(3):
        assert link.carry(message) == message


def test_class_name_is_sent_once() -> None:
    link = Link(messages(Deposit))
    first, second = (link.here.write(Deposit(amount), link.sent)[0] for amount in (1, 2))
    assert msgspec.msgpack.decode(first) == [1, {"amount": 1, "note": ""}]
    assert msgspec.msgpack.decode(second) == [1, {"amount": 2, "note": ""}]
    assert link.received.name(1) == f"{__name__}.Deposit"


def test_message_prefix_is_cached() -> None:
    link = Link(messages(Deposit))
    link.carry(Deposit(1))
    assert link.received.heads == {b"\x92\xce\0\0\0\x01": f"{__name__}.Deposit"}
    assert link.here.write(Deposit(1), link.sent)[0].startswith(b"\x92\xce\0\0\0\x01")


def test_bytes_field_is_sent_as_body_without_copy() -> None:
    link, job = Link(messages(Put)), b"x" * 100_000
    meta, body = link.here.write(Put("thumbs", job), link.sent)
    assert body is job
    assert msgspec.msgpack.decode(meta) == [1, {"tube": "thumbs", "job": None, "label": b"none", "delay": 0}]
    read = link.there.read(meta, memoryview(body), link.received)
    assert isinstance(read, Put)
    assert type(read.job) is bytes


@pytest.mark.parametrize(
    ("kind", "answer"),
    [
        (None, None),
        (int, 5),
        (bytes, b"x" * 5000),
        (list[Percent] | None, [Percent(5)]),
        (Put, Put("a", b"b")),
        (dict[str, int | None], {"a": None}),
    ],
)
def test_an_answer_is_of_the_type_that_its_message_names(kind: object, answer: object) -> None:
    made = Messages()
    made.add(Deposit, answer=kind)
    assert made.read_answer(Deposit, *made.write_answer(Deposit, answer)) == answer
    with pytest.raises(MessageRefused, match="invalid reply"):
        made.read_answer(Deposit, pack("no"), b"")


def test_a_registry_knows_its_classes() -> None:
    made = messages(Deposit, name="deposit")
    assert Deposit in made
    assert Put not in made
    assert list(made) == ["deposit"]
    assert len(made) == 1


# -- versions


@attrs.frozen
class NewDeposit:
    """A later version with one field added and one removed."""

    amount: int
    currency: str = "EUR"

    removed_fields = ("note",)


@attrs.frozen
class NewPut:
    """A later version with more bytes fields, in a different order."""

    thumb: bytes = b"no thumb"
    tube: str = ""
    job: bytes = b""

    removed_fields = ("delay", "label")


@attrs.frozen
class OldPut:
    """An earlier version with only one bytes field."""

    tube: str
    job: bytes


@attrs.frozen
class StrictDeposit:
    """An incompatible version with a new field that has no default."""

    amount: int
    currency: str
    note: str = ""


def between(old: type[Any], new: type[Any]) -> tuple[Link, Link]:
    return (
        Link(messages(old, name="one"), messages(new, name="one")),
        Link(messages(new, name="one"), messages(old, name="one")),
    )


def test_a_field_can_be_replaced_only_if_the_receiver_lists_it_as_removed() -> None:
    forward, back = between(Deposit, NewDeposit)
    assert forward.carry(Deposit(5, "unknown there")) == NewDeposit(5)
    with pytest.raises(MessageRefused, match="as after a rename"):
        back.carry(NewDeposit(5, "USD"))


def test_body_field_survives_schema_change() -> None:
    forward, _ = between(Put, NewPut)
    _, back = between(OldPut, NewPut)
    assert forward.carry(Put("a", b"job", b"label")) == NewPut(tube="a", job=b"job")
    assert back.carry(NewPut(b"thumb", "a", b"job")) == OldPut("a", b"job")


def test_missing_required_field_is_named() -> None:
    forward, back = between(Deposit, StrictDeposit)
    with pytest.raises(MessageRefused, match="missing required field `currency`"):
        forward.carry(Deposit(5))
    assert back.carry(StrictDeposit(5, "USD")) == Deposit(5)


# -- sender errors


class Colour(enum.Enum):
    RED = "red"


@pytest.mark.parametrize(
    ("message", "problem"),
    [
        (Deposit(2**64), "'amount': the integer exceeds 64 bits"),
        (Deposit(5, "\ud800"), "unpaired surrogate"),
        (Deposit(object()), "object"),  # type: ignore[arg-type]
        (Put("a", "text"), "'job': this str value"),  # type: ignore[arg-type]
        (Deposit(5, "x" * LONGEST_META), "put large data into a field of bytes"),
    ],
)
def test_unserializable_message_is_rejected_at_the_sender(message: object, problem: str) -> None:
    with pytest.raises(MessageUnfit, match=problem):
        Link(messages(Deposit, Put)).carry(message)


def test_the_limit_of_packed_fields_holds_on_both_sides() -> None:
    def with_limit(longest: int) -> Messages:
        made = Messages(longest=longest)
        made.add(Deposit, answer=str)
        return made

    small, large, most = with_limit(100), with_limit(200), with_limit((1 << 20) - 2048)
    message = Deposit(5, "x" * 120)
    assert Link(large).carry(message) == message
    with pytest.raises(MessageUnfit, match="limit is 100"):
        Link(small).carry(message)
    with pytest.raises(MessageRefused, match="limit is 100"):
        Link(large, small).carry(message)
    with pytest.raises(MessageUnfit, match="limit is 100"):
        small.write_answer(Deposit, message.note)
    with pytest.raises(MessageRefused, match="limit is 100"):
        small.read_answer(Deposit, *large.write_answer(Deposit, message.note))
    for room in (100, 0):  # the largest message fits in a frame together with its class name
        link = Link(most, most=room)
        longest = Deposit(5, "x" * ((1 << 20) - 2048 - 20))
        frame = read_frame(Frame(Operation.TELL, 0, 0, 0, math.inf, *most.write(longest, link.sent)).write(0), 0)
        assert frame is not None
        assert most.read(frame.meta, frame.body, link.received) == longest
    for limit in (0, 1 << 20):
        with pytest.raises(ValueError, match="longest must be"):
            Messages(longest=limit)


def test_a_class_that_was_not_added_is_not_sent() -> None:
    with pytest.raises(ClassNotAdded, match="'Put'"):
        Link(messages(Deposit)).carry(Put("a", b""))
    with pytest.raises(ClassNotAdded, match="'Put'"):
        messages(Deposit).write_answer(Put, 5)


def test_wire_names_are_unique() -> None:
    made = messages(Deposit, name="one")
    for cls, name in ((Put, "one"), (Deposit, "two")):
        with pytest.raises(ClassUnfit, match="taken"):
            made.add(cls, name=name)
    for name in ("", "ü" * 1000):
        with pytest.raises(ClassUnfit, match="1 to 1024 bytes"):
            made.add(Put, name=name)
    assert list(made) == ["one"]


@pytest.mark.parametrize("cls", [int, Colour, Request, Messages])
def test_only_attrs_classes_and_dataclasses_are_messages(cls: type[Any]) -> None:
    with pytest.raises(ClassUnfit, match="neither an attrs class, a dataclass nor"):
        Messages().add(cls)


# -- invalid input


def test_unknown_class_affects_one_message() -> None:
    link = Link(messages(Deposit, Put), messages(Deposit))
    assert link.carry(Deposit(1)) == Deposit(1)
    for _ in range(2):
        with pytest.raises(Refused, match="Received unknown message class") as caught:
            link.carry(Put("a", b""))
        assert f"class '{__name__}.Put'." in str(caught.value)
    assert link.carry(Deposit(2)) == Deposit(2)


@pytest.mark.parametrize(
    ("cls", "fields", "problem"),
    [
        (Deposit, {"amount": "5"}, "Expected `int`, got `str` - at `$.amount`"),
        (Deposit, {"amount": 1.9}, "Expected `int`, got `float`"),
        (Deposit, {"amount": True}, "Expected `int`, got `bool`"),
        (Deposit, {"amount": None}, "Expected `int`, got `None`"),
        (Deposit, {"amount": 1, "note": b"a"}, "Expected `str`, got `bytes`"),
        (Deposit, {}, "missing required field `amount`"),
        (Deposit, [1], "Expected `object`, got `array`"),
        (Plain, {"percent": {"value": "5"}}, "Expected `int`, got `str` - at `$.percent.value`"),
        (Plain, {"percent": {"value": 5}, "by_name": {"a": {}}}, "missing required field `value` - at `$.by_name"),
        (Plain, {"percent": {"value": 101}}, "must be <= 100"),
        (Percent, {"value": 101}, "must be <= 100"),
        (Put, {"tube": "a"}, "missing required field `job`"),
        (Put, {"tube": "a", "job": 5}, "Expected `bytes | null`, got `int`"),
    ],
)
def test_deserialization_error_names_the_invalid_fields(cls: type[Any], fields: object, problem: str) -> None:
    link = Link(messages(cls))
    number = link.sent.number(f"{__name__}.{cls.__name__}")
    with pytest.raises(MessageRefused) as caught:
        link.there.read(pack([number, fields]), b"", link.received)
    assert problem in caught.value.problem
    assert caught.value.name.endswith(cls.__name__)


def test_the_last_of_several_fields_with_one_name_counts() -> None:
    link = Link(messages(Deposit, Percent))
    for cls, name in ((Deposit, b"\xa6amount"), (Percent, b"\xa5value")):
        number = link.sent.number(f"{__name__}.{cls.__name__}")
        meta = b"\x92" + pack(number) + b"\x82" + name + b"\x01" + name + b"\x02"
        assert link.there.read(meta, b"", link.received) == cls(2)


@pytest.mark.parametrize("meta", [b"", b"\x92", b"\x92\xce\0\0\0\x01", b"\x93\x01\x80\x80", b"\x92\xc0\x80", b"\x05"])
def test_invalid_meta_is_rejected(meta: bytes) -> None:
    link = Link(messages(Deposit))
    link.carry(Deposit(1))
    with pytest.raises(MessageRefused):
        link.there.read(meta, b"", link.received)


@pytest.mark.parametrize("number", [9, -1])
def test_unknown_class_atom_is_rejected(number: int) -> None:
    with pytest.raises(Refused, match="Invalid interned name number"):
        messages(Deposit).read(pack([number, {}]), b"", NamesReceived())
