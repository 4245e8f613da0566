"""A child process that runs producers and consumers on command.

It reports each message before settling it, so the parent's record is complete even after a kill.
"""

import logging
import os
import sys
import time
import traceback
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection
from typing import Any, Literal, TypeVar

import attrs
import trio

from actors.mq import (
    ChannelClient,
    ChannelClosed,
    ChannelError,
    Consumer,
    DeliveryEnded,
    Message,
    Producer,
    open_channels,
)
from actors.testing import eventually
from leases import LeasesError, StoreLimits

TTL = 3
"""Seconds."""
LIMITS = StoreLimits(min_ttl=2)
POISON = b"poison"

What = Literal["put", "handed", "done", "closed", "logged"]
E = TypeVar("E", Producer, Consumer)


@attrs.frozen
class Setup:
    """The name and store URLs of a process."""

    name: str
    store: str
    payload: str


@attrs.frozen
class Command:
    """A numbered call of a `Worker` method."""

    number: int
    name: str
    arguments: dict[str, Any]


@attrs.frozen
class Answer:
    """The result of a command: a value, or an error's class name and reason."""

    number: int
    value: Any = None
    error: str = ""
    reason: str = ""


@attrs.frozen
class Event:
    """A message event, a log record, or an endpoint closing itself (`message` is then the reason).

    `place` identifies an ordered stream: one producer in one sub-channel. `at` uses a clock common to all processes.
    """

    what: What
    message: str
    place: str = ""
    deliveries: int = 0
    id: str = ""
    moved: frozenset[str] = frozenset()  # ids of messages that have moved to another consumer, or are about to
    at: float = attrs.field(factory=time.monotonic)


class Worker:
    """The commands that a child accepts. They refer to producers and consumers by name."""

    def __init__(
        self, name: str, kv: ChannelClient, tell: Callable[[Event | Answer], None], nursery: trio.Nursery
    ) -> None:
        self.name = name
        self.kv = kv
        self.tell = tell
        self.nursery = nursery
        self.producers: dict[str, Producer] = {}
        self.consumers: dict[str, Consumer] = {}
        self.put_by: dict[str, int] = {}
        self.putting: dict[str, trio.Event] = {}  # set when a keep_putting loop ends
        self.in_hand: deque[Message] = deque()

    def say(self, what: What, message: str, place: str = "", deliveries: int = 0) -> None:
        self.tell(Event(what, message, place, deliveries))

    async def obey(self, order: Command) -> None:
        try:
            value = await getattr(self, order.name)(**order.arguments)
        except (ChannelError, LeasesError) as error:
            answer = Answer(order.number, error=type(error).__name__, reason=getattr(error, "reason", ""))
        else:
            answer = Answer(order.number, value)
        self.tell(answer)

    # -- producers and consumers

    async def produce(self, channel: str | int = "jobs", name: str = "", **options: Any) -> tuple[int, str]:
        """Open a producer, and return its channel and member ids."""
        return self._opened(self.producers, name, await self.kv.open_producer(channel, **options))

    async def consume(self, channel: str | int = "jobs", name: str = "", **options: Any) -> tuple[int, str]:
        """Open a consumer, and return its channel and member ids."""
        return self._opened(self.consumers, name, await self.kv.open_consumer(channel, **options))

    def _opened(self, table: dict[str, E], name: str, opened: E) -> tuple[int, str]:
        table[name] = opened
        return opened.channel, opened.member

    async def close(self, name: str = "") -> None:
        """Close the named endpoint after its current put."""
        if name in self.producers:
            producer = self.producers.pop(name)
            if name in self.putting:
                await self.putting.pop(name).wait()
            await producer.aclose()
        if name in self.consumers:
            await self.consumers.pop(name).aclose()

    async def lost(self) -> None:
        """Wait until the deliveries of all unsettled messages have ended."""
        await eventually(lambda: not any(message.is_in_flight for message in self.in_hand), within=30)

    # -- putting

    async def put(self, count: int = 1, name: str = "", times: int = 0) -> None:
        """Put messages sequentially.

        Each holds its name, repeated `times`; by default every fourth goes to the payload store.
        """
        for _ in range(count):
            number = self.put_by.get(name, 0)
            self.put_by[name] = number + 1
            message = f"{self.name}{name}/{number}"
            copies = times or (2000 if number % 4 == 3 else 1)
            await self.producers[name].put(message.encode() * copies, headers={"name": message, "times": copies})
            self.say("put", message)

    async def put_poison(self, name: str = "") -> None:
        """Put a message that kills its consumer's process."""
        await self.producers[name].put(POISON, headers={"name": "poison", "times": 0})

    async def keep_putting(self, pause: float = 0.0, name: str = "", times: int = 0) -> None:
        """Put messages until the producer is closed."""
        self.putting[name] = trio.Event()
        self.nursery.start_soon(self._put_on, pause, name, times, self.putting[name])

    async def _put_on(self, pause: float, name: str, times: int, over: trio.Event) -> None:
        try:
            while name in self.producers:
                await self.put(name=name, times=times)
                await trio.sleep(pause)
        except ChannelClosed as error:
            if name in self.producers:
                self.say("closed", error.reason)
        finally:
            over.set()

    # -- getting

    async def get(self, count: int = 1, name: str = "") -> list[str]:
        """Get messages without settling them."""
        got = [await self._get(name) for _ in range(count)]
        self.in_hand += got
        return [_name(message) for message in got]

    async def _get(self, name: str) -> Message:
        message = await self.consumers[name].get()
        if message.payload == POISON:
            if message.fate is None:
                os._exit(1)
        elif message.payload != _name(message).encode() * int(str(message.headers["times"])):
            raise AssertionError(f"{message} has another message's content: {message.payload!r:.80}")
        # A message that was chosen for a move is overtaken even if its consumer dies before the move is written.
        feed = message.feed
        moved = frozenset(one.origin.id for one in (message._item, *feed.writer.unwritten(feed.backlog)) if one.origin)
        self.tell(Event("handed", _name(message), message.id.rpartition("/")[0], message.deliveries, message.id, moved))
        return message

    async def ack(self, count: int = 1) -> None:
        """Acknowledge the oldest messages in flight."""
        for _ in range(count):
            await self._ack(self.in_hand.popleft())

    async def _ack(self, message: Message) -> None:
        await message.ack()  # not a checkpoint, so the event is reported before the ack is stored
        self.say("done", _name(message))

    async def flush(self, name: str = "") -> None:
        """Wait until the acks are stored."""
        await self.consumers[name].flush()

    async def keep_working(self, pause: float = 0.0, name: str = "") -> None:
        """Acknowledge messages until the consumer is closed."""
        self.nursery.start_soon(self._work_on, pause, name)

    async def _work_on(self, pause: float, name: str) -> None:
        try:
            while name in self.consumers:
                message = await self._get(name)
                if pause:
                    await trio.sleep(pause)
                with suppress(DeliveryEnded):
                    await self._ack(message)
        except ChannelClosed as error:
            if name in self.consumers:
                self.say("closed", error.reason)


def _name(message: Message) -> str:
    return str(message.headers["name"])


# -- entry point


def main(setup: Setup, line: Connection) -> None:
    """Run until the parent sends None or disconnects, then close gracefully."""
    # When the shell that started the tests exits while a process is stopped, the kernel sends SIGHUP and SIGCONT to
    # that process's whole, now orphaned, group. A separate group is orphaned only when the fork server exits.
    os.setpgid(0, 0)
    handler, log = logging.Handler(), logging.getLogger("tenure")
    handler.emit = lambda record: line.send(Event("logged", record.getMessage()))  # type: ignore[method-assign]
    log.addHandler(handler)
    try:
        trio.run(_live, setup, line)
    except BaseException:  # noqa: ASYNC103 (nobody is left who could catch it)
        line.send(traceback.format_exc())
        sys.exit(1)


async def _live(setup: Setup, line: Connection) -> None:
    async with (
        open_channels(setup.store, payload=setup.payload, instance=setup.name, limits=LIMITS) as kv,
        trio.open_nursery() as nursery,
    ):
        worker = Worker(setup.name, kv, line.send, nursery)
        while (order := await _next(line)) is not None:
            nursery.start_soon(worker.obey, order)
        nursery.cancel_scope.cancel()


async def _next(line: Connection) -> Command | None:
    await trio.lowlevel.wait_readable(line.fileno())
    try:
        order: Command | None = line.recv()
    except EOFError, ConnectionResetError:
        return None
    return order
