"""Read the stream of an actor from asyncio, or from another thread."""

import asyncio
from collections.abc import Callable
from threading import get_ident
from typing import Self, final

from trio.lowlevel import current_task, in_trio_task

lazy from actors._model.core._calls._stream import Stream
lazy from actors._model.core._calls._stream_ask import StreamAsk

from ._ask import EXTRA_SLICE
from ._stepped_ask import as_trio
from ._to_trio import call
lazy from ._bridge import Bridge


async def enter_from_asyncio[T](stream: Stream[T]) -> None:
    """Implement `Stream.__aenter__` on the loop that hosts the actors."""
    stream.enter_(asyncio.current_task())
    try:
        await call(stream.open_())
    except BaseException:  # A cancellation can come after the request was sent.
        stream.close_()
        stream.release_reader_()
        raise


async def next_on_asyncio[T](stream: Stream[T]) -> T:
    """Implement `Stream.__anext__` on the loop that hosts the actors."""
    ask, caller = stream.open_ask_(), asyncio.current_task()
    assert caller is not None
    slice_ = ask.cell.system.slice
    if slice_.thread != get_ident():
        ask.cell.check_thread()
    if stream.read_in_(caller):
        stream.update_reader_()
    ask.reader.is_reading = True
    try:
        # A stream that always has an item must not starve the event loop, nor outlast the cancellation of its task.
        slice_.left -= 1
        if slice_.left < 0 or slice_.clock() > slice_.end + EXTRA_SLICE or caller.cancelling():
            await asyncio.sleep(0)
            slice_.renew()
        if ask.owes_mark:
            as_trio(caller, ask.request_item, None)
        if not ask.items and ask.is_open and not stream.may_block_others_:
            await _wait_for_item(ask)
        if not ask.items and (ask.is_open or ask.error is not None):
            await call(stream.wait_())
    finally:
        ask.reader.is_reading = False
        del caller  # avoid a reference cycle between the task and its exception
    return stream.take_()


async def _wait_for_item(ask: StreamAsk) -> None:
    arrived, demand = asyncio.get_running_loop().create_future(), ask.demand
    demand.renew()
    demand.on_done = lambda: None if arrived.done() else arrived.set_result(None)
    try:
        await arrived
    finally:
        demand.done, demand.on_done = True, None
    # AnyIO does not cancel a task whose future is done, and with a fast generator this one's is in every round.
    await asyncio.sleep(0)


@final
class BridgedStream[T]:
    """The stream of an app's actor, for a consumer in another thread."""

    def __init__(self, stream: Stream[T], bridge: Bridge) -> None:
        self._stream = stream
        self._bridge = bridge

    async def __aenter__(self) -> Self:
        self._stream.enter_(_running_task())
        try:
            await self._bridge.call(self._stream.open_)
        except BaseException:
            self._close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self._close()

    def _close(self) -> None:
        self._stream.release_reader_()
        self._soon(self._stream.close_)

    def _soon(self, function: Callable[[], object]) -> None:
        self._bridge.call_soon(lambda each: each(), function)

    def __aiter__(self) -> Self:
        aiter(self._stream)
        return self

    async def __anext__(self) -> T:
        stream = self._stream
        ask = stream.open_ask_()
        if stream.read_in_(_running_task()):
            self._soon(stream.update_reader_)
        if ask.owes_mark:
            ask.owes_mark = False
            self._soon(ask.acknowledge)
        if not ask.items:  # The call only waits, so a cancellation cannot lose its result.
            await self._bridge.call(stream.wait_)
        return stream.take_()


def _running_task() -> object:
    return current_task() if in_trio_task() else asyncio.current_task()
