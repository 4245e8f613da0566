"""Messages that an actor elsewhere has, for the actor that stands for it here."""

from __future__ import annotations

import logging
from math import inf
from typing import TYPE_CHECKING, final

from actors._core._reply import Ask
from actors._errors import ActorCrashed, ActorStopped, MailboxFull, MessageDropped, MessageRefused, NoReply
from actors._mailbox._queue import uncharge
from actors._telemetry._trace_hooks import trace_of
from actors.node._errors import DeliveryUnknown, NodeLost, NotDelivered, NotPortable

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._cell import Cell
    from actors._mailbox._queue import MessageEnvelope

_log = logging.getLogger("tenure.actors.node")


@final
class ForwardedMessage(Ask):
    """One of them, from when it leaves the mailbox here until it is out of hand there.

    It leaves as a request, also if it was told, so that its end is known.
    """

    __slots__ = ("_in_flight", "item", "unsent")

    def __init__(self, item: MessageEnvelope, remote_actor: Cell, in_flight: InFlightWindow) -> None:
        message, sender, _ = item
        super().__init__(message, sender, remote_actor)
        self.item = item
        self.unsent = False
        """Whether it has never left this process."""
        self._in_flight = in_flight
        trace = trace_of(item)
        if trace is not None:
            self.trace = trace

    def deadline(self) -> float:
        _, _, ask = self.item
        return inf if ask is None else ask.deadline()

    def settle(self, value: object) -> None:
        if not self.done:
            self.done = True
            _, _, ask = self.item
            if ask is not None and not ask.done:
                ask.settle(value)
            self._in_flight.end(self)

    def fail(self, error: BaseException) -> None:
        if self.done:
            return
        match error:
            case NotDelivered():
                self.unsent = True
            case DeliveryUnknown() | NodeLost():
                pass  # the end of the actor there will say more
            case ActorStopped():
                self._in_flight.on_possible_exit(self, error)
            case ActorCrashed():
                self._answer(error)
                self._in_flight.on_possible_exit(self, error)
            case _:
                self.end(error)

    def end(self, error: BaseException | None = None) -> None:
        """It is out of hand there. `error` is the answer, unless there is one already."""
        if error is not None:
            self._answer(error)
        self.done = True
        self._in_flight.end(self)

    def _answer(self, error: BaseException) -> None:
        if self.done:
            return
        self.done = True
        message, sender, ask = self.item
        here = self._in_flight.cell
        if isinstance(error, (ActorCrashed, ActorStopped, MessageRefused, NoReply, NotPortable)):
            error.path = here.path  # who has asked knows nothing of another actor
        if ask is not None:
            ask.fail(error)
        elif isinstance(error, ActorCrashed):
            here.dead_letter(message, sender, "crashed")
        elif isinstance(error, (MessageRefused, NotPortable)):
            if isinstance(error, NotPortable):
                _log.warning("Dropped a queued message: %s", error)
            here.dead_letter(message, sender, "refused")
        elif isinstance(error, ActorStopped):
            here.dead_letter(message, sender, "killed")
        elif isinstance(error, (MailboxFull, MessageDropped)):
            here.dead_letter(message, sender, "full")


@final
class InFlightWindow:
    """All of one actor, at most `most` at a time.

    `doubted(errand, error)` is told of one that has failed with `ActorStopped` or `ActorCrashed`. If the actor there
    said so of itself, it is ending: nothing more is sent until that is over. If it passed on what another one said, it
    goes on, and the errand is to be ended. `gone(errand)` is told that nobody waits any more for one.
    """

    def __init__(
        self,
        cell: Cell,
        limit: int,
        on_possible_exit: Callable[[ForwardedMessage, Exception], object],
        gone: Callable[[ForwardedMessage], object],
    ) -> None:
        self.cell = cell
        self.on_possible_exit = on_possible_exit
        self._gone = gone
        self._limit = limit
        self._open: dict[ForwardedMessage, None] = {}

    def __len__(self) -> int:
        return len(self._open)

    @property
    def room(self) -> bool:
        """Whether there may be one more."""
        return len(self._open) < self._limit

    def begin(self, item: MessageEnvelope, remote_actor: Cell) -> ForwardedMessage:
        """The message leaves the mailbox for the actor `there`."""
        forwarded = ForwardedMessage(item, remote_actor, self)
        self._open[forwarded] = None
        _, _, ask = item
        if ask is not None:
            self.cell.extras.forwarded[ask] = lambda: self._abandon(forwarded)
        if self.cell.current is None:
            self._update_current()
        return forwarded

    def end(self, forwarded: ForwardedMessage) -> None:
        """It is out of hand there."""
        if forwarded in self._open:
            self._forget(forwarded)
            self.cell.handled += 1
            uncharge(forwarded.item)
            self.cell.box.wake()

    def requeue_or_fail(self, cause: Exception | None, *, known: bool, killed: bool) -> None:
        """The actor there has ended.

        If that is `known` from itself, it has answered before to all that it had begun, but for the message in hand
        when it was `killed`; the others go back into the mailbox. Otherwise nobody knows what became of them, as of a
        message in hand at a crash.
        """
        items: list[MessageEnvelope] = []
        for forwarded in list(self._open):
            if forwarded.done:
                self.end(forwarded)
            elif forwarded.unsent or (known and not killed):
                self._forget(forwarded)
                forwarded.done = True
                items.append(forwarded.item)
            else:
                killed = False
                path = self.cell.path
                forwarded.end(
                    ActorStopped(path, None) if cause is None else ActorCrashed(path, forwarded.message, cause)
                )
        self.cell.box.put_back(items)

    def _abandon(self, forwarded: ForwardedMessage) -> None:
        self.cell.abandoned += 1
        forwarded.abandoned = True
        self._gone(forwarded)

    def _forget(self, forwarded: ForwardedMessage) -> None:
        del self._open[forwarded]
        _, _, ask = forwarded.item
        if ask is not None:
            self.cell.extras.forwarded.pop(ask, None)
        if self.cell.current is forwarded.item:
            self._update_current()

    def _update_current(self) -> None:
        """The oldest is what the actor has in hand, for those who look at its load, or at what it does."""
        first = next(iter(self._open), None)
        self.cell.current = None if first is None else first.item
        if first is not None:
            self.cell.mark_handler_start()
