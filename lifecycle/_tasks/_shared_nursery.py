"""The nursery of a group's tasks without handles, which are cancelled together or not at all."""

from collections.abc import Awaitable, Callable
from contextvars import Context, copy_context
from typing import final

import trio


@final
class SharedNursery:
    """A lazily opened nursery for tasks without handles. Sharing one cancel scope makes them cheap."""

    __slots__ = ("_nursery", "_waiting", "done", "over")

    def __init__(self) -> None:
        self.done: trio.Event = trio.Event()
        self.over: bool = False
        self._nursery: trio.Nursery | None = None
        self._waiting: list[tuple[Callable[..., Awaitable[object]], tuple[object, ...], str, Context]] = []

    async def keep(self) -> None:
        """Hold the nursery open until `done` is set."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            for fn, args, name, context in self._waiting:
                context.run(nursery.start_soon, fn, *args, name=name)
            self._waiting.clear()
            try:
                await self.done.wait()
            finally:
                # The nursery now closes with its last task, even after external cancellation. Later spawns need a new
                # one.
                self._nursery = None
                self.over = True

    def start(self, fn: Callable[..., Awaitable[object]], args: tuple[object, ...], name: str) -> None:
        """Start a task, or queue it until the nursery is open."""
        if self._nursery is not None:
            self._nursery.start_soon(fn, *args, name=name)
        else:
            self._waiting.append((fn, args, name, copy_context()))

    def kill(self) -> None:
        """Cancel the running tasks. Queued tasks check `group.killed` when they start."""
        if self._nursery is not None:
            self._nursery.cancel_scope.cancel()
