"""Values with more state than their initializers take, and actors that receive them in a child process."""

import atexit
import pickle
import random
import threading
import time
from collections import UserDict
from dataclasses import dataclass, field, is_dataclass
from pathlib import Path
from typing import Any

import attrs
import numpy as np
import pydantic
import requests

from actors import Actor, Call, Ref, Request, handles, method
from tests.actors.node._pickled_actors import Plain


@dataclass
class Account:
    owner: str
    balance: int = field(init=False, default=0)


@attrs.define
class Tally:
    hits: int
    extra: Any = None
    double: int = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        self.double = 2 * self.hits


@dataclass
class Cached:
    numbers: list[int]

    def __post_init__(self) -> None:
        self._cache: Any = None


def cached(numbers: Any, cache: object) -> Cached:
    made = Cached(numbers)
    made._cache = cache
    return made


def account(balance: int) -> Account:
    made = Account("shop")
    made.balance = balance
    return made


@dataclass(eq=False)
class Commit:
    number: int
    parents: list[Commit]


class Topic(pydantic.BaseModel):
    parents: list[Topic]
    extra: Any = None
    _views: int = pydantic.PrivateAttr(0)


@dataclass
class Sampler:
    generator: random.Random = field(init=False, default_factory=lambda: random.Random(1))


@dataclass
class Settings:
    name: str = "default"

    __eq__ = object.__eq__


MISSING = object()
SETTINGS = Settings()


@dataclass
class Deposit(Request[Account]):
    account: Account
    note: str = field(init=False, default="")


@dataclass
class Done:
    balance: int


@dataclass
class Order:
    reply_to: Ref[Done]
    balance: int = field(init=False, default=0)


class Receiver(Actor[Call["Receiver"] | Deposit | list]):
    """Returns a description of what has arrived, so that the way back cannot undo a change."""

    def __init__(self, loose=MISSING, rows: list[Cached] | None = None, key=lambda: 7) -> None:
        self.arguments = loose, rows
        self.defaults = loose is MISSING, key()

    @method
    def get_arguments(self) -> str:
        return describe(self.arguments)

    @method
    def get_defaults(self) -> tuple[bool, int]:
        return self.defaults

    @method
    def take(self, loose, rows: list[Cached], number: int) -> str:
        return describe((loose, rows, number))

    @method
    def give(self, pickled: bytes) -> list[Cached]:
        return pickle.loads(pickled)

    @method(raises=ValueError)
    def fail(self, pickled: bytes) -> None:
        raise ValueError(pickle.loads(pickled))

    @method
    def use_defaults(self, value=MISSING, *, key=lambda: 7, settings=SETTINGS) -> tuple[bool, int, str]:
        return value is MISSING, key(), settings.name

    @method
    def complete(self, order: Order) -> None:
        order.reply_to.tell(Done(order.balance))

    @method(raises=requests.RequestException)
    def fetch(self, url: str) -> None:
        with requests.Session() as session:
            session.trust_env = False
            session.get(url, timeout=60)

    @method(raises=RuntimeError)
    def wrap(self) -> None:
        raise RuntimeError(ValueError("bad order", Plain(7)))

    @handles(Deposit)
    def deposit(self, msg: Deposit) -> str:
        return describe(msg)

    @handles(list)
    def take_list(self, msg: list[Any]) -> Any:
        return describe(msg)


def describe(value: object) -> str:
    """Return the classes, contents and attributes of a value, and which of its mutable objects are shared."""
    seen: dict[int, tuple[int, object]] = {}

    def visit(part: Any) -> object:
        if isinstance(part, np.ndarray):
            return type(part), part.dtype, part.shape, part.tolist(), part.flags.writeable, part.flags.f_contiguous
        if isinstance(part, set | frozenset):  # The order differs between processes.
            return type(part), sorted(map(repr, part))
        if isinstance(part, tuple):
            return type(part), [visit(item) for item in part]
        if isinstance(part, random.Random):
            return hash(part.getstate()[1])
        is_record = is_dataclass(part) or isinstance(part, Plain | Tally | Topic | UserDict)
        if not (is_record or isinstance(part, list | dict)):
            return type(part), part
        if id(part) in seen:
            return "shared", seen[id(part)][0]
        seen[id(part)] = len(seen), part
        if is_record:
            return type(part), visit(part.__getstate__())
        items = part.items() if isinstance(part, dict) else part
        return type(part), getattr(part, "default_factory", None), [visit(item) for item in items]

    return repr(visit(value))


def _write_later(path: Path, seconds: float) -> None:
    time.sleep(seconds)
    path.touch()


class Uploader(Actor[Call["Uploader"]]):
    @method
    def upload(self, folder: Path, seconds: float) -> None:
        """Python waits for the thread first, and then calls the handler."""
        threading.Thread(target=_write_later, args=(folder / "thread", seconds)).start()
        atexit.register(_write_later, folder / "atexit", seconds)
