"""The messages that a proxy has forwarded, and that have not ended yet."""

from collections import OrderedDict
from collections.abc import Iterator
from math import inf
from typing import final

from actors._errors import (
    ActorCrashed,
    ActorStopped,
    MailboxFull,
    MessageDropped,
    MessageRefused,
    NoReply,
)
from actors._model.core._deadlock import check_accepted_ask
from actors._model.core._deferred import deferred_of
from actors._model.core._execution import PLAIN, execution_of
from actors._model.core._raises import declared_for, log_unreceived
from actors._model.core._reply import Ask, Flow
from actors._model.core._trace_hooks import trace_of
from actors._model.mailbox._envelopes import MessageEnvelope, uncharge
from actors.node._errors import DeliveryUnknown, NodeLost, NotDelivered, NotSerializable
from actors.node._remoting._error_codec import BatchFailed
from actors.node._remoting._message_types import declares
from actors.node._remoting._unsendable import note_unsendable
from lifecycle._util._logs import get_logger
lazy from actors._model.core._calls._stream_ask import StreamAsk
lazy from actors._model.core._cell import Cell

lazy from ._proxy import ProxyActor
lazy from ._queues import ProxyQueues

_log = get_logger("tenure.actors.node")


@final
class ForwardedMessage(Ask):
    """A message in flight from a proxy. Even a tell is sent as a request, so that its completion is known."""

    __slots__ = ("_in_flight", "interrupted", "is_beside", "is_set_aside", "item", "unsent")

    def __init__(self, item: MessageEnvelope, remote_actor: Cell, in_flight: InFlightWindow) -> None:
        message, sender, _ = item
        super().__init__(message, sender, remote_actor)
        self.item = item
        self.unsent = False
        """Whether the message is known not to have been sent, or to have been refused by a stopping actor.

        That includes its stash, which a local restart also returns to the mailbox.
        """
        self.interrupted = False
        """Whether the remote actor was stopped while it handled the message, which must therefore not be repeated.

        A stream has it from its first item.
        """
        self.is_beside = False
        """Whether it counts toward the limit of its method, instead of that of the window."""
        self.is_set_aside = False
        self._in_flight = in_flight
        trace = trace_of(item)
        if trace is not None:
            self.trace = trace

    @property
    def wants_value(self) -> bool:
        _, _, ask = self.item
        return ask is not None and ask.wants_value

    @property
    def takes_items(self) -> bool:
        _, _, ask = self.item
        return ask is not None and ask.takes_items

    def emit(self, value: object, flow: Flow) -> None:
        _, _, ask = self.item
        self.interrupted = True
        self._in_flight.items += 1
        if ask is not None and not (ask.done or ask.abandoned):
            ask.emit(value, flow)

    def note_barrier(self, *, is_held: bool) -> None:
        """Pass it on. Raises `AskCycle` if the caller holds up what the barrier waits for."""
        _, _, ask = self.item
        super().note_barrier(is_held=is_held)
        if ask is not None:
            ask.note_barrier(is_held=is_held)
            if is_held:
                check_accepted_ask(ask)

    def note_set_aside(self) -> None:
        """Let another message take its slot. That may be the one for which the remote actor has postponed it."""
        if not (self.is_set_aside or self.is_beside or self.done):
            self.is_set_aside = True
            self._in_flight.slots += 1
            self._in_flight.cell.mailbox.wake()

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
            case NotDelivered() | DeliveryUnknown() | NodeLost():
                self.unsent = isinstance(error, NotDelivered)
                self._in_flight.proxy.on_broken_link(self, error)
            case ActorStopped(progress_="refused" | "discarded"):
                self.unsent = True
            case ActorStopped(progress_="interrupted"):
                self.interrupted = True
            case ActorStopped(progress_="handled") | BatchFailed():
                self.end(error)
            case ActorStopped():
                self._in_flight.proxy.on_possible_exit(self, error)
            case ActorCrashed():
                self._answer(error)
                self._in_flight.proxy.on_possible_exit(self, error)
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
        elif isinstance(error, NotSerializable) and declares(self._in_flight.proxy.body, message):
            note_unsendable(here, here, message, sender, error)
        elif isinstance(error, (MessageRefused, NotSerializable)):
            if isinstance(error, NotSerializable):
                _log.warning("Dropped a queued message: %s", error)
            here.dead_letter(message, sender, "refused")
        elif isinstance(error, ActorStopped):
            here.dead_letter(message, sender, "killed")
        elif isinstance(error, (MailboxFull, MessageDropped)):
            here.dead_letter(message, sender, "full")
        elif isinstance(error, (NotDelivered, DeliveryUnknown)):
            here.dead_letter(message, sender, "disconnected")
        elif (declared_for(message) or execution_of(type(message)).batch_size) and not isinstance(error, NoReply):
            # The remote actor has not logged its declared exception, because it got this tell as a request.
            log_unreceived(here, type(message), error)


@final
class InFlightWindow:
    """The messages in flight for one proxy: at most `limit` at a time, besides the calls that `ProxyQueues` counts.

    It calls the proxy's `on_possible_exit` after `ActorCrashed`, or an `ActorStopped` that does not say how far the
    message got. If the remote actor is itself stopping, the slot stays occupied until it exits. If it only propagated
    another actor's error, the proxy must end the message.
    """

    def __init__(self, proxy: ProxyActor, limit: int) -> None:
        self.proxy = proxy
        self.cell = proxy.cell
        self.limit = limit
        self.slots = limit
        """The limit, plus the messages that the remote actor has set aside."""
        self.items = 0
        """The number of items that have arrived for streams."""
        self._open: OrderedDict[ForwardedMessage, None] = OrderedDict()
        self._queues: ProxyQueues | None = None

    def __len__(self) -> int:
        return len(self._open)

    def __iter__(self) -> Iterator[ForwardedMessage]:
        return iter(self._open)

    @property
    def is_awaited(self) -> bool:
        """Whether anything is in flight besides streams whose consumers are not waiting for an item."""
        return not all(each.takes_items and _is_left_unread(each.item[2]) for each in self._open)

    @property
    def _has_room(self) -> bool:
        if self._queues is None:
            return len(self._open) < self.slots
        return len(self._open) - self._queues.beside < self.slots and not self._queues.has_full_batches

    def next_item(self) -> MessageEnvelope | None:
        """Remove and return the next message that may be forwarded. Calls without a slot move to their queues."""
        box = self.cell.mailbox
        while self._queues is None or (item := self._queues.next_call()) is None:
            if not (box.depth and self._has_room):
                return None
            if (item := (self._queues or box).take()) is None:
                continue
            message, _, ask = item
            if (execution := execution_of(type(message))) is not PLAIN and self._queues is None:
                self._queues = ProxyQueues(self)
            if ask is not None and ask.abandoned:
                self.cell.skip(item)
                if self._queues is not None and execution.exclusive:
                    self._queues.pass_barrier()
            elif self._queues is not None and execution.concurrent:
                self._queues.queue_of(execution).add(item)
            else:
                break
        return item

    def close_queues(self) -> None:
        """Return the waiting calls to the mailbox. Do this before `requeue_or_fail`, whose messages are older."""
        if self._queues is not None:
            self._queues.unload()
            self._queues = self.cell.mailbox.methods = None

    def begin(self, item: MessageEnvelope, remote_actor: Cell) -> ForwardedMessage:
        """Start tracking a message taken from the mailbox."""
        forwarded = ForwardedMessage(item, remote_actor, self)
        self._open[forwarded] = None
        if self._queues is not None:
            self._queues.begin(forwarded)
        _, _, ask = item
        if ask is not None:
            deferred_of(self.cell).forwarded[ask] = lambda: self._abandon(forwarded)
        if self.cell.current is None:
            self.update_current()
        self.cell.note_lower_load()  # Only the oldest message in flight counts.
        return forwarded

    def end(self, forwarded: ForwardedMessage) -> None:
        """Count a message as handled and release its slot."""
        if forwarded in self._open:
            self._forget(forwarded)
            self.cell.handled += 1
            uncharge(forwarded.item)
            self.cell.mailbox.wake()

    def release_ended(self) -> None:
        """Free the slots that were kept only because the remote actor was going down."""
        for forwarded in [each for each in self._open if each.done or each.abandoned]:
            forwarded.end()

    def requeue_refused(self) -> None:
        """Resolve the messages that the remote actor has returned or interrupted. Its deferred replies stay."""
        self._resolve([each for each in self._open if each.done or each.unsent or each.interrupted], None)

    def requeue_or_fail(self, cause: Exception | None, *, known: bool, killed: bool) -> None:
        """Resolve the messages in flight after the remote actor has exited.

        If the exit is `known` (reported by its node), every message that it started has a reply, except the
        interrupted one. That is taken to be the oldest if the actor was `killed` and has not said which. The rest
        return to the mailbox. Otherwise the outcome of each sent message is unknown, and it fails.
        """
        killed = killed and not any(forwarded.interrupted for forwarded in self._open)
        self._resolve(list(self._open), cause, known=known, killed=killed)

    def _resolve(
        self, messages: list[ForwardedMessage], cause: Exception | None, *, known: bool = True, killed: bool = False
    ) -> None:
        items: list[MessageEnvelope] = []
        for forwarded in messages:
            if forwarded.done:
                self.end(forwarded)
            elif forwarded.unsent or (known and not killed and not forwarded.interrupted):
                self._forget(forwarded)
                forwarded.done = True
                items.append(forwarded.item)
                if (ask := forwarded.item[2]) is not None:
                    ask.deferred = False  # It waits for the mailbox's reader again.
                    forwarded.note_barrier(is_held=False)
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
        self.proxy.abandoned(forwarded)

    def _forget(self, forwarded: ForwardedMessage) -> None:
        del self._open[forwarded]
        if forwarded.is_set_aside:
            self.slots -= 1
        if self._queues is not None:
            self._queues.end(forwarded)
        _, _, ask = forwarded.item
        if ask is not None:
            deferred_of(self.cell).forwarded.pop(ask, None)
        if self.cell.current is forwarded.item:
            self.update_current()

    def update_current(self) -> None:
        """Expose the oldest message in flight as the proxy's current one, for diagnostics and load routing."""
        first = next(iter(self._open), None)
        self.cell.show_forwarded(None if first is None else first.item)


def _is_left_unread(ask: Ask | None) -> bool:
    return isinstance(ask, StreamAsk) and ask.is_open and ask.demand.done
