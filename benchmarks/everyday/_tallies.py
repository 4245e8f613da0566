"""The actor of most uses, which adds up numbers: as a class, as a function, and as a bare asyncio task."""

import asyncio
from collections.abc import Awaitable, Callable

import attrs
import trio

from actors import Actor, Call, Inbox, Request, aio, method
from benchmarks.savina._runtimes import QUEUE_SIZE


class Tally(Actor[Call["Tally"]]):
    """Each method adds a number and returns the sum. They differ in the kind of handler."""

    def __init__(self, key: object = None) -> None:
        self.sum = 0

    @method
    def add(self, number: int) -> int:
        self.sum += number
        return self.sum

    @method
    async def add_async(self, number: int) -> int:
        self.sum += number
        return self.sum

    @method
    async def add_after_trio(self, number: int) -> int:
        await trio.lowlevel.checkpoint()
        self.sum += number
        return self.sum

    @method
    async def add_after_asyncio(self, number: int) -> int:
        await aio.call_asyncio(asyncio.sleep(0))
        self.sum += number
        return self.sum


@attrs.define
class Add(Request[int]):
    """The message of `tally_function`."""

    number: int


async def tally_function(inbox: Inbox[Add]) -> None:
    """`Tally` as a function actor."""
    total = 0
    async for request in inbox:
        total += request.number
        inbox.reply(request, total)


class PlainTally:
    """A task that reads pairs of a number and an optional future from a bounded queue, until it gets None."""

    def __init__(self, handler: Callable[[int], Awaitable[object]] | None = None) -> None:
        self.sum = 0
        self.queue: asyncio.Queue[tuple[int, asyncio.Future | None] | None] = asyncio.Queue(QUEUE_SIZE)
        self.task = asyncio.create_task(self._read(handler or self.handle))

    async def handle(self, number: int) -> int:
        """The default handler."""
        self.sum += number
        return self.sum

    async def ask(self, number: int) -> int:
        """Return the handler's result."""
        future = asyncio.Future()
        await self.queue.put((number, future))
        return await future

    async def _read(self, handler: Callable[[int], Awaitable[object]]) -> None:
        while request := await self.queue.get():
            number, future = request
            result = await handler(number)
            if future is not None:
                future.set_result(result)


class SuspendingTally(PlainTally):
    """Its handler lets the event loop run once."""

    async def handle(self, number: int) -> int:
        await asyncio.sleep(0)
        self.sum += number
        return self.sum
