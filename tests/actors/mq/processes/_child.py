"""A process with producers and consumers, which does what it is told.

Orders come in on a connection, and each is answered. What happens to messages is said at once, and before it is
settled: so a process that is killed has said all that it has done.
"""

from __future__ import annotations

import logging
import os
import sys
import time
import traceback
from collections import deque
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Literal, TypeVar

import attrs
import trio

from actors.mq import ChannelClosed, ChannelError, Consumer, DeliveryOver, KvClient, Message, Producer, open_kv_client
from actors.testing import eventually
from leases import LeasesError, StoreLimits

if TYPE_CHECKING:
    from collections.abc import Callable
    from multiprocessing.connection import Connection

TTL = 3
"""Seconds."""
LIMITS = StoreLimits(min_ttl=2)
POISON = b"poison"

What = Literal["put", "handed", "done", "closed", "logged"]
E = TypeVar("E", Producer, Consumer)


@attrs.frozen
class Setup:
    """Which stores a process uses, and what it is called."""

    name: str
    store: str
    payload: str


@attrs.frozen
class Order:
    """A method of `Worker`, and its arguments. It is answered under its number."""

    number: int
    name: str
    arguments: dict[str, Any]


@attrs.frozen
class Answer:
    """What has come of an order: a value, or the class of an error, with its reason if it has one."""

    number: int
    value: Any = None
    error: str = ""
    reason: str = ""


@attrs.frozen
class Event:
    """Something has happened to a message; or a producer or consumer has closed itself, and `message` is the reason; or
    it is what was logged.

    `place` is what has an order: a producer in a sub-channel. `at` is by a clock that all processes share.
    """

    what: What
    message: str
    place: str = ""
    deliveries: int = 0
    is_moved: bool = False
    at: float = attrs.field(factory=time.monotonic)


class Worker:
    """What a process can be told. Its producers and consumers have names of their own."""

    def __init__(self, name: str, kv: KvClient, tell: Callable[[Event | Answer], None], nursery: trio.Nursery) -> None:
        self.name = name
        self.kv = kv
        self.tell = tell
        self.nursery = nursery
        self.producers: dict[str, Producer] = {}
        self.consumers: dict[str, Consumer] = {}
        self.put_by: dict[str, int] = {}
        self.putting: dict[str, trio.Event] = {}  # those that do so until they are closed; set when they have ended
        self.in_hand: deque[Message] = deque()

    def say(self, what: What, message: str, place: str = "", deliveries: int = 0) -> None:
        self.tell(Event(what, message, place, deliveries))

    async def obey(self, order: Order) -> None:
        try:
            value = await getattr(self, order.name)(**order.arguments)
        except (ChannelError, LeasesError) as error:
            answer = Answer(order.number, error=type(error).__name__, reason=getattr(error, "reason", ""))
        else:
            answer = Answer(order.number, value)
        self.tell(answer)

    # ---------------------------------------------------------------- producers and consumers

    async def produce(self, channel: str | int = "jobs", name: str = "", **options: Any) -> tuple[int, str]:
        """Open a producer; its channel, and which member it is."""
        return self._opened(self.producers, name, await self.kv.open_producer(channel, **options))

    async def consume(self, channel: str | int = "jobs", name: str = "", **options: Any) -> tuple[int, str]:
        """Open a consumer; the same."""
        return self._opened(self.consumers, name, await self.kv.open_consumer(channel, **options))

    def _opened(self, table: dict[str, E], name: str, opened: E) -> tuple[int, str]:
        table[name] = opened
        return opened.channel, opened.member

    async def close(self, name: str = "") -> None:
        """Close what has this name. What it is putting is put before."""
        if name in self.producers:
            producer = self.producers.pop(name)
            if name in self.putting:
                await self.putting.pop(name).wait()
            await producer.aclose()
        if name in self.consumers:
            await self.consumers.pop(name).aclose()

    async def closed(self, name: str = "") -> None:
        """Wait until the consumer of this name is closed, and do nothing about it."""
        await eventually(lambda: self.consumers[name].is_closed, within=30)

    # ---------------------------------------------------------------- putting

    async def put(self, count: int = 1, name: str = "", times: int = 0) -> None:
        """Put so many messages, each when the one before is put. In each is its name, so many `times`; by default,
        every fourth is too large for the coordination store."""
        for _ in range(count):
            number = self.put_by.get(name, 0)
            self.put_by[name] = number + 1
            message = f"{self.name}{name}/{number}"
            copies = times or (2000 if number % 4 == 3 else 1)
            await self.producers[name].put(message.encode() * copies, headers={"name": message, "times": copies})
            self.say("put", message)

    async def put_poison(self, name: str = "") -> None:
        """Put a message that kills who gets it."""
        await self.producers[name].put(POISON, headers={"name": "poison", "times": 0})

    async def keep_putting(self, pause: float = 0.0, name: str = "", times: int = 0) -> None:
        """From now on, until it is closed."""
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

    # ---------------------------------------------------------------- getting

    async def get(self, count: int = 1, name: str = "") -> list[str]:
        """Get so many messages, and keep them in hand."""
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
        place, is_moved = message.id.rpartition("/")[0], message._item.origin is not None
        self.tell(Event("handed", _name(message), place, message.deliveries, is_moved))
        return message

    async def ack(self, count: int = 1) -> None:
        """So many of those in hand are done, the first first."""
        for _ in range(count):
            await self._ack(self.in_hand.popleft())

    async def _ack(self, message: Message) -> None:
        await message.ack()  # which is no checkpoint: nothing is written before it is said
        self.say("done", _name(message))

    async def flush(self, name: str = "") -> None:
        """Wait until what is done is written."""
        await self.consumers[name].flush()

    async def keep_working(self, pause: float = 0.0, name: str = "") -> None:
        """From now on do what comes, until it is closed."""
        self.nursery.start_soon(self._work_on, pause, name)

    async def _work_on(self, pause: float, name: str) -> None:
        try:
            while name in self.consumers:
                message = await self._get(name)
                if pause:
                    await trio.sleep(pause)
                with suppress(DeliveryOver):
                    await self._ack(message)
        except ChannelClosed as error:
            if name in self.consumers:
                self.say("closed", error.reason)


def _name(message: Message) -> str:
    return str(message.headers["name"])


# ---------------------------------------------------------------- its main


def main(setup: Setup, line: Connection) -> None:
    """Live until the other end of the line says None, or is gone; then close everything in good order."""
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
        open_kv_client(setup.store, payload=setup.payload, instance=setup.name, limits=LIMITS) as kv,
        trio.open_nursery() as nursery,
    ):
        worker = Worker(setup.name, kv, line.send, nursery)
        while (order := await _next(line)) is not None:
            nursery.start_soon(worker.obey, order)
        nursery.cancel_scope.cancel()


async def _next(line: Connection) -> Order | None:
    await trio.lowlevel.wait_readable(line.fileno())
    try:
        order: Order | None = line.recv()
    except (EOFError, ConnectionResetError):
        return None
    return order
