"""Actors whose values need pickle, which a child process can import."""

import os
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import trio

from actors import Actor, Call, Inbox, Ref, Request, handles, method

if TYPE_CHECKING:
    from fractions import Fraction as OnlyForTypeCheckers


class Plain:
    def __init__(self, content: Any = None) -> None:
        self.content = content

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and vars(other) == vars(self)

    __hash__ = None


class Unloadable:
    def __reduce__(self) -> Any:
        return open, ("/no/such/file",)


@dataclass
class Row:
    numbers: list[int]


@dataclass
class SpecialRow(Row):
    note: str = ""


@dataclass(eq=False)
class Tree:
    parent: Tree | None = None
    children: list[Tree] = field(default_factory=list)


@dataclass
class Measure(Request[Plain]):
    subject: Plain
    count: int


class Rejected(Exception):
    def __init__(self, subject: Any) -> None:
        super().__init__(subject)
        self.subject, self.lock, self.unloadable = subject, threading.Lock(), Unloadable()


def shout(text: str) -> str:
    return text.upper()


class Mirror(Actor[Call["Mirror"] | Measure]):
    def __init__(self, first: Any = None, numbers: list[int] = [], hook: Callable[[], int] = lambda: 7) -> None:  # noqa: B006
        self.arguments = first, numbers, hook()
        self.count = 0

    @method
    def get_arguments(self) -> object:
        return self.arguments

    @method
    def echo(self, value):
        self.count += 1
        return value

    @method
    def get_count(self) -> int:
        return self.count

    @method
    def unresolved(self, value: OnlyForTypeCheckers) -> OnlyForTypeCheckers:
        return value

    @method
    def length(self, data) -> int:
        return len(data)

    @method
    def make(self, function: Callable[..., object], args: list[Any]):
        return function(*args)

    @method
    def echo_bytes(self, data: bytes) -> bytes:
        return data

    @method
    def double(self, array):
        array *= 2
        return array

    @method
    async def call_back(self, holder: Plain) -> object:
        return await holder.content["ref"].ask(Mirror.echo(Plain("from the child")))

    @method(raises=Rejected)
    def reject(self, subject) -> None:
        raise Rejected(subject)

    @method(raises=ValueError)
    def reject_all(self, reasons: list[str]) -> None:
        raise ValueError(*reasons)

    @method
    def change_and_crash(self) -> None:
        self.arguments[0].content = "changed"
        raise RuntimeError("crash")

    @handles(Measure)
    def measure(self, msg: Measure) -> Plain:
        return Plain((msg.subject, msg.count))


def child_pids(parent: int) -> set[int]:
    """Return the live children of a process."""
    found = set()
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            state, its_parent, *_ = file.read_text().rpartition(")")[2].split()
            if int(its_parent) == parent and state != "Z":
                found.add(int(file.parent.name))
    return found


class Ordered(Actor[Call["Ordered"]]):
    """Records its start in a folder, with the processes that its parent has. The start numbered `failing` fails."""

    def __init__(self, folder: Path, failing: int = 0) -> None:
        self.folder, self.failing = folder, failing

    async def started(self) -> None:
        lock = self.folder / "lock"
        lock.touch(exist_ok=False)
        number = len(list(self.folder.iterdir()))
        (self.folder / f"{number}").write_text(" ".join(map(str, child_pids(os.getppid()))))
        await trio.sleep(0.1)
        lock.unlink()
        if number == self.failing:
            raise RuntimeError("this member cannot start")

    @method
    def identify(self) -> tuple[int, str]:
        return os.getpid(), Path("/proc/self/comm").read_text().strip()


async def relays(inbox: Inbox[Plain], output: Ref[Measure]) -> None:
    async for message in inbox:
        await output.send(Measure(message, 1))
