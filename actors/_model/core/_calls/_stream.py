"""The consumer's side of a stream: the object that `Ref.stream` returns.

Rejected: A nursery or a task on this side. Without one, the block may be inside an async generator, works on asyncio,
and raises no exception group. Only a tracer gets a task, because it must await the whole stream.
"""

from collections.abc import Awaitable, Callable, Sized
from typing import Any, Self, final

import sniffio
import trio
from trio.lowlevel import (
    cancel_shielded_checkpoint,
    checkpoint_if_cancelled,
    current_task,
    enable_ki_protection,
    in_trio_task,
)

from actors._errors import ActorError, ActorStopped, MailboxFull
from actors._model.core._current import CANCELLABLE_TASK, current_cell
from actors._model.core._deadlock import begin_ask, end_ask
from actors._model.core._execution import execution_of
from actors._model.core._internals import queue_of
from actors._model.core._open_scopes import uncancelled_task
from actors._model.core._raises import declared_for, log_unreceived
from actors._model.core._sigterm import withhold
from lifecycle._util._error_observers import report_received
lazy from actors._model.core._ref import Ref
lazy from actors._model.stopping._intake import Intake
lazy from actors.aio._streams import enter_from_asyncio, next_on_asyncio
lazy from lifecycle import TaskHandle

from ._readers import Reader, acquire_reader
from ._stream_ask import StreamAsk
lazy from ._traced_stream import offer_traced

type Successor = Callable[[Ref[Any], ActorStopped], Ref[Any] | None]


@final
class Stream[T]:
    """The items of a streaming method. The methods with an underscore also serve consumers outside the Trio run.

    `choose` returns the recipient. `successor` returns the next one, if that has stopped before the request has begun.
    """

    __slots__ = (
        "_choose", "_message", "_nurseries", "_ref", "_runner", "_source", "_successor", "_task", "ask_", "is_entered_",
        "reader_",
    )  # fmt: skip

    _ref: Ref[Any]

    def __init__(
        self, message: object, choose: Callable[[], Awaitable[Ref[Any]]], successor: Successor | None = None
    ) -> None:
        if not execution_of(type(message)).streams:
            name = type(message).__qualname__
            raise TypeError(f"{name} is not an async generator method, so it has no stream. Use ask({name}(...)).")
        self._message, self._choose, self._successor = message, choose, successor
        self.is_entered_ = False
        self.ask_: StreamAsk | None = None
        """Set while the block is open."""
        self.reader_: Reader | None = None
        self._task: object = self
        """The task that has read last. The initial value is no task, and differs from None."""
        self._nurseries: Sized = ()
        self._runner: object = None
        self._source: TaskHandle[object] | None = None

    def __repr__(self) -> str:
        return f"<stream of {type(self._message).__qualname__}>"

    # -- the block

    async def __aenter__(self) -> Self:
        if not in_trio_task():
            await enter_from_asyncio(self)
            return self
        self.enter_(current_task())
        try:
            await self.open_()
        except BaseException:
            self.release_reader_()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close_()
        self.release_reader_()

    def enter_(self, task: object) -> None:
        """Begin the block in the running task, which may belong to any loop."""
        if self.is_entered_:
            raise RuntimeError("A stream can be entered only once. Call stream() again.")
        self.is_entered_ = True
        self.read_in_(task)

    def read_in_(self, task: object) -> bool:
        """Make the running task the reader, and return whether that is a change. Then call `update_reader_`."""
        if task is self._task:
            return False
        if self.ask_ is not None and not self.ask_.demand.done:
            raise trio.BusyResourceError("Another task is already reading this stream")
        reader = acquire_reader(task)
        self.release_reader_()
        self._task, self.reader_, self._nurseries = task, reader, reader.nurseries_of(task)
        return True

    def update_reader_(self) -> None:
        """Complete `read_in_`, in the system's thread."""
        if self.ask_ is not None and self.reader_ is not None:
            self.ask_.move_to(self.reader_)

    def release_reader_(self) -> None:
        """End the block for the task that has read last."""
        reader, self.reader_, self._task, self._nurseries = self.reader_, None, self, ()
        if reader is not None:
            reader.release()

    async def open_(self) -> None:
        """Send the request, in the system's run."""
        await checkpoint_if_cancelled()
        try:
            await self._send(await self._choose())
        except ActorError as error:
            await withhold(error)  # noqa: ASYNC120
            raise

    async def _send(self, ref: Ref[Any]) -> None:
        while True:
            try:
                return await self._offer(ref)
            except (ActorStopped, MailboxFull) as error:  # A retry needs the receiver to run first.
                if (successor := self._successor_of(ref, error)) is None:
                    await queue_of(ref).slice.charge_request()  # noqa: ASYNC120 (shielded)
                    raise
            ref = successor

    def _successor_of(self, ref: Ref[Any], error: BaseException | None) -> Ref[Any] | None:
        if self._successor is None or not isinstance(error, ActorStopped):
            return None
        successor = self._successor(ref, error)
        if error.pass_on_ == "once":
            self._successor = None
        return successor

    @enable_ki_protection
    async def _offer(self, ref: Ref[Any]) -> None:
        box, asker, reader = queue_of(ref).route(self._message), current_cell(), self.reader_
        cell, intake = box.cell, box.cell.system.shutdown_.intake
        cell.check_thread()
        if box.is_gated and not box.closed:
            self._source = await intake.before_request(cell, asker)
        if reader is None:
            raise trio.ClosedResourceError("The stream's `async with` block has been left")
        ask = StreamAsk(self._message, asker, cell, reader)
        ask.source, item = CANCELLABLE_TASK.get(), (self._message, asker, ask)

        def offer() -> None:
            if box.closed:
                box.check_late_request(item)
            if not box.offer(item):
                box.add_blocked_send(item)
            if ask.is_open:  # The overflow policy may have dropped it.
                ask.register()
            self.ask_, self._ref, self._runner = ask, ref, box.slice.runner

        try:
            if self.may_block_others_ and begin_ask(asker, ask, current_task()):
                end_ask(ask)  # Only a wait for an item blocks, but a deadlock that is certain should send nothing.
            if (tracer := cell.system.tracer) is None:
                offer()
            else:
                await offer_traced(tracer, ask, offer)
        except BaseException:
            self.close_()
            self._end_request(intake)
            raise
        if box.is_gated:
            intake.limit_stream(ask)
        if not ask.is_open:
            await box.slice.charge_request()

    @enable_ki_protection
    def close_(self) -> None:
        """Cancel the request unless it has ended, in the system's thread."""
        ask, self.ask_ = self.ask_, None
        if ask is None:
            return
        ask.items.clear()
        self._end_request(ask.cell.system.shutdown_.intake)
        if ask.error is not None and isinstance(ask.error, declared_for(ask.message)) and not ask.abandoned:
            log_unreceived(ask.cell, type(ask.message), ask.error)
        ask.abandon()

    def _end_request(self, intake: Intake) -> None:
        source, self._source = self._source, None
        if source is not None:
            intake.after_request(source)

    # -- reading

    def __aiter__(self) -> Self:
        if not self.is_entered_:
            raise TypeError("Enter the stream first: `async with ref.stream(...) as items: async for item in items`.")
        return self

    async def __anext__(self) -> T:
        ask, task = self.ask_, uncancelled_task(self._runner)
        if ask is None or task is not self._task:
            # Outside Trio, `in_trio_task` alone is slow.
            if ask is not None and not (sniffio.thread_local.name == "trio" and in_trio_task()):
                return await next_on_asyncio(self)
            ask = self.open_ask_()
            await checkpoint_if_cancelled()
            ask.cell.check_thread()
            if self.read_in_(task := current_task()):
                self.update_reader_()
        ask.reader.nurseries = len(self._nurseries)
        if (ask.owes_mark or not ask.items) and ask.request_item(task):
            await cancel_shielded_checkpoint()
            ask.cell.system.slice.renew()
        if not ask.items:
            await self.wait_()
            return self.take_()
        value: T
        value, ask.owes_mark = ask.items.popleft()
        return value

    def open_ask_(self) -> StreamAsk:
        """Return the request. Raise `trio.ClosedResourceError` outside the block."""
        if self.ask_ is None:
            raise trio.ClosedResourceError("A stream can be read only inside its `async with` block")
        return self.ask_

    @property
    def may_block_others_(self) -> bool:
        """Whether a wait for this stream can be part of a deadlock, because an actor or another stream then waits."""
        reader = self.reader_
        if reader is None or reader.outer is not None or current_cell() is not None:
            return True
        return len(reader.streams) > (self.ask_ in reader.streams)

    @property
    def _may_be_passed_on(self) -> bool:
        """Whether the request has failed in a way that `wait_` may repair."""
        ask = self.ask_
        return self._successor is not None and ask is not None and ask.error is not None and not ask.has_begun

    async def wait_(self) -> None:
        """Wait for an item or the end, in the system's run. A cancellation leaves the stream as it is."""
        while not (ask := self.open_ask_()).items:
            if ask.is_open:
                if not ask.demand.done:
                    raise trio.BusyResourceError("Another task is already reading this stream")
                is_tracked = self.may_block_others_ and begin_ask(current_cell(), ask, current_task())
                try:
                    ask.demand.renew()
                    await ask.demand.wait()
                finally:
                    if is_tracked:
                        end_ask(ask)
            elif self._may_be_passed_on and (successor := self._successor_of(self._ref, ask.error)) is not None:
                self._end_request(ask.cell.system.shutdown_.intake)
                try:
                    await self._send(successor)
                except BaseException as error:
                    self.ask_ = ask  # The block is still open, and a further read raises the first error.
                    await withhold(error)  # noqa: ASYNC102 (it does not wait after a cancellation)
                    raise
            else:
                if ask.error is not None:
                    await withhold(ask.error)
                return

    def take_(self) -> T:
        """Return the next item or raise the end, after `wait_`. This is safe in any thread."""
        ask = self.open_ask_()
        if not ask.items:
            report_received(ask.error, ask.sender)
            ask.result()
            raise StopAsyncIteration
        value: T
        value, ask.owes_mark = ask.items.popleft()
        return value
