"""A declared exception whose class only `pickle` can create arrives from a child process as that class."""

import threading

import pytest
from pydantic import BaseModel, ValidationError

from actors import Actor, Call, method, open_system
from actors.node import in_process

pytestmark = pytest.mark.system


class Row(BaseModel):
    amount: int


class UnloadableError(LookupError):
    """Neither its arguments nor its pickle can create it."""

    def __new__(cls, *, key):
        return super().__new__(cls)

    def __init__(self, *, key):
        super().__init__(f"no {key}")


class Parser(Actor[Call["Parser"]]):
    @method(raises=ValidationError)
    def parse(self, amount: str | None) -> None:
        Row(amount=threading.Lock() if amount is None else amount)

    @method(raises=LookupError)
    def look_up(self) -> None:
        raise UnloadableError(key="tea")


async def test_it_keeps_its_class_if_pickle_can_copy_it_and_its_text_otherwise():
    async with open_system() as system:
        parser = await system.spawn(in_process(Parser))
        with pytest.raises(ValidationError) as caught:
            await parser.ask(Parser.parse("many"))
        assert [(error["loc"], error["input"]) for error in caught.value.errors()] == [(("amount",), "many")]
        with pytest.raises(ValueError, match="amount"):
            await parser.ask(Parser.parse(None))
        with pytest.raises(LookupError, match="no tea"):
            await parser.ask(Parser.look_up())
