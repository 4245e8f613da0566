"""Request and reply matching shared by the Trio link scripts."""

import sys
from abc import abstractmethod
from collections.abc import Callable, Sequence
from itertools import count

import trio
from _link import Call, Link


class TrioLink(Link):
    """A link that serializes writes and tags each with a request id. Id 0 marks a one-way message."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self._waiting: dict[int, Callable[[], object]] = {}
        self._lock = trio.StrictFIFOLock()

    async def run_concurrently(self, calls: Sequence[Call]) -> None:
        async with trio.open_nursery() as nursery:
            for call in calls:
                nursery.start_soon(call)

    @abstractmethod
    async def write(self, number: int, body: bytes) -> None:
        """Write one message. Calls must not overlap."""

    def expect(self, answered: Callable[[], object]) -> int:
        """Allocate a request id, and register `answered` as its reply callback."""
        number = next(self._numbers)
        self._waiting[number] = answered
        return number

    def answer(self, number: int) -> None:
        """Complete the request with this id."""
        self._waiting.pop(number)()

    async def ask(self, body: bytes) -> None:
        came = trio.Event()
        async with self._lock:
            await self.write(self.expect(came.set), body)
        await came.wait()

    async def send(self, body: bytes) -> None:
        async with self._lock:
            await self.write(0, body)

    async def flush(self) -> None:
        await self.ask(b"")


async def wait_for_eof() -> None:
    """Wait until standard input is closed."""
    await trio.to_thread.run_sync(sys.stdin.read)


def print_address(address: object) -> None:
    """Print the listening address for the client process."""
    print(address, flush=True)
