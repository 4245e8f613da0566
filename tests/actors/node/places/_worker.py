"""An actor that does what each message says, and writes what happens to it to a file."""

from collections.abc import AsyncIterator
from contextlib import contextmanager
from pathlib import Path

import attrs
import trio

from actors import Actor, batched, method

GROUP = 3
"""The size of a batch, and the number of concurrent calls."""

POLL = 0.002


class Fault(Exception):
    """The class that the strategies name."""


class Crash(Fault):
    pass


class Declined(Exception):
    """The declared error."""


@attrs.frozen
class Order:
    number: int
    ending: str = "return"
    """Or `decline`, `crash`, `crash_in_group`, or `crash_otherwise`, which no strategy names."""
    effect: str = ""
    """`stop`, `drain` or `tell_self`."""


def name_of(error):
    """Return the name of an exception's class, or of the one that it stands for."""
    return getattr(error, "kind", type(error).__name__)


def tree_path(path):
    """Remove what precedes the path of a proxy on the node of its actor."""
    return "/" + path.removeprefix("/node/guests/").partition("/")[2] if path.startswith("/node/guests/") else path


class Worker(Actor):
    def __init__(self, journal: str, has_resource: bool = False) -> None:
        self.journal, self.has_resource = Path(journal), has_resource
        self.handled = 0
        self.waiting, self.all_waiting = 0, trio.Event()

    def note(self, *words):
        with self.journal.open("a") as file:
            print(*words, file=file)

    @contextmanager
    def resource(self):
        try:
            yield
        except BaseException:
            self.note("rolled back")
            raise
        self.note("committed")

    async def started(self) -> None:
        self.note("started", tree_path(self.context.path), self.context.name, self.context.ref.generation)
        if self.has_resource:
            await self.context.enter(self.resource())

    async def restarting(self, cause) -> None:
        self.note("restarting", name_of(cause))

    async def stopping(self, reason) -> None:
        self.note("stopping", reason.kind, name_of(reason.cause))

    def obey(self, order):
        """Return the number of messages that this instance has had, which shows whether it has been replaced."""
        self.handled += 1
        self.note("handled", order.number, self.handled)
        if order.effect == "tell_self":
            self.context.ref.tell(Worker.plain(Order(-order.number)))
        elif order.effect:
            getattr(self.context, order.effect)()
        match order.ending:
            case "decline":
                raise Declined
            case "crash":
                raise Crash
            case "crash_in_group":
                raise ExceptionGroup("tasks", [Crash()])
            case "crash_otherwise":
                raise LookupError
        return self.handled

    @method
    def ping(self) -> None:
        pass

    @method(raises=Declined)
    def plain(self, order: Order) -> int:
        return self.obey(order)

    @method(raises=Declined)
    async def slow(self, order: Order) -> int:
        await trio.sleep(POLL)
        return self.obey(order)

    @method(shield=False)
    async def hang(self, order: Order) -> None:
        self.note("waiting", order.number)
        try:
            await trio.sleep_forever()
        finally:
            self.note("cancelled", order.number)

    @method(shield=True)
    async def wait_for_file(self, order: Order) -> None:
        self.note("waiting", order.number)
        while not self.journal.with_suffix(f".{order.number}").exists():  # noqa: ASYNC110
            await trio.sleep(POLL)
        self.obey(order)

    @method(raises=Declined)
    async def items(self, order: Order) -> AsyncIterator[int]:
        try:
            yield 1
            yield 2
            yield self.obey(order)
        finally:
            self.note("closed", order.number)

    @method(concurrent=GROUP, raises=Declined)
    async def together(self, order: Order, is_last: bool) -> int:
        """Wait for the other calls of the group. One of them obeys, and a crash cancels the rest."""
        self.waiting += 1
        if self.waiting < GROUP:
            await self.all_waiting.wait()
        else:
            self.all_waiting.set()
            self.waiting, self.all_waiting = 0, trio.Event()
        if is_last:
            return self.obey(order)
        if order.ending.startswith("crash"):
            await trio.sleep_forever()
        return 0

    @batched(GROUP, linger=60, raises=Declined)
    async def rows(self, orders: list[Order]) -> list[int]:
        return [self.obey(orders[-1])] * len(orders)
