"""An actor that declares its exceptions, and that a child process can import."""

import enum
import json
import threading
import time
from dataclasses import dataclass
from http import HTTPMethod, HTTPStatus
from pathlib import Path
from uuid import UUID

import attrs
import pydantic

from actors import Actor, ActorStopped, Request, handles
from actors.node import NotDelivered


class Reason(enum.Enum):
    SOLD_OUT = 1


class ShopError(Exception):
    pass


class OutOfStock(ShopError):
    """Pickle cannot copy this, because its parameters differ from its `args`."""

    def __init__(self, item, *, left):
        super().__init__(f"only {left} of {item}")
        self.item, self.left = item, left


@attrs.frozen
class Declined(ShopError):
    reason: Reason
    order: UUID


@dataclass
class Closed(ShopError):
    hours: tuple[int, int]


class UnprintableError(ShopError):
    """Its text needs an attribute that cannot be serialized."""

    def __init__(self):
        self.lock = threading.Lock()

    def __str__(self):
        return f"locked: {self.lock.locked()}"


def carrying(**attributes):
    error = ShopError("with attributes")
    vars(error).update(attributes)
    return error


def noted(error):
    error.add_note("from the shop")
    return error


def with_last_argument(error):
    error.page, error.code = error.args[-2:]
    return error


def raised_by(fn):
    try:
        fn()
    except Exception as error:
        return error


EXACT = {
    "key": lambda: KeyError("tea"),
    "uuid key": lambda: KeyError(UUID(int=7)),
    "tuple key": lambda: KeyError(("tea", 2)),
    "frozendict key": lambda: KeyError(frozendict(item="tea")),
    "file": lambda: FileNotFoundError(2, "No such file", "menu.txt"),
    "json": lambda: raised_by(lambda: json.loads("{")),
    "unicode": lambda: raised_by(b"\xff".decode),
    "constructor": lambda: OutOfStock("tea", left=2),
    "dataclass": lambda: Closed((9, 17)),
    "int enum": lambda: ShopError(HTTPStatus.GONE),
    "enums": lambda: carrying(
        status=HTTPStatus.GONE,
        method=HTTPMethod.PUT,
        tried=(HTTPStatus.GONE, 1),
        allowed={HTTPMethod.PUT},
        by_method={HTTPMethod.PUT: [HTTPStatus.GONE]},
    ),
}
ERRORS = EXACT | {
    "attrs": lambda: Declined(Reason.SOLD_OUT, UUID(int=7)),
    "lock": lambda: carrying(lock=threading.Lock(), code=3),
    "long": lambda: KeyError("x" * 1_000_000),
    "many": lambda: carrying(**{f"field{number}": "x" * 1000 for number in range(100)}),
    "large": lambda: noted(carrying(code=3, **{f"page{number}": "x" * (8000 + number) for number in range(5)})),
    "large arguments": lambda: with_last_argument(ShopError(*("x" * (8000 + number) for number in range(5)), 3)),
    "many arguments": lambda: ShopError(*range(10_000)),
    "surrogate": lambda: KeyError("\ud800"),
    "pydantic": lambda: raised_by(lambda: pydantic.TypeAdapter(int).validate_python("x")),
    "unprintable": UnprintableError,
    "stopped": lambda: ActorStopped("/other"),
    "group": lambda: ExceptionGroup("from a nursery", [KeyError("tea")]),
    "undeclared": ZeroDivisionError,
    "not delivered": lambda: NotDelivered("/other", "it is about another request"),
}


@attrs.frozen
class Raise(Request[None]):
    name: str
    blocks_with: str = ""
    """A file that the handler creates. It then blocks until the file is deleted."""


@attrs.frozen
class RaiseAnything(Raise):
    pass


@attrs.frozen
class FailLater(Request[None]):
    """Its handler declares nothing."""


@attrs.frozen
class Count(Request[int]):
    pass


class Shop(Actor[Raise | FailLater | Count]):
    requests = 0

    @handles(Raise, raises=(KeyError, OSError, ValueError, ShopError))
    def fail(self, msg):
        self.requests += 1
        if msg.blocks_with:
            (marker := Path(msg.blocks_with)).touch()
            while marker.exists():
                time.sleep(0.01)
        error = ERRORS[msg.name]()
        raise error

    @handles(RaiseAnything, raises=Exception)
    async def fail_with_anything(self, msg):
        self.fail(msg)

    @handles(FailLater)
    def fail_later(self, msg):
        self.context.later(msg).fail(KeyError("tea"))

    @handles(Count)
    def count(self, msg):
        return self.requests
