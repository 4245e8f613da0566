"""An actor that owns an outgoing WebSocket connection, and reconnects when it breaks or falls silent.

    python -m examples.feed_client

The program starts its own server on loopback. That is down at first, is restarted later, and finally stops sending.
"""

import itertools
import logging
import socket
import sys

import trio
from trio_websocket import ConnectionClosed, WebSocketRequest, WebSocketServer, open_websocket_url

import actors
from actors import Actor, ActorStopped, Call, Child, Inbox, Ref, System, handles, keep_restarting, method

TIMEOUT = 1.0
"""Seconds for connecting, sending and closing, and of silence after which the connection counts as dead."""


class FeedClient(Actor[Call["FeedClient"] | str]):
    """Sends each `str` to the server, and passes its messages on. Each instance has one connection."""

    def __init__(self, url: str, subscribers: set[Ref[str]]) -> None:
        self.url = url
        self.subscribers = subscribers  # It is an argument, so that it outlasts a restart.

    async def __call__(self, inbox: Inbox[Call[FeedClient] | str], /) -> None:
        inbox.ready()  # Now a failure of the first connection is a crash, which the supervisor retries.
        await super().__call__(inbox)

    async def started(self) -> None:
        connect = open_websocket_url(self.url, connect_timeout=TIMEOUT, disconnect_timeout=TIMEOUT)
        self.connection = await self.context.enter(connect)
        self.context.start_soon(self.read)

    async def read(self) -> None:
        """Any error here crashes the actor, which closes the connection and restarts."""
        while True:
            with trio.fail_after(TIMEOUT):
                data = await self.connection.get_message()
            text = data if isinstance(data, str) else data.decode()
            # The mailbox outlasts a restart. Unlike a `send`, an `ask` ends with this task, so no input becomes stale.
            await self.context.ref.ask(FeedClient.receive(text))

    @method
    async def receive(self, text: str) -> None:
        """Pass a message from the server to the subscribers."""
        for subscriber in list(self.subscribers):
            try:
                await subscriber.send(text)
            except ActorStopped:  # A crash would disconnect the other subscribers.
                self.subscribers.remove(subscriber)

    @method
    def subscribe(self, ref: Ref[str]) -> None:
        """Send each message from the server to `ref`."""
        self.subscribers.add(ref)

    @handles(str)
    async def send(self, text: str) -> None:
        with trio.fail_after(TIMEOUT):
            await self.connection.send_message(text)


async def serve(listener: socket.socket, name: str, count: int) -> None:
    """Send `count` messages to each client, and then nothing. Print what the clients send."""

    async def handle(request: WebSocketRequest) -> None:
        connection, number = await request.accept(), next(connections)
        try:
            for index in range(1, count + 1):
                await connection.send_message(f"{name}, connection {number}, message {index}")
            while True:
                print(f"{name} received:", await connection.get_message())
        except ConnectionClosed:
            pass

    connections = itertools.count(1)
    with trio.socket.from_stdlib_socket(listener.dup()) as own:
        own.listen()
        await WebSocketServer(handle, [trio.SocketListener(own)]).run()


async def show(inbox: Inbox[str], seen: trio.MemorySendChannel[str]) -> None:
    async for text in inbox:
        print("client received:", text)
        await seen.send(text)


async def once(inbox: Inbox[str]) -> None:
    """A subscriber that stops after its first message."""
    async for _ in inbox:
        return


async def main(system: System) -> None:
    seen, wait_seen = trio.open_memory_channel[str](100)
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))  # Until it listens, connections are refused.
        url = f"ws://127.0.0.1:{listener.getsockname()[1]}/"
        async with trio.open_nursery() as servers:
            supervision = await system.supervise(keep_restarting())
            client = await supervision.start(Child(FeedClient, url, set[Ref[str]](), name="feed"))
            client.tell(FeedClient.subscribe(await system.spawn(once)))
            client.tell(FeedClient.subscribe(await system.spawn(show, seen)))
            client.tell("a request that waited for the first connection")
            await trio.sleep(0.3)

            async with trio.open_nursery() as first:
                first.start_soon(serve, listener, "server 1", 2)
                for _ in range(2):
                    await wait_seen.receive()
                await trio.sleep(0.2)
                first.cancel_scope.cancel()

            servers.start_soon(serve, listener, "server 2", 1)
            for _ in range(2):  # The second connection follows the idle timeout.
                await wait_seen.receive()
            await supervision.stop()  # Otherwise the client would lose its connection once more.
            servers.cancel_scope.cancel()


class OneLine(logging.Formatter):
    """Omits the traceback of each failed connection."""

    def format(self, record: logging.LogRecord) -> str:
        return record.getMessage()


if __name__ == "__main__":
    logging.basicConfig()
    logging.root.handlers[0].setFormatter(OneLine())
    try:
        actors.run(main)
    except KeyboardInterrupt:
        sys.exit(130)  # the usual status after Ctrl-C, without a traceback
