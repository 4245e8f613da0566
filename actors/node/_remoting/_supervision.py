"""The frames by which a proxy supervises the actor that it has spawned on a peer, which is its *guest* there.

The proxy sends orders, and the guest sends its status. Both are numbered and repeated on each new link, so that a
reconnect neither loses nor repeats a decision. Neither overtakes the messages or replies that were sent before it.
"""

from collections.abc import Callable
from typing import Final, Literal, final

import msgspec

from lifecycle._util._struct import Struct, replace
from transport._framing._frame import Operation
lazy from transport._framing._frame import Frame

from ._error_codec import EncodedExit
lazy from ._guest import Guest
lazy from ._remote_cell import RemoteCell

Step = Literal[
    "end_streams",  # A shutdown has begun, so `context.stopping` is true in a generator.
    "show_stopping",  # It is true everywhere.
    "drain",  # The proxy has passed on the last message for a drain that the guest has begun itself.
    "halt",  # End the incarnation after the current message, for a restart.
    "interrupt",  # Cancel that message.
    "release",  # The instance will not resume. Return the proxy's messages, and end the children and timers.
    "resume",
    "restart",  # Call the `restarting` hook, and terminate. The proxy spawns the next instance.
    "end",  # Call the `stopping` hook, and terminate.
]


class Supervised(Struct, frozen=True):
    """The proxy in a `Spawn` request."""

    address: str
    path: str
    generation: int


class Order(Struct, frozen=True):
    """A step that the guest must take. `reason` is the cause of a restart, or the exit of the proxy."""

    number: int
    step: Step
    reason: EncodedExit | None = None


class Status(Struct, frozen=True):
    """The state of a guest."""

    number: int = 0
    obeyed: int = 0
    """The number of the order by which it has last resumed. The earlier ones need not be repeated."""
    ending: Literal["stop", "drain"] | None = None
    """The way in which it has stopped itself."""
    exit: EncodedExit | None = None
    """Set while its incarnation has ended, and it waits for the decision."""
    was_handling: bool = False
    can_resume: bool = False
    has_resources: bool = False
    is_released: bool = False
    lost: int = 0
    """The messages that it and its descendants have lost, which fail a batch."""
    first_loss: str = ""


_read_order: Final = msgspec.msgpack.Decoder(Order).decode
_read_status: Final = msgspec.msgpack.Decoder(Status).decode


@final
class GuestHandle:
    """The proxy's side of one guest."""

    def __init__(self, cell: RemoteCell) -> None:
        self._cell = cell
        self.status: Status = Status()
        self.on_status: Callable[[], None] = lambda: None
        self.orders: int = 0
        """The number of the last order."""
        self._unconfirmed: list[Order] = []
        self._sent = self._resumed_by = 0

    def order(self, step: Step, reason: EncodedExit | None = None) -> None:
        """Send an order, now or when the link can take it."""
        self.orders += 1
        self._unconfirmed.append(Order(self.orders, step, reason))
        self.flush()

    def flush(self, *, is_new_link: bool = False) -> None:
        """Send the orders that the current link has not carried."""
        cell = self._cell
        self._sent = 0 if is_new_link else self._sent
        if self._sent < self.orders and (outbound := cell.session.outbound) and cell.mailbox.send_accepted():
            for order in self._unconfirmed:
                if order.number > self._sent:
                    outbound.send_control(Operation.ORDER, order, about=cell.address)
            self._sent = self.orders

    def receive(self, status: Status) -> None:
        """Apply a status, unless it is a repetition."""
        if status.number > self.status.number:
            self._cell.system.losses.absorb(max(0, status.lost - self.status.lost), status.first_loss)
            self.status = replace(status, exit=None) if status.obeyed < self._resumed_by else status
            self._unconfirmed = [order for order in self._unconfirmed if order.number > status.obeyed]
            self.on_status()

    def resume(self) -> None:
        """Let the guest continue, and forget its exit."""
        self.status = replace(self.status, exit=None)
        self.order("resume")
        self._resumed_by = self.orders


@final
class Supervisions:
    """The guests of one session, in both directions, by address."""

    def __init__(self) -> None:
        self.there: dict[str, GuestHandle] = {}
        self.here: dict[str, Guest] = {}

    def on_order(self, address: str, frame: Frame) -> None:
        """Pass an order to its guest. Only the peer that has spawned an actor can reach it here."""
        if (guest := self.here.get(address)) is not None:
            guest.obey(_read_order(frame.meta))

    def on_status(self, address: str, frame: Frame) -> None:
        """Pass a status to its proxy."""
        if (handle := self.there.get(address)) is not None:
            handle.receive(_read_status(frame.meta))

    def on_exit(self, address: str) -> None:
        """Forget a local actor, before its exit is sent."""
        if (guest := self.here.pop(address, None)) is not None:
            guest.report_losses()

    def flush(self) -> None:
        """Send the orders that have waited for room on the link."""
        for handle in list(self.there.values()):
            handle.flush()

    def renew(self) -> None:
        """Repeat on a new link what the last one may have lost."""
        for handle in list(self.there.values()):
            handle.flush(is_new_link=True)
        for guest in list(self.here.values()):
            guest.send_status()
