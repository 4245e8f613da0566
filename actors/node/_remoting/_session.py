"""What two nodes have in common, from the first link between them until one has given the other up."""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING, Any, Final, cast, final
from weakref import WeakValueDictionary

from actors._core._message import Exit
from actors.node._errors import DeliveryUnknown, NodeLost, NotDelivered
from transport.wire import Operation

from ._control import ControlRequests
from ._error_codec import encode_exit
from ._groups import GroupMemberships
from ._inbound import FrameDispatcher
from ._outbound import FrameSender
from ._remote_cell import RemoteCell, cost_of, path_in

if TYPE_CHECKING:
    from actors._core._cell import Cell
    from actors._core._ref import Ref
    from actors._core._reply import Ask
    from lifecycle import StopMode
    from transport.link import Lane, Link
    from transport.wire import Frame

    from ._error_codec import EncodedExit
    from ._local_node import LocalNode
    from ._remote_cell import RemoteAsk, RemoteQueue

EXPIRY_GRACE: Final = 1.0
"""Seconds between dropping an expired request and failing it. The asker's own timeout normally comes first; the error
is for an asker that extended its deadline after sending, and would otherwise wait forever."""

MAX_REMEMBERED_EXITS: Final = 10_000
"""Ends of actors that are remembered for a node that did not hear of them, as its link was broken."""


@final
class PeerSession:
    """Refs to actors of one other node, and the requests that are open in both directions.

    It outlives a link that breaks, as long as another one comes soon enough. When one side has given the other up it is
    over for both: all its refs are `lost`, and are found anew in the next session.
    """

    def __init__(self, id: int, node: str, local: LocalNode) -> None:
        self.id = id
        self.node = node
        self.local = local
        self.asks: dict[int, tuple[Ask, RemoteQueue, Link, Lane, int]] = {}
        """Requests that have left, and by which frame."""
        self.inbound_asks: dict[int, RemoteAsk] = {}
        """Requests of the other node that have no answer yet."""
        self.announced: set[str] = set()
        """The actors of this process that the other node has heard of."""
        self.control: ControlRequests = ControlRequests(self)
        self.memberships: GroupMemberships = GroupMemberships()
        self.lost: NodeLost | None = None
        self.disconnects: int = 0
        """How often a link of it has ended."""
        self._serial = 0
        self._spawned: dict[Cell, None] = {}
        """Actors that the other node has started here: they end with the session."""
        self._refs: WeakValueDictionary[str, Ref[Any]] = WeakValueDictionary()
        self._exits: OrderedDict[str, EncodedExit] = OrderedDict()
        self._sender: FrameSender | None = None
        self.inbound: FrameDispatcher | None = None
        """Takes the frames of the present link; None while there is none."""

    def __repr__(self) -> str:
        state = "lost" if self.lost else "up" if self.is_up else "interrupted"
        return f"<PeerSession with {self.node}, {state}, {len(self._refs)} refs>"

    @property
    def is_up(self) -> bool:
        """Whether messages leave now."""
        return self._sender is not None

    @property
    def refs(self) -> int:
        """How many actors of the other node are known here."""
        return len(self._refs)

    @property
    def link(self) -> Link | None:
        return None if self._sender is None else self._sender.link

    @property
    def outbound(self) -> FrameSender | None:
        return self._sender

    def next_serial(self) -> int:
        self._serial += 1
        return self._serial

    # -- its links

    def begin(self, link: Link) -> None:
        """There is a link, the first or another one. What has waited leaves by it."""
        self._sender = FrameSender(link, self)
        self.inbound = FrameDispatcher(link, self)
        for address, ref in list(self._refs.items()):
            box: Any = ref.box_
            if box.cell.exit is None:
                box.reset_link(self._sender)
                self._sender.send_control(Operation.WATCH, about=address)
                if box.cell.is_observed:
                    self._sender.observe(box)
        self.local.groups.announce_all(self)
        self.control.renew(self._sender)
        self.admit()

    def interrupt(self, link: Link, *, clean: bool) -> None:
        """The link has ended. If it was not a clean end, nobody knows what became of what had left by it."""
        if self.link is link:
            self.disconnects += 1
            outbound, self._sender, self.inbound = self._sender, None, None
            for ref in list(self._refs.values()):
                box: Any = ref.box_
                box.reset_link(None)
            if outbound is not None:
                outbound.dead_letter_unsent()
        why = "the connection broke" if link.lost is None else str(link.lost.why.value)
        for serial, (_, _, by, lane, number) in list(self.asks.items()):
            if by is link and not (clean and link.has_left(number, lane)):
                self._fail_ask(serial, why)
        self.control.interrupt(why)
        if not clean:
            self._abandon()

    def lose(self, why: str) -> None:
        """One side has given the other up: every actor there is lost, once."""
        if self.lost is not None:
            return
        self.lost = NodeLost(self.node, why)
        outbound, self._sender, self.inbound = self._sender, None, None
        for serial in list(self.asks):
            self._fail_ask(serial, why)
        self._abandon()
        self.control.lose(self.lost)
        for spawned in list(self._spawned):
            spawned.end("stop")
        exit_ = Exit("lost", self.lost)
        for ref in list(self._refs.values()):
            cell: Any = ref.box_.cell
            cell.has_ended(exit_)
        if outbound is not None and outbound.link.lost is not None:
            outbound.dead_letter_unsent()

    def _fail_ask(self, serial: int, why: str) -> None:
        """No answer comes to this request."""
        entry = self.asks.pop(serial, None)
        if entry is not None:  # else the failure of another one has ended it
            ask, _, link, lane, number = entry
            kind = DeliveryUnknown if link.has_left(number, lane) else NotDelivered
            ask.fail(kind(ask.cell.path, why))

    def _abandon(self) -> None:
        """The askers there have been told that no answer comes."""
        for serial in list(self.inbound_asks):
            self.abandon(serial)

    def abandon(self, serial: int) -> None:
        """Nobody there waits any more for the answer to this request."""
        ask = self.inbound_asks.pop(serial, None)
        if ask is not None and not ask.done:
            ask.abandoned = True
            ask.cell.on_ask_abandoned(ask)

    def admit(self) -> None:
        """There is room: let those that wait leave."""
        for ref in list(self._refs.values()):
            if ref.box_.waiting:
                ref.box_.admit()

    # -- actors there

    def known(self, address: str) -> RemoteCell | None:
        """What stands here for an actor there, if anything does."""
        ref = self._refs.get(address)
        return None if ref is None else cast("RemoteCell", ref.box_.cell)

    def cell(self, address: str, generation: int = 1) -> RemoteCell:
        """What stands here for an actor there: one, as long as anybody has it."""
        cell = self.known(address)
        if cell is None:
            cell = RemoteCell(self, address, path_in(address), generation, self.local.system)
            self._refs[address] = cell.ref
            if self.lost is not None:
                cell.has_ended(Exit("lost", self.lost))
        return cell

    def forget(self, cell: RemoteCell) -> None:
        """The actor has ended."""
        if self._sender is not None:
            self._sender.close(cell.box)

    def observe(self, box: RemoteQueue) -> None:
        """Be told how much an actor there has to do."""
        if self._sender is not None:
            self._sender.observe(box)

    def credited(self, target: int | str, cost: int, load: int | None = None) -> None:
        """An actor there has taken messages, and may have told what it has to do."""
        box = None if self._sender is None else self._sender.boxes.get(target)
        if box is not None:
            box.credit += cost
            if load is not None:
                box.load = load
            if box.waiting:
                box.admit()

    def expired(self, frame: Frame) -> None:
        """A request was dropped before it left, since nobody waits for it any more."""
        self.credited(frame.target, cost_of(len(frame.meta) + len(frame.body)))
        serial = frame.id

        def fail() -> None:
            if entry := self.asks.pop(serial, None):
                ask, *_ = entry
                ask.fail(NotDelivered(ask.cell.path, "its original deadline passed in the send queue"))

        self.local.system.timers.call_after(EXPIRY_GRACE, fail)

    def report_expired(self, serial: int) -> None:
        """Fail an expired request of the peer after a grace period, unless it is canceled or may still be answered."""

        def fail() -> None:
            ask = self.inbound_asks.get(serial)
            if ask is None or ask.deferred:
                return
            _, _, current_ask = ask.cell.current or (None, None, None)
            if current_ask is not ask:
                ask.fail(TimeoutError("the request's original deadline passed before it was handled"))

        self.local.system.timers.call_after(EXPIRY_GRACE, fail)

    def cancel(self, ask: Ask) -> None:
        """Nobody waits for this answer any more."""
        entry = self.asks.pop(ask.serial, None)
        if entry is not None and self._sender is not None:
            _, _, link, lane, number = entry
            if link is self._sender.link:
                self._sender.cancel(ask.serial, lane, number)

    def stop(self, cell: RemoteCell, mode: StopMode) -> None:
        """Tell an actor there to end. If it may not be told, `cell.refusal` says so."""
        self.control.stop(cell, mode)

    # -- actors here

    def add_spawned(self, ref: Ref[Any]) -> None:
        """The other node has started this actor."""
        self._spawned[ref.box_.cell] = None
        if self.lost is not None:
            ref.box_.cell.end("stop")

    def has_spawned(self, cell: Cell) -> bool:
        """Whether the other node has started that actor: it may end it too."""
        return cell in self._spawned

    def answer(self, ask: RemoteAsk, value: object) -> None:
        """A request of the other node has its answer."""
        if self.inbound_asks.pop(ask.serial, None) is ask and self._sender is not None:
            self._sender.answer(ask, value)

    def answer_failure(self, ask: RemoteAsk, error: BaseException) -> None:
        """A request of the other node has failed."""
        if self.inbound_asks.pop(ask.serial, None) is ask:
            self.refuse(ask.serial, error)

    def refuse(self, serial: int, error: BaseException) -> None:
        """Answer with an error."""
        if self._sender is not None:
            self._sender.refuse(serial, error)

    def has_ended(self, address: str, cell: Cell) -> None:
        """An actor here has ended: the other node is told, if it has heard of it."""
        self._spawned.pop(cell, None)
        if self.inbound is not None:
            self.inbound.forget(address)
        if address not in self.announced or cell.exit is None:
            return
        self.announced.remove(address)
        self._exits[address] = end = encode_exit(cell.exit)
        if len(self._exits) > MAX_REMEMBERED_EXITS:
            self._exits.popitem(last=False)
        if self._sender is not None:
            self._sender.forget(cell)
            self._sender.send_control(Operation.DOWN, end, about=address)

    def watched(self, address: str) -> None:
        """The other node is back, and has not heard of an end of this actor."""
        if self.local.export_table.entry(address) is None and self._sender is not None:
            end = self._exits.get(address) or encode_exit(Exit("lost"))
            self._sender.send_control(Operation.DOWN, end, about=address)
