"""Await Trio code from asyncio."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from inspect import isawaitable
from typing import final

import trio
from trio.lowlevel import current_task, in_trio_task, spawn_system_task

from actors._model.core._current import current_reader
from lifecycle._runtime._block import CALLERS
from lifecycle._util._fresh_context import fresh_context
lazy from actors._model.core._sigterm import is_ending_a_block, withhold

from ._guest import Completion, GuestRun
lazy from ._waiting_readers import waiting_readers


def check_awaitable(value: object, function: str) -> None:
    """Raise `TypeError` unless `value` can be awaited."""
    if not isawaitable(value):
        raise TypeError(f"aio.{function}() takes a coroutine, as in aio.{function}(fn(arg)) (got {value!r})")


def discard(awaitable: object) -> None:
    """Close a coroutine that may never have started, to prevent a "never awaited" warning."""
    if isinstance(awaitable, Coroutine):
        awaitable.close()


@final
class TrioTask[T]:
    """A Trio task owned by an asyncio task. It takes over one use of `run`, which `join` releases."""

    __slots__ = ("_done", "_error", "_run", "_scope", "_value", "is_cleaning_up", "is_withheld", "task")
    _value: T

    def __init__(self, run: GuestRun, awaitable: Awaitable[T]) -> None:
        self._run = run
        self.task: asyncio.Task[object] | None = asyncio.current_task()
        """The owner, until the Trio task ends."""
        self.is_cleaning_up: bool = self.task is not None and self.task.cancelling() > 0
        self.is_withheld: bool = False
        self._scope = trio.CancelScope()
        self._done = Completion(run.loop)
        self._error: BaseException | None = None
        readers = () if current_reader() is None else waiting_readers()
        task = spawn_system_task(self._main, awaitable, name="actors.aio", context=fresh_context())
        for reader in readers:
            reader.add_agent(task)

    async def _main(self, awaitable: Awaitable[T]) -> None:
        CALLERS[current_task()] = self
        try:
            with self._scope:
                try:
                    self._value = await awaitable
                except Exception as error:
                    await withhold(error)  # noqa: ASYNC120
                    raise
        except BaseException as exc:  # noqa: ASYNC103 (join raises it; here it would crash the whole run)
            self._error = exc
        del CALLERS[current_task()]
        self.task = None  # avoid a reference cycle between the owner and its exception
        self._done.set()

    def watch_child_tasks(self) -> Callable[[], bool]:
        """See `Caller`. A `TaskGroup` records its tasks in the call graph."""
        graphs = (asyncio.capture_call_graph(each, limit=0) for each in asyncio.all_tasks(self._run.loop))
        tasks = [graph.future for graph in graphs if graph and any(up.future is self.task for up in graph.awaited_by)]
        return lambda: not all(each.done() for each in tasks)

    def cancel(self) -> None:
        if not self.is_withheld or is_ending_a_block():
            self._scope.cancel()

    async def join(self, cancelled: BaseException | None = None) -> T:
        """Wait for the task and return its result. After `cancel`, pass the cancellation to raise.

        The task's exception takes precedence over a cancellation, so that a failure is never hidden.
        """
        cancelled = await self._done.wait(self.cancel) or cancelled
        cancelled = await self._run.release() or cancelled
        try:
            if self._error is not None:
                raise self._error
            if cancelled is not None:
                raise cancelled
            return self._value
        finally:
            self._error = cancelled = None  # break the reference cycle through the traceback


async def call[T](coroutine: Awaitable[T], /) -> T:
    """Await a Tenure or Trio coroutine from asyncio: `await aio.call(ref.ask(Get()))`.

    It runs in a new Trio task with a copy of the caller's context variables, including the trace context. Its result or
    exception is passed on unchanged. On Trio, this simply awaits `coroutine`.

    Cancelling the caller, for example with `asyncio.timeout`, cancels the coroutine and waits for its cleanup. If it
    completes anyway, its result is discarded; if it fails, its exception replaces `CancelledError`.

    Example::

        import asyncio
        from actors import aio

        async def worker(inbox: Inbox[str]) -> None:
            async for msg in inbox:
                print(msg)

        async def main() -> None:
            async with aio.open_system() as system:
                ref = await aio.call(system.spawn(worker))
                assert (await aio.call(ref.stop())).kind == "stopped"

        asyncio.run(main())
    """
    check_awaitable(coroutine, "call")
    if in_trio_task():
        return await coroutine
    try:
        run = await GuestRun.acquire()
    except BaseException:
        discard(coroutine)
        raise
    return await TrioTask(run, coroutine).join()
