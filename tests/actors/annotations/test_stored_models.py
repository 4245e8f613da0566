"""Pydantic models with types that release 0.11.0 left out of the stored schema.

Commit `831c3209` wrote the files in `tests/formats/state-file-831c3209`, with the values in `STORED`.
"""

import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar

import pytest
from pydantic import BaseModel, SecretStr

from actors.metadata_io import open_state_file
from transport.wire._values import ValueCodec, shown_value

if TYPE_CHECKING:
    from logging import Logger

FIXTURES = Path(__file__).parents[2] / "formats" / "state-file-831c3209"


@dataclass
class Card:
    number: int


@dataclass
class Cash:
    coins: int


@dataclass
class Payment[T = Card | Cash]:
    method: T


@dataclass
class Refund(Payment):
    pass


@dataclass
class Tip:
    log: "ClassVar[Logger]"  # noqa: UP037 (0.11.0 needed the quotes)
    method: Card | Cash


type OrCash[T = Card] = T | Cash


class Defaults(BaseModel):
    payment: Payment
    refund: Refund
    others: list[OrCash]


class Unevaluated(BaseModel):
    tip: Tip


STORED = {
    "defaults": Defaults(payment=Payment(Cash(1)), refund=Refund(Card(2)), others=[Card(3), Cash(4)]),
    "unevaluated": Unevaluated(tip=Tip(Cash(5))),
}


@pytest.mark.parametrize("name", STORED)
async def test_a_released_state_file_opens(name, tmp_path):
    async with open_state_file(shutil.copy(FIXTURES / name, tmp_path), type(STORED[name])) as state:
        assert state.value == STORED[name]


def test_a_secret_that_is_the_default_of_a_type_parameter_is_masked():
    @dataclass
    class Field[T = SecretStr]:
        value: T

    type Fields[T = SecretStr] = list[T]

    class Login(BaseModel):
        user: str
        password: Field
        codes: Fields

    login = Login(user="ada", password=Field(SecretStr("hidden")), codes=[SecretStr("hidden")])
    shown = str(shown_value(ValueCodec(Login, 1000).encode(login)))
    assert "ada" in shown
    assert "hidden" not in shown
