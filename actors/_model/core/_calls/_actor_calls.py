"""`ActorCalls`: what the rest of the model needs to know about the calls and streams of one actor."""

from collections.abc import Iterator
from typing import Final, final

lazy from actors._model.core._cell import Cell
lazy from actors._model.core._execution import Execution
lazy from actors._model.core._reply import Ask
lazy from actors._model.mailbox._envelopes import MessageEnvelope

lazy from ._call import RunningCall
lazy from ._slots import Slots
lazy from ._stream_ask import StreamAsk


@final
class ActorCalls:
    """The running calls of an actor, and the streams from it whose consumers are in this process."""

    __slots__ = ("by_ask", "crashed_in", "in_flight", "opened", "running", "slots", "streams")

    def __init__(self) -> None:
        self.running: Final[dict[RunningCall, None]] = {}
        """Oldest first."""
        self.in_flight: int = 0
        """The number of their messages."""
        self.by_ask: Final[dict[Ask, RunningCall]] = {}
        """The calls that have an ask, except for batches, which no caller cancels."""
        self.slots: Slots | None = None
        """Set from the first concurrent call of an incarnation until its end."""
        self.crashed_in: type[object] | None = None
        """The message class of the call that has failed this incarnation."""
        self.streams: Final[dict[Execution, dict[StreamAsk, None]]] = {}
        """The streams of each method that have neither ended nor been closed, oldest first."""
        self.opened: int = 0
        """The number of all such streams so far."""

    @property
    def is_busy(self) -> bool:
        """Whether a call runs, or is about to."""
        return bool(self.running) or (self.slots is not None and self.slots.is_running)

    @property
    def has_finite_work(self) -> bool:
        """Like `is_busy`, but ignore the concurrent streams, which may be subscriptions."""
        if self.slots is None:
            return bool(self.running)
        return self.slots.has_finite_work or len(self.running) > self.slots.subscriptions

    def messages(self) -> Iterator[MessageEnvelope]:
        """Yield the messages of the running calls."""
        for call in self.running:
            yield from call.items

    def open_streams(self) -> list[StreamAsk]:
        """Return all of `streams`."""
        return [stream for streams in self.streams.values() for stream in streams]

    def cancel(self) -> None:
        """Cancel the concurrent calls. `Cell.scope` covers one that runs in the actor's own task."""
        if self.slots is not None:
            self.slots.cancel()


def calls_of(cell: Cell) -> ActorCalls:
    """Return `cell.calls`, creating it on first use."""
    if cell.calls is None:
        cell.calls = ActorCalls()
    return cell.calls
