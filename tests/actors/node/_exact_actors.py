"""Values that their annotations would change, and actors that receive them in a child process."""

from __future__ import annotations

import atexit
import os
import random
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Generic, TypeVar

import attrs
import numpy as np
import pydantic
import requests

from actors import Actor, Call, Ref, Request, handles, method
from tests.actors.node._pickled_actors import Plain

T = TypeVar("T")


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
class Visit:
    headers: dict[str, str]
    query: dict[str, list[str]]
    size: int = field(init=False, default=0)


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


@dataclass
class Owner:
    """Its copy would free what the original owns."""

    name: str

    def __post_init__(self) -> None:
        self._pid = os.getpid()

    def __del__(self) -> None:
        pass


@dataclass
class Sampler:
    """Each process needs a generator of its own."""

    points: int
    generator: np.random.Generator = field(init=False, default_factory=np.random.default_rng)


@dataclass
class RepeatableSampler(Sampler):
    def __getstate__(self) -> dict[str, Any]:
        return vars(self)


@attrs.define
class SlottedSampler:
    generator: Any = attrs.field(init=False, factory=random.Random)


@pydantic.dataclasses.dataclass(config={"arbitrary_types_allowed": True})
class PydanticSampler:
    generator: Any = pydantic.Field(init=False, default_factory=random.Random)


@dataclass
class Samplers:
    generators: list[random.Random] = field(init=False, default_factory=lambda: [random.Random()])

    @property
    def generator(self) -> random.Random:
        return self.generators[0]


@dataclass(slots=True)
class Output:
    path: str
    content: Any = field(init=False, default=None)

    def __post_init__(self) -> None:
        self.content = np.memmap(self.path, mode="r+")


@dataclass
class Model:
    learned: Any = field(init=False)
    history: list[Plain] = field(init=False, default_factory=list)

    def __post_init__(self) -> None:
        self.learned = "nothing"


@dataclass
class Delegating:
    text: str

    def __getattr__(self, name: str) -> Any:
        return getattr(self.text, name)


@dataclass(frozen=True)
class Slotted:
    __slots__ = ("number",)
    number: int


@dataclass
class Failure(Exception):
    code: int


@dataclass
class Deposit(Request[Account]):
    account: Account
    note: str = field(init=False, default="")


@dataclass
class Batch(Request[int], Generic[T]):
    items: list[T]


@dataclass
class Done:
    balance: int


@dataclass
class Order:
    reply_to: Ref[Done]
    balance: int = field(init=False, default=0)


class Receiver(Actor[Call["Receiver"] | Deposit | Batch[Account] | list]):
    """Returns what has arrived inside a `Plain`, so that the way back changes nothing."""

    def __init__(self, loose=None, accounts: list[Account] | None = None, rows: list[Cached] | None = None) -> None:
        self.arguments = loose, accounts, rows

    @method
    def get_arguments(self) -> Any:
        return Plain(self.arguments)

    @method
    def take(self, loose=None, accounts: list[Account] | None = None, rows: list[Cached] | None = None) -> Any:
        return Plain((loose, accounts, rows))

    @method
    def take_loose(self, first, second=None) -> Any:
        return Plain((first, second))

    @method
    def take_rows(self, rows: list[Cached], other=None) -> Any:
        return Plain((rows, other))

    @method
    def take_commits(self, head: Commit, other: Commit | None = None) -> Any:
        return Plain((head, other))

    @method
    def take_topic(self, topic: Topic) -> Topic:
        return topic

    @method
    def take_tally(self, tally: Tally) -> Tally:
        return tally

    @method
    def take_visit(self, visit: Visit) -> Any:
        return Plain(visit)

    @method
    def sample(self, sampler) -> float:
        return sampler.generator.random()

    @method
    def fill(self, output: Output) -> None:
        output.content[:] = 1
        output.content.flush()

    @method
    def give_loose(self, holder):
        return holder.content

    @method
    def give_accounts(self, holder) -> list[Account]:
        return holder.content

    @method
    def give_rows(self, holder) -> list[Cached]:
        return holder.content

    @method
    def give_commit(self, holder) -> Commit:
        return holder.content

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
    def deposit(self, msg: Deposit) -> Account:
        msg.account.owner = msg.note
        return msg.account

    @handles(Batch[Account])
    def total(self, msg: Batch[Account]) -> int:
        return sum(one.balance for one in msg.items)

    @handles(list)
    def take_list(self, msg: list[Any]) -> Any:
        return Plain(msg)


def _write_later(path: Path, seconds: float) -> None:
    time.sleep(seconds)
    path.touch()


class Uploader(Actor[Call["Uploader"]]):
    @method
    def upload(self, folder: Path, seconds: float) -> None:
        """Python waits for the thread first, and then calls the handler."""
        threading.Thread(target=_write_later, args=(folder / "thread", seconds)).start()
        atexit.register(_write_later, folder / "atexit", seconds)
