"""A turn that only reads stores a generated default, even if it has not changed yet, and never a constant one."""

# The generated classes need annotations that are objects.

import copy
import datetime
import enum
import math
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, field, make_dataclass, replace
from datetime import UTC, date
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Annotated, Generic, NamedTuple, TypeVar
from uuid import UUID, uuid4

import attrs
import pydantic
import pytest
from typing_extensions import TypedDict

from actors import Request, handles
from actors.entities import Entity

T = TypeVar("T")
TAGS = ["a"]


def as_dataclass(kind, factory, **options):
    return make_dataclass("State", [("x", kind, field(default_factory=factory))], **options)


def as_attrs(kind, factory):
    return attrs.make_class("State", {"x": attrs.field(type=kind, factory=factory)})


def as_model(kind, factory):
    return pydantic.create_model("State", x=(kind, pydantic.Field(default_factory=factory)))


def as_pydantic_dataclass(kind, factory):
    body = {"__annotations__": {"x": kind}, "x": pydantic.Field(default_factory=factory)}
    return pydantic.dataclasses.dataclass(type("State", (), body))


def nested(outer, inner):
    def make(kind, factory):
        cls = inner(kind, factory)
        return outer(cls, cls)

    return make


def as_default_instance(kind, factory):
    cls = as_dataclass(kind, factory, frozen=True)
    return make_dataclass("State", [("x", tuple[cls, ...], (cls(),))])


CLASSES = {
    "dataclass": as_dataclass,
    "attrs": as_attrs,
    "model": as_model,
    "pydantic dataclass": as_pydantic_dataclass,
    "attrs in dataclass": nested(as_dataclass, as_attrs),
    "dataclass in attrs": nested(as_attrs, as_dataclass),
    "model in model": nested(as_model, as_model),
    "pydantic dataclass in dataclass": nested(as_dataclass, as_pydantic_dataclass),
    "instance as a default": as_default_instance,
}


@dataclass
class Calendar:
    clock: object = date.today
    day: date = date.min

    def today(self):
        return self.day

    @property
    def current(self):
        return date.today()


class Clock:
    source = date

    @classmethod
    def read(cls):
        return cls.source.today()


class Zone(enum.Enum):
    HOME = 1

    @property
    def day(self):
        return date.today()


class Point(NamedTuple):
    a: int = 0


class Totals(TypedDict):
    count: int


class Limits(pydantic.BaseModel):
    tags: list[str] = pydantic.Field(default_factory=lambda: TAGS.copy())
    _cache: int = 0


def day_of(source):
    return source.today()


calendar, CLOCKS, HOME, EPOCH = Calendar(), {"day": [date.today]}, Zone.HOME, date(1970, 1, 1)
LIMITS, POINT = Limits(), as_dataclass(int, int)()

GENERATED = {
    "lambda": lambda: datetime.datetime.now(UTC).date(),
    "positional default": lambda clock=date.today: clock(),
    "keyword-only default": lambda *, clock=date.today: clock(),
    "method of an instance": lambda: calendar.today(),
    "bound method": calendar.today,
    "property": lambda: calendar.current,
    "function in a field": lambda: calendar.clock(),
    "class method": Clock.read,
    "property of an enum": lambda: HOME.day,
    "class as an argument": lambda: day_of(date),
    "instance as an argument": partial(day_of, calendar),
    "function in a collection": lambda: CLOCKS["day"][0](),
    "method of a value": lambda: EPOCH.today(),
}
CONSTANT = {
    "list": (list[int], list),
    "dict": (dict[str, int], dict[str, int]),
    "set": (set[int], set),
    "lambda": (list[int], lambda: []),  # noqa: PIE807
    "Counter": (Counter[str], Counter),
    "OrderedDict": (dict[str, int], OrderedDict),
    "defaultdict": (dict[str, int], lambda: defaultdict(int)),
    "deque": (list[int], lambda: list(deque(range(3)))),
    "keyword-only default": (int, lambda *, start=3: start),
    "bound copy": (list[str], TAGS.copy),
    "deepcopy": (list[str], lambda: copy.deepcopy(TAGS)),
    "replace": (type(POINT), lambda: replace(POINT, x=2)),
    "model": (Limits, Limits),
    "model_copy": (Limits, lambda: LIMITS.model_copy(deep=True)),
    "field of an instance": (date, lambda: calendar.day),
    "date": (date, lambda: date.fromisoformat("2030-01-01").replace(day=EPOCH.day)),
    "Decimal": (Decimal, partial(Decimal, "0.5")),
    "UUID": (UUID, lambda: UUID(int=0)),
    "enum": (Zone, lambda: Zone.HOME),
    "Path": (WithPath := as_model(Path, lambda: Path("a")), WithPath),
    "named tuple": (WithPoint := as_model(Point, Point), WithPoint),
    "TypedDict": (Totals, lambda: Totals(count=0)),
}


@dataclass
class Stamped:
    began: date | None = None

    def __post_init__(self):
        self.stamp()

    def stamp(self):
        self.began = self.began or date.today()


@dataclass
class Inherited(Stamped):
    def __post_init__(self):
        super().__post_init__()


@attrs.define
class Converted:
    began: date | None = attrs.field(default=None, converter=lambda day: day or date.today())


@attrs.define
class Derived:
    began: date = attrs.Factory(lambda self: self.today(), takes_self=True)

    def today(self):
        return date.today()


class Validated(pydantic.BaseModel, validate_default=True):
    began: Annotated[date | None, pydantic.AfterValidator(lambda day: day or date.today())] = None


@dataclass
class Tagged(Generic[T]):
    tags: list[T] = field(default_factory=list)
    began: date = field(default_factory=date.today)


@dataclass
class Checked:
    count: int = 0

    def __post_init__(self):
        if self.count < 0:
            raise ValueError(f"negative count: {self.count}")


@dataclass
class Finite:
    """Its hook cannot be proved pure, but leaves the default as it is."""

    total: float = 0.0

    def __post_init__(self):
        if not math.isfinite(self.total):
            raise ValueError(self.total)


@attrs.frozen
class Read(Request[None]):
    pass


async def count_writes(serve, faults, state_type):
    """Read one entity twice in each of two runs, and return how often its state was written."""

    class Holder(Entity[Read, state_type]):
        @handles(Read)
        def read(self, msg):
            pass

    before = len(faults.calls["commit"])
    for _ in range(2):
        async with serve(Holder, partitions=1) as entities:
            for _ in range(2):
                await entities.ref(Holder, "a").ask(Read())
    return sum(len(batch.states) for (*_, batch), _ in faults.calls["commit"][before:])


@pytest.mark.parametrize(("factory", "writes"), [(date.today, 1), (lambda: date.min, 0)], ids=["today", "constant"])
@pytest.mark.parametrize("make", CLASSES.values(), ids=CLASSES)
async def test_each_kind_of_class_stores_only_a_generated_default(autojump_clock, serve, faults, make, factory, writes):
    assert await count_writes(serve, faults, make(date, factory)) == writes


@pytest.mark.parametrize("factory", GENERATED.values(), ids=GENERATED)
async def test_a_factory_that_may_read_a_clock_is_stored(autojump_clock, serve, faults, factory):
    assert await count_writes(serve, faults, as_dataclass(date, factory)) == 1


@pytest.mark.parametrize(("kind", "factory"), CONSTANT.values(), ids=CONSTANT)
async def test_a_constant_factory_is_not_stored(autojump_clock, serve, faults, kind, factory):
    assert await count_writes(serve, faults, as_dataclass(kind, factory)) == 0


@pytest.mark.parametrize("state", [Stamped, Inherited, Converted, Derived, Validated, Tagged[int]])
async def test_a_default_that_a_hook_generates_is_stored(autojump_clock, serve, faults, state):
    assert await count_writes(serve, faults, state) == 1


@pytest.mark.parametrize(
    "state", [int, dict[str, Stamped], Checked, Finite, Limits, as_dataclass(list[as_dataclass(UUID, uuid4)], list)]
)
async def test_a_state_that_generates_nothing_by_default_is_not_stored(autojump_clock, serve, faults, state):
    assert await count_writes(serve, faults, state) == 0


@pytest.mark.parametrize("state", [as_dataclass(date, GENERATED["method of an instance"]), Stamped])
async def test_an_added_field_with_a_generated_default_is_stored(autojump_clock, serve, faults, state):
    earlier = make_dataclass("State", [("day", date, field(default_factory=date.today))])
    assert await count_writes(serve, faults, earlier) == 1
    assert await count_writes(serve, faults, make_dataclass("State", [], bases=(state, earlier))) == 1


@dataclass(frozen=True)
class Settings:
    tags: str = "a,b"

    def tag_list(self):
        return self.tags.split(",")

    @property
    def all_tags(self):
        return self.tag_list()


SETTINGS = Settings()


@pytest.mark.parametrize(
    "factory", [lambda: SETTINGS.tag_list(), lambda: SETTINGS.all_tags], ids=["method", "property"]
)
async def test_a_field_can_be_removed_while_it_has_the_result_of_a_method(autojump_clock, serve, faults, factory):
    assert await count_writes(serve, faults, as_dataclass(list[str], factory)) == 1
    assert await count_writes(serve, faults, make_dataclass("State", [])) <= 1


@pytest.mark.parametrize(("name", "writes"), [("today", 1), ("first_day", 0)])
async def test_a_lazy_import_does_not_hide_that_a_new_field_is_generated(
    autojump_clock, serve, faults, tmp_path, monkeypatch, name, writes
):
    source = "from datetime import date\ntoday = date.today\nfirst_day = lambda: date.min"
    (tmp_path / f"lazy_{name}.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    exec(f"lazy from lazy_{name} import {name}\nfactory = lambda: {name}()", scope := {})
    old = make_dataclass("State", [("began", date, field(default_factory=date.today))])
    new = as_dataclass(date, scope["factory"], bases=(old,))
    assert [await count_writes(serve, faults, state) for state in (old, new)] == [1, writes]
