"""Pydantic models arrive unchanged, or are rejected at the sender."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from math import inf
from pathlib import Path
from typing import Annotated, Any, Generic, TypeVar
from uuid import UUID, uuid4

import attrs
import pytest
from pydantic import AfterValidator, BaseModel, Field, HttpUrl, RootModel, computed_field, create_model

from transport.wire import MessageRefused, Messages, MessageUnfit, NamesReceived, NamesSent

T = TypeVar("T")


class Item(BaseModel, extra="forbid", strict=True):
    unit_price: Decimal = Field(alias="unitPrice")
    id: UUID = Field(default_factory=uuid4)
    note: str | None = None

    @computed_field
    def doubled(self) -> Decimal:
        return self.unit_price * 2


class Page(BaseModel, Generic[T], extra="allow"):
    items: list[T]


@attrs.frozen
class Envelope:
    body: bytes
    either: Item | Page[int] | None
    many: dict[str, list[Item]]


ITEM = Item(unitPrice=Decimal("1.10"))


def holding(kind, value):
    return create_model("Holder", value=(kind, ...))(value=value)


def send(value, received_as=None):
    sender, receiver, names = Messages(), Messages(), NamesReceived()
    sender.add(type(value), name="m")
    receiver.add(received_as or type(value), name="m")
    return receiver.read(*sender.write(value, NamesSent(names.learn)), names)


@pytest.mark.parametrize(
    "value",
    [
        ITEM,
        Page[Item](items=[ITEM], cursor="next"),
        RootModel[dict[int, str]]({1: "a"}),
        Envelope(b"x", ITEM, {"a": [ITEM]}),
        Envelope(b"", Page[int](items=[1]), {}),
        holding(tuple[bytes, float, set[int]], (b"\xff", inf, {1, 2})),
        holding(tuple[HttpUrl, Path, timedelta], ("https://example.org/", "/a", 90.5)),
        holding(list[datetime], [datetime(2030, 1, 1), datetime(2030, 1, 1, tzinfo=UTC)]),
        holding(dict[str, Any], {"a": [1, None, {"b": 2.5}]}),
    ],
)
def test_models_round_trip(value):
    assert send(value) == value


def test_unset_fields_stay_unset():
    assert send(Page[Item](items=[ITEM])).items[0].model_fields_set == {"unit_price"}


@pytest.mark.parametrize(
    ("kind", "value"),
    [(Any, UUID(int=1)), (Any, ITEM), (Annotated[int, AfterValidator(lambda n: n + 1)], 1)],
)
def test_value_that_would_change_is_rejected_by_field_name(kind, value):
    with pytest.raises(MessageUnfit, match=r"Holder\.value"):
        send(holding(kind, value))


def test_receiver_validates():
    with pytest.raises(MessageRefused, match="greater than 0"):
        send(holding(int, -1), create_model("Holder", value=(int, Field(gt=0))))
