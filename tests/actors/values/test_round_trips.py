"""Hypothesis sends values of all supported kinds over each stored and remote route."""

# Hypothesis builds the values from annotations that are objects.

import enum
from collections import Counter
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal
from uuid import UUID

import attrs
import pytest
from hypothesis import HealthCheck, given, settings, strategies as st
from pydantic import BaseModel

from actors import Actor, Call, method
from actors.app import App
from actors.entities import Entity
from tests._scale import scaled
from tests.actors.node._pair import open_pair

from .test_exact_values import CHANGES_OF_TIME, MOMENTS, ask_entity, through_a_channel, through_a_state_file


class Color(enum.Enum):
    RED = "red"
    BLUE = "blue"


SCALARS = {
    "flag": (bool, st.booleans()),
    "number": (int, st.integers(-(2**63), 2**63 - 1)),
    "ratio": (float, st.floats()),
    "text": (str, st.text(max_size=5)),
    "data": (bytes, st.binary(max_size=8) | st.just(b"\x022026-")),  # The latter looks like a zoned datetime.
    "id": (UUID, st.uuids()),
    "price": (Decimal, st.decimals(allow_nan=False, allow_infinity=False)),
    "path": (Path, st.text("a/.é", max_size=4).map(Path)),
    "day": (date, st.dates()),
    "hour": (time, st.times().map(lambda hour: hour.replace(fold=0))),
    "span": (timedelta, st.timedeltas(timedelta(days=-9999), timedelta(days=9999))),
    "at": (datetime, MOMENTS | CHANGES_OF_TIME),
    "color": (Color, st.sampled_from(Color)),
    "size": (Literal["s", 2], st.sampled_from(["s", 2])),
}
JSON = st.recursive(
    st.one_of(st.none(), *(SCALARS[name][1] for name in ("flag", "number", "ratio", "text", "data"))),
    lambda items: st.lists(items, max_size=2) | st.dictionaries(st.text(max_size=2), items, max_size=2),
    max_leaves=4,
)
FIELDS = SCALARS | {
    "document": (Any, JSON),
    "pair": (tuple[int, datetime], st.tuples(st.integers(0, 9), MOMENTS)),
    "ids": (frozenset[UUID], st.frozensets(st.uuids(), max_size=1)),
    "by_day": (dict[date, Decimal | None], st.dictionaries(st.dates(), st.none() | SCALARS["price"][1], max_size=2)),
    "counts": (Counter[int], st.dictionaries(st.integers(0, 9), st.integers(-2, 9), max_size=2).map(Counter)),
}


def declare(name, *bases):
    annotations = {key: kind for key, (kind, _) in FIELDS.items()}
    return type(name, bases, {"__annotations__": annotations, "__module__": __name__})


Plain, Slotted, Model = dataclass(declare("Plain")), attrs.frozen(declare("Slotted")), declare("Model", BaseModel)


def instances(cls):
    return st.fixed_dictionaries({key: values for key, (_, values) in FIELDS.items()}).map(lambda fields: cls(**fields))


@dataclass
class Records:
    plain: Plain | None = None
    slotted: dict[str, Slotted] = field(default_factory=dict)
    models: list[Model] = field(default_factory=list)
    mixed: list[Plain | Slotted | Model] = field(default_factory=list)


RECORDS = st.builds(
    Records,
    st.none() | instances(Plain),
    st.dictionaries(st.just("a"), instances(Slotted)),
    st.lists(instances(Model), max_size=1),
    st.lists(st.sampled_from([Plain, Slotted, Model]).flatmap(instances), min_size=1, max_size=2),
)


class Echo(Actor[Call["Echo"]]):
    @method
    def echo(self, records: Records) -> Records:
        return records


class Shelf(Entity[Call["Shelf"], Records]):
    @method
    def swap(self, records: Records) -> Records:
        old, self.state = self.state, records
        return old


async def through_a_job(value, folder):
    app = App("records", "embedded:")

    @app.job(keep_result=60, retries=0)
    async def echo(records: Records) -> Records:
        return records

    async with app.open():
        return await echo.result(await echo.enqueue(value))


async def through_an_entity(value, folder):
    await ask_entity(Shelf, Shelf.swap(value), folder)
    return await ask_entity(Shelf, Shelf.swap(Records()), folder)


async def through_a_node(value, folder):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Echo), "echo")
        return await (await pair.find("echo", Echo)).ask(Echo.echo(value))


@pytest.mark.parametrize(
    "route", [through_a_job, through_an_entity, through_a_state_file, through_a_channel, through_a_node]
)
@settings(max_examples=scaled(5, 25), deadline=None, suppress_health_check=list(HealthCheck))
@given(records=RECORDS)
async def test_a_value_comes_back_with_the_same_classes_signs_and_zones(tmp_path, route, records):
    assert repr(await route(records, tmp_path)) == repr(records)
