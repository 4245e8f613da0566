"""The implementation of `Pool.map` and `Pool.for_each`.

Design: One task for each request that the members can have in flight takes items from a shared iterator. So memory does
not grow with the input, no item waits behind a slow one while another member is idle, and a shutdown has only the
running items to finish. After a timeout or a crash, a member can be busy or restarting although its call has ended. Its
slots then stay taken, because an item that took its place would spend its own timeout in a mailbox.

Rejected: An async generator of results. It would yield inside its nursery.
"""

import inspect
import reprlib
from collections.abc import Awaitable, Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from types import CoroutineType
from typing import Any, Final, final

import trio

from actors._model.core._current import current_cell
from actors._model.core._internals import cell_of
from actors._model.core._open_scopes import uncancelled_task
from actors._model.mailbox._envelopes import is_abandoned
from actors._model.stopping._refusals import has_only_refusals
from lifecycle._util._callables import name_of
from lifecycle._util._exceptions import leaves, split_cancelled
from lifecycle._util._text import counted, describe_error, printable, try_format
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._system_core import SystemCore

from ._load_index import observe
lazy from ._group import Group

MAX_ITEM_TEXT: Final = 200


@final
class Batch[T]:
    """One pass over `items`, which awaits `function(item)` for each. The calls begin in the order of the items."""

    def __init__(
        self, system: SystemCore, group: Group[Any], function: Callable[[T], Awaitable[object]], items: Iterable[T]
    ) -> None:
        self._system = system
        self._group = group
        self._function = function
        # A generator does not read its source again after the end, at which a terminal would wait for more input.
        self._items: Iterator[tuple[int, T]] = (pair for pair in enumerate(items))
        # An actor's batch is part of a message that it has accepted, and a shutdown keeps the pool open for that.
        caller = current_cell()
        self._ends_at_shutdown = caller is None or caller.system is not system
        self._calls = trio.CancelScope()
        self._error: BaseException | None = None
        self._finished = 0
        self._tasks = max(1, sum(cell_of(ref).body.ahead for ref in group.members))
        self._running = 0
        self._waiting = trio.lowlevel.ParkingLot()
        """The tasks whose slot belongs to a member that is held up, or has been removed."""

    @property
    def _is_interrupted(self) -> bool:
        return self._ends_at_shutdown and self._system.is_shutting_down_

    async def run(self) -> None:
        """Handle all items, or raise the first error."""
        try:
            with self._delaying_shutdown(), self._calls:
                async with trio.open_nursery() as nursery:
                    for _ in range(self._tasks):
                        nursery.start_soon(self._work, name=f"item of pool {self._group.name}")
        except BaseException as error:  # noqa: ASYNC103 (raised unless the batch has an error of its own)
            _, interrupt = split_cancelled(error)  # Only Ctrl-C under a plain `trio.run` gets here, in a group.
            if interrupt is not None:
                self._error = next(iter(leaves(interrupt)))
            if self._error is None:
                raise
        if self._error is not None:  # A cancellation must not hide it.
            raise self._error
        if self._is_interrupted:
            stopped = await self._system.stopped_error_()
            stopped.add_note(f"Pool {self._group.name!r} had finished {counted(self._finished, 'item')}.")
            raise stopped
        await trio.lowlevel.checkpoint_if_cancelled()

    @contextmanager
    def _delaying_shutdown(self) -> Generator[None]:
        """Keep a task in the system. Its block is cancelled after its last task, but a call may be saving a reply."""
        over = trio.Event()
        if self._ends_at_shutdown and not self._system.is_shutting_down_:
            self._system.group.spawn(over.wait, name=f"items of pool {self._group.name}")
        try:
            yield
        finally:
            over.set()

    async def _work(self) -> None:
        slice_ = self._system.slice
        while True:
            # A function that skips its items awaits nothing, and would keep a signal from being handled.
            slice_.left -= 1
            if slice_.left < 0 or slice_.clock() > slice_.end:
                if not slice_.dispatcher.skip_round():
                    await trio.lowlevel.checkpoint()
                slice_.renew()
            elif uncancelled_task(slice_.runner) is None:
                await trio.lowlevel.checkpoint_if_cancelled()
            if self._group.may_be_held_up_ and not self._has_free_slot():
                await self._waiting.park()
                continue
            if self._waiting:  # There may be another free slot, or the batch may be over.
                self._waiting.unpark()
            if self._error is not None or self._is_interrupted:
                return
            pair = None
            self._running += 1
            try:
                if (pair := next(self._items, None)) is None:
                    return
                await self._handle(pair[1])
            except BaseException as raised:  # noqa: ASYNC103 (`run` raises it without the nursery's group)
                _, error = split_cancelled(raised)
                if error is None or isinstance(error, GeneratorExit):
                    raise
                self._fail(error, "while reading the items" if pair is None else _describe(*pair))
            finally:
                self._running -= 1

    def _has_free_slot(self) -> bool:
        """Return whether a call can start. If all members are held up, it can, because they may never be free again."""
        slots, is_any_held_up = 0, False
        for ref in self._group.members:
            cell = cell_of(ref)
            is_busy_after_timeout = cell.current is not None and is_abandoned(cell.current)
            if is_busy_after_timeout or cell.state != "running":
                is_any_held_up = True
                observe(cell, self)
            else:
                slots += cell.body.ahead
        self._group.may_be_held_up_ = is_any_held_up or slots < self._tasks
        return slots == 0 or self._running < slots

    def invalidate(self, _cell: Cell, /) -> None:
        """Let a waiting task check the slots again. See `LoadObserver`."""
        self._waiting.unpark()

    async def _handle(self, item: T) -> None:
        if not self._group.members:  # The function may catch this error, and would then do so for every item.
            raise self._group.no_members_()
        call: object = self._function(item)
        if not inspect.isawaitable(call):
            raise TypeError(
                f"for_each() requires an async function, but {name_of(self._function)}() returned"
                f" {type(call).__qualname__}. Use map() to ask with its result."
            )
        if isinstance(result := await call, CoroutineType):
            result.close()
            raise TypeError(f"{name_of(self._function)}() returned a coroutine that would never run. Add an await.")
        self._finished += 1

    def _fail(self, error: BaseException, where: str) -> None:
        is_interrupted = self._is_interrupted
        if is_interrupted and has_only_refusals(error):
            return
        if self._error is None:
            self._error, note = error, f"Pool {self._group.name!r} failed {where}"
        else:
            note = f"It also failed {where} ({describe_error(error)})"
        with suppress(AttributeError):  # The exception may be a frozen dataclass.
            self._error.add_note(note)
        if not is_interrupted:  # A shutdown lets the running calls finish.
            self._calls.cancel()


def _describe(index: int, item: object) -> str:
    short = reprlib.Repr(maxstring=MAX_ITEM_TEXT, maxother=MAX_ITEM_TEXT)
    text = try_format(short.repr, item) or type(item).__qualname__
    return f"at item {index}: {printable(text, MAX_ITEM_TEXT)}"
