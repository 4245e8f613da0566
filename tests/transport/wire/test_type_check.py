"""Supported field types round-trip, and all others are rejected at registration."""

import collections.abc
import dataclasses
import enum
import typing
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, ClassVar, Generic, Literal, NewType, TypeVar
from uuid import UUID

import attrs
import msgspec
import pytest

from transport.wire import ClassUnfit, MessageRefused, Messages, MessageUnfit, NamesReceived
from transport.wire._nodes import Support
from transport.wire._parser import parse

from .test_messages import Link, Percent, messages

if typing.TYPE_CHECKING:
    from fractions import Fraction

T = TypeVar("T")
K = TypeVar("K")
UserId = NewType("UserId", int)


class Colour(enum.Enum):
    RED = "red"
    BLUE = "blue"


class Level(enum.IntEnum):
    LOW = 1


class Access(enum.Flag):
    READ = 1
    WRITE = 2


@attrs.frozen
class Circle:
    radius: float


@attrs.frozen
class Square:
    side: float


@attrs.frozen
class Box(Generic[T]):
    """Generic."""

    content: T
    others: tuple[T, ...] = ()


@attrs.frozen
class Labelled(Box[K], Generic[K, T]):
    """A generic class that passes K as the T parameter of `Box`."""

    label: T | None = None


@attrs.frozen
class IntBox(Box[int]):
    pass


@attrs.frozen
class Tree:
    """A recursive class."""

    name: str
    branches: tuple[Tree, ...] = ()


@attrs.frozen
class Marked:
    """An indirectly recursive class with a converter."""

    mark: str = attrs.field(converter=str.upper)
    pair: Pair | None = None


@dataclasses.dataclass(frozen=True)
class Pair:
    left: Marked
    right: Marked | None = None


CET = timezone(timedelta(hours=1))

WORKS: list[tuple[Any, Any]] = [
    (type(None), None),
    (bool, True),
    (int, -(2**63)),
    (int, 2**64 - 1),
    (float, 0.1),
    (str, "größe\0"),
    (datetime, datetime(2026, 1, 2, 3, 4, 5, 678901, tzinfo=CET)),
    (datetime, datetime(2026, 1, 2, 3, 4, 5)),
    (date, date(2026, 1, 2)),
    (time, time(1, 2, 3)),
    (timedelta, timedelta(days=-400, microseconds=1)),
    (Decimal, Decimal("1.10")),
    (UUID, UUID(int=5)),
    (Colour, Colour.BLUE),
    (Level, Level.LOW),
    (Literal["a", 5, None], 5),
    (UserId, UserId(5)),
    (Annotated[int, "seconds"], 5),
    (int | None, None),
    (int | str | list[int], [1, 2]),
    (list[bytes], [b"\0\xff"]),
    (tuple[int, ...], (1, 2, 3)),
    (tuple[int, str], (1, "a")),
    (set[int], {1, 2}),
    (frozenset[tuple[int, str]], frozenset({(1, "a")})),
    (dict[str, list[int]], {"a": [1]}),
    (dict[int, str], {-5: "a"}),
    (dict[bytes, int], {b"\xff": 1}),
    (dict[Colour, int], {Colour.RED: 1}),
    (dict[int | str, int], {"a": 1}),
    (dict[date, int], {date(2026, 1, 2): 1}),
    (dict[datetime, int], {datetime(2026, 1, 2, tzinfo=CET): 1}),
    (Circle, Circle(1.5)),
    (Circle | int | None, Circle(1.5)),
    (Circle | Square, Circle(1.5)),
    (Circle | Square, Square(1.5)),
    (Circle | Square | str | None, None),
    (Circle | Square | str | None, "a"),
    (list[Circle | Percent], [Percent(1), Circle(2.0)]),
    (Percent | list[int], [1]),
    (frozenset[Percent], frozenset({Percent(1), Percent(2)})),
    (set[Percent], {Percent(1)}),
    (tuple[Percent, ...], (Percent(1), Percent(2))),
    (tuple[Percent, int], (Percent(1), 2)),
    (dict[str, Percent | None], {"a": Percent(1), "b": None}),
    (list[Percent] | None, None),
    (Box[int], Box(1, (2,))),
    (Box[Percent], Box(Percent(1), (Percent(2),))),
    (Labelled[int, str], Labelled(1, (2,), "a")),
    (Labelled[Percent, Colour], Labelled(Percent(1), (Percent(2),), Colour.RED)),
    (IntBox, IntBox(1)),
    (Tree, Tree("a", (Tree("b", (Tree("c"),)), Tree("d")))),
    (Marked, Marked("a", Pair(Marked("b"), Marked("c", Pair(Marked("d")))))),
    (Pair, Pair(Marked("b"), Marked("c", Pair(Marked("d"))))),
]


def holder(kind: Any, *, slots: bool) -> type[Any]:
    """Create a class with one field of this type.

    With slots, msgspec may handle it alone; without, cattrs is needed.
    """
    made = attrs.make_class("Holder", {"value": attrs.field(type=kind)}, slots=slots, frozen=True)
    made.__module__ = __name__
    return made


@pytest.mark.parametrize("slots", [True, False], ids=["slots", "dict"])
@pytest.mark.parametrize(("kind", "value"), WORKS, ids=[str(kind) for kind, _ in WORKS])
def test_supported_values_round_trip(kind: Any, value: Any, slots: bool) -> None:
    cls = holder(kind, slots=slots)
    arrived: Any = Link(messages(cls)).carry(cls(value))
    assert arrived.value == value
    assert type(arrived.value) is type(value)


REFUSED: list[tuple[Any, str]] = [
    (Any | Circle, "cannot be distinguished from Any"),
    (object, "use a concrete type"),
    (T, "use a concrete type"),
    (Box, "use a concrete type"),
    (collections.abc.Sequence[int], "use list, tuple"),
    (collections.abc.Callable[[int], int], "use list, tuple"),
    (type[int], "supported built-in type"),
    (complex, "supported built-in type"),
    (Messages, "supported built-in type"),
    (Access, "use int"),
    (Literal[b"a"], "Literal"),
    (datetime | str, "more than one str-like type"),
    (list[int] | tuple[int, ...], "more than one array-like"),
    (set[list[int]], "is unhashable"),
    (frozenset[tuple[dict[str, int], int]], "is unhashable"),
    (dict[float, int], "unsupported dict keys of float"),
    (dict[Circle, int], "unsupported dict keys of"),
    (Circle | dict[str, int], "dict-like|cannot be distinguished"),
    (Circle | Square | list[int], "cannot be distinguished"),
    (Circle | Square | dict[str, int], "cannot be distinguished"),
    (Circle | Square | list[Percent], "cannot be distinguished"),
    (Box[int] | Box[str], "the same name"),
]


@pytest.mark.parametrize(("kind", "problem"), REFUSED, ids=str)
def test_a_type_that_cannot_be_sent_is_refused_when_its_class_is_added(kind: Any, problem: str) -> None:
    made = Messages()
    for slots in (True, False):
        with pytest.raises(ClassUnfit, match=problem) as caught:
            made.add(holder(list[kind] if kind is not T else kind, slots=slots))
        assert caught.value.field.startswith("value")
    with pytest.raises(ClassUnfit, match=problem) as caught:
        made.add(Circle, answer=kind)
    assert caught.value.field.startswith("(answer)")
    assert len(made) == 0


# -- classes


@attrs.frozen
class Private:
    """An attrs class with a private field, a computed field and a class constant."""

    _secret: int
    double: int = attrs.field(init=False)
    LIMIT: ClassVar[int] = 5

    def __attrs_post_init__(self) -> None:
        object.__setattr__(self, "double", self._secret * 2)


@attrs.define(init=False)
class OwnInit:
    value: int

    def __init__(self, value: int) -> None:
        self.__attrs_init__(value + 0)  # type: ignore[attr-defined]


@dataclasses.dataclass(kw_only=True, slots=True)
class Keywords:
    a: int = 1
    b: list[int] = dataclasses.field(default_factory=list[int])


@dataclasses.dataclass(slots=True)
class Even:
    """A class with a custom `__init__`."""

    value: int

    def __init__(self, value: int) -> None:
        if value % 2:
            raise ValueError("odd")
        self.value = value


@attrs.frozen
class Names:
    """A class whose field names match variables in generated code."""

    kind: bytes
    bodies: int = 1
    name: int = 2
    value: bytes = b""
    o: int = 3
    res: int = 4
    instance: int = 5
    type: int = attrs.field(default=attrs.Factory(lambda made: made.o + 1, takes_self=True), converter=int)


@dataclasses.dataclass
class Cached:
    a: int

    def __post_init__(self) -> None:
        self.not_a_field = object()


@pytest.mark.parametrize(
    "message",
    [
        Private(5),
        OwnInit(5),
        Even(2),
        Names(b"a", 7, value=b"b", type=9),
        Keywords(b=[1]),
        Cached(5),
        Marked("a"),
        Tree("a"),
    ],
)
def test_decoding_uses_class_constructor(message: Any) -> None:
    assert Link(messages(type(message))).carry(message) == message


def test_decoding_calls_custom_init() -> None:
    made = messages(Even)
    with pytest.raises(MessageRefused, match="odd"):
        made.read(msgspec.msgpack.encode([f"{__name__}.Even", {"value": 3}]), b"", NamesReceived())


@dataclasses.dataclass
class WithInitVar:
    a: dataclasses.InitVar[int]


@attrs.frozen
class Unresolved:
    a: Fraction


@attrs.frozen
class Converter:
    converter: str
    data: bytes


@pytest.mark.parametrize(
    ("cls", "problem"),
    [
        (WithInitVar, "InitVar"),
        (Unresolved, "'Fraction' is not defined"),
        (Converter, "field 'converter' of .* reserved by cattrs"),
    ],
)
def test_a_class_whose_fields_cannot_be_known_is_refused(cls: type[Any], problem: str) -> None:
    with pytest.raises(ClassUnfit, match=problem):
        Messages().add(cls)


def test_simple_classes_use_the_native_fast_path() -> None:
    """The serialization figures in benchmarks/README.md depend on it."""
    assert [cls for cls in (Circle, IntBox, Keywords, Cached) if parse(cls).support is not Support.BOTH] == []
    others = (Private, OwnInit, Even, Marked, Pair, Tree, Percent)
    assert [cls for cls in others if parse(cls).support is not Support.NONE] == []


# -- unions of classes


@attrs.frozen
class Drawing:
    shape: Circle


@attrs.frozen
class NewDrawing:
    shape: Circle | Square


def test_field_can_widen_to_union() -> None:
    old, new = messages(Drawing, name="drawing"), messages(NewDrawing, name="drawing")
    assert Link(old, new).carry(Drawing(Circle(1.5))) == NewDrawing(Circle(1.5))
    back = Link(new, old)
    assert back.carry(NewDrawing(Circle(1.5))) == Drawing(Circle(1.5))
    with pytest.raises(MessageRefused, match="got `array`"):
        back.carry(NewDrawing(Square(1.5)))


def test_a_class_outside_the_union_is_refused() -> None:
    more = holder(Circle | Square | Percent, slots=True)
    fewer = holder(Circle | Square, slots=True)
    with pytest.raises(MessageRefused, match="'Percent' is not in the union"):
        Link(messages(more, name="a"), messages(fewer, name="a")).carry(more(Percent(1)))
    number = holder(int, slots=True)
    with pytest.raises(MessageRefused, match="none of the classes"):
        Link(messages(number, name="a"), messages(fewer, name="a")).carry(number(5))
    with pytest.raises(MessageUnfit, match="Percent is not in the union"):
        Link(messages(fewer)).carry(fewer(Percent(1)))
