"""`AppTopic`, and the iterator of one subscriber."""

from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from threading import get_ident
from typing import Any, Final, final
lazy import asyncio

import msgspec
import trio

from actors._errors import InvalidSetting
from actors._jobs.registry._definition import check_name
from actors._model.core._current import current_cell
from actors.entities._for_app import MAX_KEY_BYTES, MAX_VALUE_BYTES, encode_text
from transport.wire._values import ValueCodec, check_size
lazy from actors._jobs.client._route import Route

lazy from ._topic_feed import TopicFeed

MAX_MESSAGE_BYTES: Final = 65_536


@final
class AppTopic[T]:
    """Live updates from entities to subscribers in all of an app's processes, as returned by `App.topic`.

    A subscribing process reads all of the topic's messages once, however many subscribers it has. Between machines, a
    message takes up to a second, unless you give the app an `address`.

    One process relays the messages of all topics, so they wait during that process's failover. If the relay falls
    behind, handlers that publish in that process wait for up to a second, so that it can catch up.

    Example::

        from actors.entities import Entity

        app = App("chat", "embedded:")
        rooms = app.topic("rooms", str)

        @app.entity
        class Room(Entity[Call["Room"], int]):
            @method
            def say(self, text: str) -> None:
                self.publish(rooms, text)

        async with app.open(), rooms.subscribe("lobby") as lines:
            await app.ref(Room, "lobby").send(Room.say("hello"))
            assert await anext(lines) == "hello"
    """

    def __init__(self, route: Route, name: str, message_type: object, /) -> None:
        self._route = route
        self._name = check_name("topic", name)
        try:
            self._codec = ValueCodec(message_type, MAX_MESSAGE_BYTES)
        except ValueError as error:
            raise InvalidSetting(f"Cannot serialize the messages of topic {name!r}: {error}") from None
        if omitted := self._codec.omitted_fields:
            raise InvalidSetting(f"Topic {name!r} would not deliver {omitted[0]}, because it has init=False")

    def __repr__(self) -> str:
        return f"<AppTopic {self._name} of app {self._route.registry.name}>"

    @property
    def name(self) -> str:
        """The name under which its messages are stored."""
        return self._name

    @asynccontextmanager
    async def subscribe(self, key: str, /) -> AsyncGenerator[AsyncIterator[T]]:
        """Receive what entities publish under `key` during an `async with` block, on Trio or asyncio.

        The iterator yields each message that commits after the block was entered, once, in the order of its entity.
        Cancelling a wait for the next message loses nothing.

        **The iteration ends when it would otherwise miss a message**: it is 1,000 messages behind, the process has lost
        its connection to the store, a message does not match the topic's type, or the app is stopping. To
        resynchronize, subscribe again, and then read the entity's state.

        An app stops after the actors of a system that has entered it, so it cannot end their subscriptions by stopping.
        Once that system is shutting down, each of them lasts for 2 s, or a quarter of its shutdown timeout if that is
        less, so that its backlog can still wait for a message. A loop that subscribes again should check
        `System.stopping`.

        Raises:
            RuntimeError: The app is not running in this process.
            SystemStopped: The app is stopping.
            trio.TooSlowError: The store was unavailable for 30 s.
            TypeError, ValueError: `key` is not a string of up to 1024 bytes.
        """
        encoded = encode_text("A topic key", key, MAX_KEY_BYTES)
        running = self._route.require_started(f"topic({self._name!r}).subscribe()")
        feed: TopicFeed | None = running.feeds.get(self._name)
        if feed is None:
            raise RuntimeError(
                f"The topics of app {running.registry.name!r} have not started yet. Subscribe in an actor."
            )
        subscriber = Subscriber(encoded, self._codec.decode, partial(running.bridge.call_soon, feed.warn_unreadable))
        try:
            await running.bridge.call(partial(feed.join, subscriber, current_cell()))
            yield subscriber
        finally:
            subscriber.abort()
            running.bridge.call_soon(feed.leave, subscriber)

    @property
    def outbox_(self) -> str:
        """The name of the outbox of its app's topics."""
        return self._route.registry.topic_outbox

    def for_outbox_(self, key: bytes, message: T) -> bytes:
        """Return a message with its key, as it is stored. Raises `TypeError` and `ValueError`."""
        check_size(message, MAX_VALUE_BYTES)  # Below that, the exact size is cheap to find.
        try:
            data = self._codec.encode(message, is_limited=False)
        except ValueError as error:
            raise TypeError(f"Cannot publish {type(message).__name__} to topic {self._name!r}: {error}") from None
        if len(data) > MAX_MESSAGE_BYTES:
            raise ValueError(
                f"A message of topic {self._name!r} must be at most {MAX_MESSAGE_BYTES} bytes (got {len(data)}). "
                "Publish a notice, and let subscribers ask for the data."
            )
        return msgspec.msgpack.encode((key, data))


@final
class Subscriber:
    """A buffer that the app's thread fills, and that one task at a time reads, on any event loop."""

    __slots__ = ("_decode", "_on_unreadable", "_waiter", "has_ended", "key", "messages")

    def __init__(self, key: bytes, decode: Callable[[bytes], Any], on_unreadable: Callable[[Exception], None]) -> None:
        self.key = key
        self.messages: deque[bytes] = deque()
        self.has_ended = False
        """Whether no more messages will be added."""
        self._decode = decode
        self._on_unreadable = on_unreadable
        self._waiter: tuple[int, Callable[[Callable[[], None]], object], Callable[[], None]] | None = None
        """The reader's thread, a function that makes a call there, and the call that wakes the reader."""

    def wake(self) -> None:
        """Let the reader see a change."""
        if (waiter := self._waiter) is not None:
            thread, call_soon, wake = waiter
            if thread == get_ident():
                wake()
            else:
                with suppress(RuntimeError):  # Its event loop has ended.
                    call_soon(wake)

    def end(self) -> None:
        """End the iteration after the buffered messages."""
        self.has_ended = True
        self.wake()

    def abort(self) -> None:
        """End the iteration now. Another thread may still append a message, so the buffer must take none."""
        self.messages = deque(maxlen=0)
        self.end()

    def __aiter__(self) -> Subscriber:
        return self

    async def __anext__(self) -> Any:
        if self._waiter is not None:
            raise RuntimeError("Another task is already waiting on this subscription. Subscribe once for each task.")
        if self.messages and trio.lowlevel.in_trio_task():
            await trio.lowlevel.checkpoint()
        while not (self.messages or self.has_ended):
            await self._wait()
        if messages := self.messages:
            try:
                return self._decode(messages.popleft())
            except ValueError as error:
                self.abort()
                self._on_unreadable(error)
        raise StopAsyncIteration

    async def _wait(self) -> None:
        event: Any
        if trio.lowlevel.in_trio_task():
            event = trio.Event()
            self._waiter = get_ident(), trio.lowlevel.current_trio_token().run_sync_soon, event.set
        else:
            event = asyncio.Event()
            self._waiter = get_ident(), asyncio.get_running_loop().call_soon_threadsafe, event.set
        try:
            if not (self.messages or self.has_ended):  # Another thread may have found no waiter to wake.
                await event.wait()
        finally:
            self._waiter = None
