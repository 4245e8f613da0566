"""Track the messages that a proxy has forwarded to its remote actor."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, final

from actors._core._reply import Ask
from actors._core._trace_hooks import trace_of
from actors._errors import ActorCrashed, ActorStopped, MailboxFull, MessageDropped, MessageRefused, NoReply
from actors._mailbox._queue import uncharge
from actors.node._errors import DeliveryUnknown, NodeLost, NotDelivered, NotSerializable
from lifecycle._util._logs import get_logger

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._cell import Cell
    from actors._mailbox._queue import MessageEnvelope

_log = get_logger("tenure.actors.node")


@final
class ForwardedMessage(Ask):
    """A message in flight from a proxy. Even a tell is sent as a request, so that its completion is known."""

    __slots__ = ("_in_flight", "item", "unsent")

    def __init__(self, item: MessageEnvelope, remote_actor: Cell, in_flight: InFlightWindow) -> None:
        message, sender, _ = item
        super().__init__(message, sender, remote_actor)
        self.item = item
        self.unsent = False
        """Whether the message is known not to have been sent."""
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
                pass  # Resolved when the remote actor's exit arrives.
            case ActorStopped():
                self._in_flight.on_possible_exit(self, error)
            case ActorCrashed():
                self._answer(error)
                self._in_flight.on_possible_exit(self, error)
            case _:
                self.end(error)

    def end(self, error: BaseException | None = None) -> None:
        """Release the message's slot in the window. Reply with `error`, if given, unless there is a reply already."""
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
        if isinstance(error, (ActorCrashed, ActorStopped, MessageRefused, NoReply, NotSerializable)):
            error.path = here.path  # The caller knows only the proxy's path.
        if ask is not None:
            ask.fail(error)
        elif isinstance(error, ActorCrashed):
            here.dead_letter(message, sender, "crashed")
        elif isinstance(error, (MessageRefused, NotSerializable)):
            if isinstance(error, NotSerializable):
                _log.warning("Dropped a queued message: %s", error)
            here.dead_letter(message, sender, "refused")
        elif isinstance(error, ActorStopped):
            here.dead_letter(message, sender, "killed")
        elif isinstance(error, (MailboxFull, MessageDropped)):
            here.dead_letter(message, sender, "full")


@final
class InFlightWindow:
    """The messages in flight for one proxy, at most `limit` at a time.

    `on_possible_exit(forwarded, error)` is called after `ActorStopped` or `ActorCrashed`. If the remote actor is itself
    stopping, the slot stays occupied until it exits. If it only propagated another actor's error, the callback must end
    the message. `gone(forwarded)` is called when the caller abandons a request.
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
        """Whether another message fits in the window."""
        return len(self._open) < self._limit

    def begin(self, item: MessageEnvelope, remote_actor: Cell) -> ForwardedMessage:
        """Start tracking a message taken from the mailbox."""
        forwarded = ForwardedMessage(item, remote_actor, self)
        self._open[forwarded] = None
        _, _, ask = item
        if ask is not None:
            self.cell.extras.forwarded[ask] = lambda: self._abandon(forwarded)
        if self.cell.current is None:
            self._update_current()
        return forwarded

    def end(self, forwarded: ForwardedMessage) -> None:
        """Count a message as handled and release its slot."""
        if forwarded in self._open:
            self._forget(forwarded)
            self.cell.handled += 1
            uncharge(forwarded.item)
            self.cell.mailbox.wake()

    def requeue_or_fail(self, cause: Exception | None, *, known: bool, killed: bool) -> None:
        """Resolve the messages in flight after the remote actor has exited.

        If the exit is `known` (reported by its node), every message that it started has a reply, except the current one
        if it was `killed`. The rest return to the mailbox. Otherwise the outcome of each sent message is unknown, and
        it fails.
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
        self.cell.mailbox.put_back(items)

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
        """Expose the oldest message in flight as the proxy's current one, for diagnostics and load routing."""
        first = next(iter(self._open), None)
        self.cell.current = None if first is None else first.item
        if first is not None:
            self.cell.mark_handler_start()
