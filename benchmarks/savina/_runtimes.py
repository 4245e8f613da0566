"""Run a workload on Tenure or on a Python peer, which has one queue and one task or thread per actor."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, Self

import trio

from actors import open_system
from benchmarks.savina._kinds import Conversion, ConvertingSpawner, Handlers, handlers_of
from benchmarks.savina._workloads import Latch, Workload

QUEUE_SIZE: Final = 1000
"""That of Tenure's default mailbox. Pykka's is unbounded."""


class _Plain:
    """An actor without supervision, which is its own ref and context."""

    is_running = True
    put: Callable[[object], None]
    put_later: Callable[[object], Awaitable[None]]
    start: Callable[[object, Handlers], None]

    def __init__(self, host: Any) -> None:
        self.host = host

    @property
    def ref(self) -> Self:
        return self

    def stop(self) -> None:
        self.is_running = False

    async def spawn(self, body: type, *args: object) -> Self:
        actor = body(*args)
        actor.context = child = type(self)(self.host)
        child.start(actor, handlers_of(body))
        return child

    def tell(self, msg: object) -> None:
        self.put((msg, None))

    async def send(self, msg: object) -> None:
        try:
            self.put((msg, None))
        except trio.WouldBlock, asyncio.QueueFull:
            await self.put_later((msg, None))

    async def serve(self, actor: object, handlers: Handlers, receive: Callable[[], Awaitable[Any]]) -> None:
        while self.is_running:
            msg, reply = await receive()
            handler, is_async = handlers[type(msg)]
            value = await handler(actor, msg) if is_async else handler(actor, msg)
            if reply is not None:
                reply(value)


class _OnTrio(_Plain):
    def start(self, actor: object, handlers: Handlers) -> None:
        sender, receiver = trio.open_memory_channel(QUEUE_SIZE)
        self.put, self.put_later = sender.send_nowait, sender.send
        self.host.start_soon(self.serve, actor, handlers, receiver.receive)

    async def ask(self, msg: object) -> object:
        sender, receiver = trio.open_memory_channel(1)
        try:
            self.put((msg, sender.send_nowait))
        except trio.WouldBlock:
            await self.put_later((msg, sender.send_nowait))
        return await receiver.receive()


class _OnAsyncio(_Plain):
    def start(self, actor: object, handlers: Handlers) -> None:
        queue = asyncio.Queue(QUEUE_SIZE)
        self.put, self.put_later = queue.put_nowait, queue.put
        self.host.append(asyncio.create_task(self.serve(actor, handlers, queue.get)))

    async def ask(self, msg: object) -> object:
        future = asyncio.Future()
        await self.put_later((msg, future.set_result))
        return await future


def on_tenure(run: Workload, size: int, convert: Conversion | None = None) -> int:
    """Return the number of operations, as the other runtimes do. `convert` selects another kind of actor."""

    async def main() -> int:
        async with open_system() as system:
            spawner = system if convert is None else ConvertingSpawner(system, convert)
            return await run(spawner, Latch(trio.Event()), size)

    return trio.run(main)


def on_trio(run: Workload, size: int) -> int:
    """Use memory channels."""

    async def main() -> int:
        async with trio.open_nursery() as nursery:
            operations = await run(_OnTrio(nursery), Latch(trio.Event()), size)
            nursery.cancel_scope.cancel()
        return operations

    return trio.run(main)


def on_asyncio(run: Workload, size: int, start: Callable[..., int] = asyncio.run) -> int:
    """Use `asyncio.Queue`."""
    tasks: list[object] = []  # asyncio refers to its tasks only weakly.
    return start(run(_OnAsyncio(tasks), Latch(asyncio.Event()), size))


def on_uvloop(run: Workload, size: int) -> int:
    """Like `on_asyncio`, with uvloop's event loop."""
    import uvloop

    return on_asyncio(run, size, uvloop.run)


def on_pykka(run: Workload, size: int) -> int:
    """Use `ThreadingActor`. Its calls block, so no coroutine suspends."""
    import pykka

    class Thread(pykka.ThreadingActor):
        def __init__(self, actor: object, handlers: Handlers) -> None:
            super().__init__()
            self.actor, self.handlers = actor, handlers

        def on_receive(self, message: object) -> object:
            handler, is_async = self.handlers[type(message)]
            return _complete(handler(self.actor, message)) if is_async else handler(self.actor, message)

    class OnPykka(_Plain):
        def start(self, actor: object, handlers: Handlers) -> None:
            self.thread = Thread.start(actor, handlers)
            self.tell = self.thread.tell

        def stop(self) -> None:
            self.thread.stop(block=False)

        async def send(self, msg: object) -> None:
            self.tell(msg)

        async def ask(self, msg: object) -> object:
            return self.thread.ask(msg)

    try:
        return _complete(run(OnPykka(None), Latch(threading.Event()), size))
    finally:
        pykka.ActorRegistry.stop_all()


def _complete(coroutine: Coroutine[Any, Any, Any]) -> Any:
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a handler has suspended")
