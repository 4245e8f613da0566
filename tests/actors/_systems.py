"""Shared messages, actors and helpers for tests of the actor model."""

from typing import Any, ClassVar

import attrs
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, Child, Mailbox, Ref, Request, System, handles, one_for_one
from actors._model.core._cell import Cell


class Crash(Exception):
    """The exception that test handlers raise."""


@attrs.frozen
class Note:
    """Recorded by a `Recorder`."""

    n: int


@attrs.frozen
class Urgent:
    """A `Note` in the control lane."""

    control = True
    n: int


@attrs.frozen
class Ask(Request[int]):
    """Recorded, and answered with its number."""

    n: int


@attrs.frozen
class AskSlowly(Request[int]):
    """A request that records its number, sleeps for `seconds`, records its negation, and replies with the number."""

    shield: ClassVar[bool] = False

    n: int
    seconds: float = 1.0


@attrs.frozen
class Hold:
    """Keeps the actor busy until the event is set."""

    until: trio.Event


@attrs.frozen
class Break(Request[int]):
    """A request that raises `Crash` in a synchronous handler."""

    n: int = 0


@attrs.frozen
class BreakSlowly(Request[int]):
    """Raises `Crash` in an async handler, after a second."""

    n: int = 0


@attrs.frozen
class Base(Request[int]):
    """A request with a subclass."""

    n: int


@attrs.frozen
class Derived(Base):
    """A request that is handled as its base class."""


Said = Note | Urgent | Ask | AskSlowly | Hold | Break | BreakSlowly


class Recorder(Actor[Said]):
    """An actor that records its messages in a list that survives restarts."""

    def __init__(self, log: list[int]) -> None:
        self.log = log

    @handles(Note)
    def note(self, msg: Note) -> None:
        self.log.append(msg.n)

    @handles(Urgent)
    def urgent(self, msg: Urgent) -> None:
        self.log.append(msg.n)

    @handles(Ask)
    def answer(self, msg: Ask) -> int:
        self.log.append(msg.n)
        return msg.n

    @handles(AskSlowly)
    async def answer_slowly(self, msg: AskSlowly) -> int:
        self.log.append(msg.n)
        await trio.sleep(msg.seconds)
        self.log.append(-msg.n)
        return msg.n

    @handles(Hold)
    async def hold(self, msg: Hold) -> None:
        await msg.until.wait()

    @handles(Break)
    def crash(self, msg: Break) -> int:
        self.log.append(msg.n)
        raise Crash(msg.n)

    @handles(BreakSlowly)
    async def crash_slowly(self, msg: BreakSlowly) -> int:
        self.log.append(msg.n)
        await trio.sleep(1)
        raise Crash(msg.n)


@attrs.frozen
class Do(Request[Any]):
    """A request to return `await fn(actor)`."""

    fn: Any


@attrs.frozen
class DoNow(Request[Any]):
    """A request to return `fn(actor)` from a synchronous handler."""

    fn: Any


class Doer(Actor[Do | DoNow]):
    """An actor that runs the function in each message."""

    @handles(Do)
    async def do(self, msg: Do) -> Any:
        return await msg.fn(self)

    @handles(DoNow)
    def do_now(self, msg: DoNow) -> Any:
        return msg.fn(self)


async def supervised(
    system: System, body: Any, *args: Any, restart: Any = "permanent", mailbox: Mailbox | None = None, **strategy: Any
) -> Ref[Any]:
    """Start an actor under a supervisor with a high restart limit."""
    strategy.setdefault("max_restarts", 1000)
    child = Child(body, *args, name="child", restart=restart, mailbox=mailbox)
    supervision = await system.supervise(one_for_one(**strategy), child, name="supervisor")
    return supervision.child("child", body)


async def busy(ref: Ref[Any]) -> trio.Event:
    """Keep a `Recorder` busy until the event is set."""
    until = trio.Event()
    ref.tell(Hold(until))
    await wait_all_tasks_blocked()
    return until


def cell_of(ref: Ref[Any]) -> Cell:
    """Return the actor's internal state."""
    return ref._mailbox.cell


async def outcome_of(call: Any, *args: Any) -> Any:
    """Return the result or the exception of `await call(*args)`."""
    try:
        return await call(*args)
    except Exception as exc:
        return exc
