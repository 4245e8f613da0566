"""A minimal server around one store, without blocking reserves."""

from collections.abc import Iterator

import trio
import trio.testing

from actors.tubes import _replies as protocol
from actors.tubes._job_store._tube import ClientState
from tests.actors.tubes._invariants import check
from transport._beanstalk import (
    Command,
    CommandParser,
    Ignore,
    ListTubes,
    ListTubesWatched,
    ListTubeUsed,
    Quit,
)

from ._harness import StoreHarness


class MinimalServer:
    """A server for in-memory streams, running in the test's nursery."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self._room = StoreHarness()
        self._clients: set[ClientState] = set()

    async def connect(self) -> trio.StapledStream[trio.abc.SendStream, trio.abc.ReceiveStream]:
        """Return the client's end of a new connection."""
        near, far = trio.testing.memory_stream_pair()
        self._nursery.start_soon(self._serve, far)
        return near

    async def _serve(self, stream: trio.abc.Stream) -> None:
        store, guest, parser = self._room.store, ClientState(stream), CommandParser()
        self._clients.add(guest)
        store.use(guest, b"default")
        store.watch(guest, b"default")
        async with stream:
            while data := await stream.receive_some(65536):
                replies = b"".join(self._replies(guest, parser.receive(data)))
                if replies:
                    await stream.send_all(replies)
        self._clients.discard(guest)
        store.leave(guest)
        check(store, self._clients)

    def _replies(self, guest: ClientState, commands: list[Command]) -> Iterator[bytes]:
        store = self._room.store
        for command in commands:
            match command:
                case Quit():
                    raise AssertionError("nobody says that here")
                case ListTubes():
                    yield protocol.listing(store.tubes)
                case ListTubeUsed():
                    assert guest.used is not None
                    yield protocol.USING % guest.used.name
                case ListTubesWatched():
                    yield protocol.listing(tube.name for tube in guest.watched)
                case Ignore(name) if [tube.name for tube in guest.watched] == [name]:
                    yield protocol.NOT_IGNORED
                case _:
                    yield from self._room.executor.execute(guest, [command])
            assert not guest.is_waiting
            check(store, self._clients)
