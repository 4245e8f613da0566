"""The reply slot of a stream whose consumer is in this process.

Design: The consumer's wait for an item is itself a small ask, so it takes the producer's step as any ask takes that of
an idle actor; see `_dispatcher`.
"""

from collections import deque
from collections.abc import Callable
from math import inf
from typing import Any, Final, final

from trio.lowlevel import Abort, enable_ki_protection
lazy from trio.lowlevel import Task

from actors._model.core._execution import execution_of
from actors._model.core._reply import Ask
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._reply import Flow
lazy from lifecycle import TaskHandle

from ._actor_calls import calls_of
from ._producer import END, Window
lazy from ._readers import Reader


@final
class Demand(Ask):
    """The consumer's wait for the next item or the end. Cancelling it leaves the stream as it is."""

    __slots__ = ("on_done",)

    done: bool
    is_caller_running: bool
    task: Task | None
    on_done: Callable[[], None] | None
    """Wakes a consumer that has no Trio task."""

    def _abort(self, _: object) -> Abort:
        self.task, self.done = None, True
        return Abort.SUCCEEDED

    def renew(self) -> None:
        """Begin another wait."""
        self.task, self.done, self.is_caller_running = None, False, False

    def meet(self) -> None:
        """End the wait."""
        if self.task is not None and not self.is_caller_running:
            self.cell.system.slice.dispatcher.wake_asker(self.task)
        self.task, self.done = None, True
        if self.on_done is not None:
            self.on_done()


@final
class StreamAsk(Ask):
    """A streaming request, with the items that its consumer has not read."""

    __slots__ = (
        "_registry", "demand", "execution", "flow", "has_begun", "items", "number", "on_end", "owes_mark", "reader",
        "source",
    )  # fmt: skip

    done: bool
    error: BaseException | None

    def __init__(self, message: object, sender: Cell | None, cell: Cell, reader: Reader) -> None:
        super().__init__(message, sender, cell)
        self.execution: Final = execution_of(type(message))
        self.items: Final[deque[tuple[Any, bool]]] = deque()
        """Each with whether it is marked."""
        self.number: int = calls_of(cell).opened
        """Its position among the streams from this actor."""
        self.flow: Flow | None = None
        self.has_begun: bool = False
        """Whether an item has arrived."""
        self.owes_mark: bool = False
        """Whether the consumer has taken a marked item, and not asked for the next."""
        self.demand: Final = Demand(message, sender, cell)
        self.demand.done, self.demand.on_done = True, None
        self.reader: Reader = reader
        self.source: TaskHandle[object] | None = None
        """The `start_soon` task that has opened it, if any."""
        self.on_end: Callable[[], None] | None = None
        self._registry: dict[StreamAsk, None] | None = None

    @property
    def takes_items(self) -> bool:
        return True

    @property
    def is_open(self) -> bool:
        """Whether further items may come."""
        return not (self.done or self.abandoned)

    def deadline(self) -> float:
        return inf  # A timeout around one `anext` is not that of the stream.

    def register(self) -> None:
        """Make the stream known to its actor and to deadlock detection."""
        calls = calls_of(self.cell)
        self.number, calls.opened = calls.opened, calls.opened + 1
        self._registry = calls.streams.setdefault(self.execution, {})
        self._registry[self] = self.reader.streams[self] = None

    def move_to(self, reader: Reader) -> None:
        """Record that another task reads the stream."""
        if self._registry is not None:
            del self.reader.streams[self]
            reader.streams[self] = None
        self.reader = reader

    # -- the producer's side

    def emit(self, value: object, flow: Flow) -> None:
        self.items.append((value, flow.count(0)))
        self.flow, self.has_begun = flow, True
        if not self.demand.done:
            self.demand.meet()

    def settle(self, value: object) -> None:
        if value is not END:
            name = type(self.message).__qualname__
            self.fail(TypeError(f"{self.cell.path} has replied to {name} with one value instead of a stream"))
        elif not self.done:
            self.done = True
            self._end()

    def fail(self, error: BaseException) -> None:
        if not self.done:  # Unlike an asker, the consumer may leave before it gets the error; see `Stream.take_`.
            self.done, self.error = True, error
            self._end()

    def _end(self) -> None:
        registry, self._registry, self.flow = self._registry, None, None
        if registry is not None:
            del registry[self], self.reader.streams[self]
        if not self.demand.done:
            self.demand.meet()
        on_end, self.on_end = self.on_end, None
        if on_end is not None:
            on_end()

    # -- the consumer's side

    def abandon(self, error: BaseException | None = None) -> None:
        """Cancel the request unless it has ended. A consumer that is still there gets `error`."""
        if self.is_open:
            self.abandoned = True
            if error is None:
                self._end()
            else:
                self.fail(error)
            self.cell.on_ask_abandoned(self)

    def acknowledge(self) -> None:
        """Tell the producer that the consumer has asked for the item after a marked one."""
        if self.flow is not None:
            self.flow.acknowledge()

    @enable_ki_protection
    def request_item(self, caller: Task | None) -> bool:
        """Ask for the next item, and let a local producer make it now if possible.

        `caller` is the running task, or None in a task of asyncio. Return whether it must yield even if it has an item.
        """
        flow, demand, was_marked = self.flow, self.demand, self.owes_mark
        self.owes_mark = False
        if type(flow) is not Window:
            if was_marked:
                self.acknowledge()
            return False
        flow.open_marks -= was_marked
        may_resume = flow.is_waiting and flow.open_marks <= flow.max_open
        if self.items and not may_resume:
            return False
        demand.task, demand.done, demand.is_caller_running = None, bool(self.items), False
        dispatcher = self.cell.system.slice.dispatcher
        if may_resume:
            flow.is_waiting = False
            must_yield = dispatcher.step_for(flow.call.task, demand, caller)
        else:
            dispatcher.continue_for(flow.call.task, demand, caller)
            must_yield = False
        demand.task, demand.done = None, True
        return must_yield
