"""Run the generator of a streaming method, and pass its items to the ask.

Design: The producer *marks* an item, and waits until the consumer acknowledges the mark, which that does when it asks
for the item after it. Without `ahead=`, each item is marked. With it, only the item that completes half a window is,
and the producer waits while two marks are open. A proxy or a link only passes marks on, so it needs no buffer or count.
"""

import inspect
import logging
from collections.abc import AsyncGenerator, AsyncIterable, Callable
from contextlib import suppress
from math import inf
from typing import Any, Final, final

import trio
from trio.lowlevel import Abort, checkpoint, enable_ki_protection

from actors._model.core._execution import not_streamed
from actors._model.core._open_scopes import close_open_scopes, handler_of, innermost_scope, uncancelled_task
from actors._model.core._waits import prepare_wait, wait_again
from lifecycle import ContractViolation
from lifecycle._util._callables import resolved
from lifecycle._util._exceptions import split_cancelled
lazy from actors._model.core._reply import Ask

lazy from ._call import RunningCall

HALF_WINDOW_BYTES: Final = 256 * 1024
"""The size of the serialized items from which one is marked, however few they are."""

LINK_SLACK: Final = 400e-6
"""The seconds by which a stream to another process may exceed its time slice. Each pause makes the link write, which
costs as much as ten small items."""

MAX_UNWANTED_ITEMS: Final = 1000
"""The items that a generator may add to a full window, because it has caught a cancellation at its `yield`. They cannot
be held back: the generator would take a further timeout to mean that it has delivered the item."""

END = sentinel("END")
"""The reply that ends a stream. Any other comes from an actor that does not stream, such as one of an older release."""


@final
class Window:
    """The items by which a generator is ahead of its consumer. See `Flow`."""

    __slots__ = ("_count", "_half", "_size", "call", "is_waiting", "max_open", "open_marks", "slack")

    def __init__(self, call: RunningCall) -> None:
        ahead = call.execution.ahead
        self.call: Final = call
        self._half = (ahead + 1) // 2
        self._count = self._size = 0
        self.open_marks: int = 0
        self.max_open: Final = int(ahead > 0)
        self.slack: float = 0.0
        """`LINK_SLACK`, once an item has been serialized."""
        self.is_waiting: bool = False
        """Whether the task of the call waits for an acknowledgment."""

    def count(self, size: int, /) -> bool:
        if size:
            self._size += size
            self.slack = LINK_SLACK
        self._count += 1
        if self._count < self._half and self._size < HALF_WINDOW_BYTES:
            return False
        self._count = self._size = 0
        self.open_marks += 1
        return True

    def acknowledge(self) -> None:
        self.open_marks = max(0, self.open_marks - 1)  # A peer may acknowledge too much.
        self.wake()

    def wake(self) -> None:
        """Let the producer check again whether it must wait."""
        if self.is_waiting:
            self.is_waiting = False
            self.call.cell.system.slice.dispatcher.wake(self.call.task)

    def abort_wait(self, _: object) -> Abort:
        self.is_waiting = False
        return Abort.SUCCEEDED


@enable_ki_protection
async def produce(call: RunningCall, handler: Callable[[Any, Any], Any], actor: object) -> object:
    """Emit the items of the generator that `handler` returns, and return `END`."""
    message, _, ask = call.items[0]
    if ask is None or not ask.takes_items:
        raise not_streamed(type(message))
    returned = await resolved(handler(actor, message))
    items: Any = returned if inspect.isasyncgen(returned) else _as_generator(call, returned)
    window = call.window = Window(call)
    task, slice_, wait = call.task, call.cell.system.slice, prepare_wait(window.abort_wait)
    step, is_first, innermost, unwanted = anext(items), True, innermost_scope(task), 0
    while True:
        task.custom_sleep_data = window  # Trio clears it if the generator waits.
        try:
            value = await step
        except StopAsyncIteration:
            return END
        except BaseException as raised:
            await _unwind_inner_generator(call, innermost, raised)  # noqa: ASYNC102 (shielded inside)
            raise
        try:
            has_waited = task.custom_sleep_data is None
            if window.open_marks > window.max_open and (unwanted := unwanted + 1) == MAX_UNWANTED_ITEMS + 1:
                _end_unread(call, ask)
            if not ask.abandoned:
                ask.emit(value, window)
            del value
            while window.open_marks > window.max_open and not ask.abandoned:
                window.is_waiting = has_waited = True
                await wait_again(wait)
                if window.max_open:  # It makes several items now, in a slice of its own.
                    slice_.renew()
            if not has_waited:
                slice_.left -= 1
                if is_first or slice_.left < 0 or slice_.clock() > slice_.end + window.slack:
                    # The generator may block next. After one round, the writer of a link may still be behind this task.
                    if not slice_.dispatcher.skip_round():
                        await checkpoint()
                        await checkpoint()
                    slice_.renew()
            if uncancelled_task(slice_.runner) is None:  # The code after a `yield` must not run for a lost item.
                await trio.lowlevel.checkpoint_if_cancelled()
            is_first = False
        except GeneratorExit:
            raise
        except BaseException as raised:  # noqa: ASYNC103 (the generator raises it)
            # The generator's own scopes enclose this wait, so its `yield` must raise, as an `await` would.
            step = items.athrow(raised)
        else:
            step, unwanted = anext(items), 0


def _end_unread(call: RunningCall, ask: Ask) -> None:
    """Fail a stream whose items pile up. A crash would let one slow consumer end the streams of all others."""
    if not ask.abandoned:
        problem = (
            f"{call.label()} is {MAX_UNWANTED_ITEMS} items ahead of its consumer, because it catches a timeout at its"
            " `yield` and yields again. Keep the `yield` outside the timeout."
        )
        call.cell.system.log_(call.cell, logging.ERROR, "has ended a stream: %s", problem)
        ask.fail(RuntimeError(problem))
        ask.abandoned = True
        call.abandon()


async def _unwind_inner_generator(call: RunningCall, innermost: object, raised: BaseException) -> None:
    """Remove the scopes that another generator holds open at its `yield`, while `raised` leaves the method's own."""
    if isinstance(raised, GeneratorExit):
        return
    if innermost_scope(call.task) is not innermost:
        with suppress(ContractViolation):  # The method could not help it, if its consumer has left.
            await close_open_scopes(call.cell, innermost, handler_of(call.items[0][0]), raised)
    if split_cancelled(raised)[0] is not None and trio.current_effective_deadline() != -inf:  # No scope will catch it.
        raise RuntimeError(
            f"{call.label()} iterates over a generator that yields inside a timeout or a nursery. Decorate that"
            " generator with trio.as_safe_channel."
        ) from raised


async def _as_generator(call: RunningCall, items: object) -> AsyncGenerator[object]:
    """Adapt what an override or a decorator returns in place of the generator."""
    if not isinstance(items, AsyncIterable):
        raise TypeError(f"{call.label()} is a stream, so it must yield its items (got {type(items).__qualname__})")
    async for item in items:  # pyright: ignore[reportUnknownVariableType]
        yield item  # noqa: ASYNC119
