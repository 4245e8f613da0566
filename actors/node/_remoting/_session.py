"""What two nodes have in common, from the first link between them until one has given the other up."""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING, Any, Final, cast, final
from weakref import WeakValueDictionary

from actors._core._message import Exit
from actors.node._errors import DeliveryUnknown, NodeLost, NotDelivered
from transport.wire import Operation

from ._control import ControlRequests
from ._error_codec import ending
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
    from ._remote_cell import RemoteAsk, RemoteBox

EXPIRY_GRACE: Final = 1.0
"""Seconds between dropping an expired request and failing it. The asker's own timeout normally comes first; the error
is for an asker that extended its deadline after sending, and would otherwise wait forever."""

REMEMBERED: Final = 10_000
"""Ends of actors that are remembered for a node that did not hear of them, as its link was broken."""


@final
class PeerSession:
    """Refs to actors of one other node, and the requests that are open in both directions.

    It outlives a link that breaks, as long as another one comes soon enough. When one side has given the other up it is
    over for both: all its refs are `lost`, and are found anew in the next session.
    """

    def __init__(self, id: int, node: str, home: LocalNode) -> None:
        self.id = id
        self.node = node
        self.home = home
        self.asks: dict[int, tuple[Ask, RemoteBox, Link, Lane, int]] = {}
        """Requests that have left, and by which frame."""
        self.in_hand: dict[int, RemoteAsk] = {}
        """Requests of the other node that have no answer yet."""
        self.known_there: set[str] = set()
        """The actors of this process that the other node has heard of."""
        self.questions: ControlRequests = ControlRequests(self)
        self.places: GroupMemberships = GroupMemberships()
        self.lost: NodeLost | None = None
        self.breaks: int = 0
        """How often a link of it has ended."""
        self._serial = 0
        self._guests: dict[Cell, None] = {}
        """Actors that the other node has started here: they end with the session."""
        self._refs: WeakValueDictionary[str, Ref[Any]] = WeakValueDictionary()
        self._ends: OrderedDict[str, EncodedExit] = OrderedDict()
        self._speech: FrameSender | None = None
        self.hearing: FrameDispatcher | None = None
        """Takes the frames of the present link; None while there is none."""

    def __repr__(self) -> str:
        state = "lost" if self.lost else "up" if self.is_up else "interrupted"
        return f"<PeerSession with {self.node}, {state}, {len(self._refs)} refs>"

    @property
    def is_up(self) -> bool:
        """Whether messages leave now."""
        return self._speech is not None

    @property
    def refs(self) -> int:
        """How many actors of the other node are known here."""
        return len(self._refs)

    @property
    def link(self) -> Link | None:
        return None if self._speech is None else self._speech.link

    @property
    def speech(self) -> FrameSender | None:
        return self._speech

    def next_serial(self) -> int:
        self._serial += 1
        return self._serial

    # -- its links

    def begin(self, link: Link) -> None:
        """There is a link, the first or another one. What has waited leaves by it."""
        self._speech = FrameSender(link, self)
        self.hearing = FrameDispatcher(link, self)
        for address, ref in list(self._refs.items()):
            box: Any = ref.box_
            if box.cell.exit is None:
                box.turn(self._speech)
                self._speech.say(Operation.WATCH, about=address)
                if box.cell.is_observed:
                    self._speech.observe(box)
        self.home.groups.tell_all(self)
        self.questions.renew(self._speech)
        self.admit()

    def interrupt(self, link: Link, *, clean: bool) -> None:
        """The link has ended. If it was not a clean end, nobody knows what became of what had left by it."""
        if self.link is link:
            self.breaks += 1
            speech, self._speech, self.hearing = self._speech, None, None
            for ref in list(self._refs.values()):
                box: Any = ref.box_
                box.turn(None)
            if speech is not None:
                speech.dead_letter_unsent()
        why = "its link broke" if link.lost is None else str(link.lost.why.value)
        for serial, (_, _, by, lane, number) in list(self.asks.items()):
            if by is link and not (clean and link.has_left(number, lane)):
                self._give_up(serial, why)
        self.questions.interrupt(why)
        if not clean:
            self._abandon()

    def lose(self, why: str) -> None:
        """One side has given the other up: every actor there is lost, once."""
        if self.lost is not None:
            return
        self.lost = NodeLost(self.node, why)
        speech, self._speech, self.hearing = self._speech, None, None
        for serial in list(self.asks):
            self._give_up(serial, why)
        self._abandon()
        self.questions.lose(self.lost)
        for guest in list(self._guests):
            guest.end("stop")
        exit_ = Exit("lost", self.lost)
        for ref in list(self._refs.values()):
            cell: Any = ref.box_.cell
            cell.has_ended(exit_)
        if speech is not None and speech.link.lost is not None:
            speech.dead_letter_unsent()

    def _give_up(self, serial: int, why: str) -> None:
        """No answer comes to this request."""
        entry = self.asks.pop(serial, None)
        if entry is not None:  # else the failure of another one has ended it
            ask, _, link, lane, number = entry
            kind = DeliveryUnknown if link.has_left(number, lane) else NotDelivered
            ask.fail(kind(ask.cell.path, why))

    def _abandon(self) -> None:
        """The askers there have been told that no answer comes."""
        for serial in list(self.in_hand):
            self.abandon(serial)

    def abandon(self, serial: int) -> None:
        """Nobody there waits any more for the answer to this request."""
        ask = self.in_hand.pop(serial, None)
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
            cell = RemoteCell(self, address, path_in(address), generation, self.home.system)
            self._refs[address] = cell.ref
            if self.lost is not None:
                cell.has_ended(Exit("lost", self.lost))
        return cell

    def forget(self, cell: RemoteCell) -> None:
        """The actor has ended."""
        if self._speech is not None:
            self._speech.close(cell.box)

    def observe(self, box: RemoteBox) -> None:
        """Be told how much an actor there has to do."""
        if self._speech is not None:
            self._speech.observe(box)

    def credited(self, target: int | str, cost: int, load: int | None = None) -> None:
        """An actor there has taken messages, and may have told what it has to do."""
        box = None if self._speech is None else self._speech.boxes.get(target)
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
                entry[0].fail(NotDelivered(entry[0].cell.path, "its original deadline passed in the send queue"))

        self.home.system.timers.call_after(EXPIRY_GRACE, fail)

    def report_expired(self, serial: int) -> None:
        """Fail an expired request of the peer after a grace period, unless it is canceled or may still be answered."""

        def fail() -> None:
            ask = self.in_hand.get(serial)
            if ask is not None and not ask.deferred and (ask.cell.current is None or ask.cell.current[2] is not ask):
                ask.fail(TimeoutError("the request's original deadline passed before it was handled"))

        self.home.system.timers.call_after(EXPIRY_GRACE, fail)

    def cancel(self, ask: Ask) -> None:
        """Nobody waits for this answer any more."""
        entry = self.asks.pop(ask.serial, None)
        if entry is not None and self._speech is not None:
            _, _, link, lane, number = entry
            if link is self._speech.link:
                self._speech.cancel(ask.serial, lane, number)

    def stop(self, cell: RemoteCell, mode: StopMode) -> None:
        """Tell an actor there to end. If it may not be told, `cell.refusal` says so."""
        self.questions.stop(cell, mode)

    # -- actors here

    def guest(self, ref: Ref[Any]) -> None:
        """The other node has started this actor."""
        self._guests[ref.box_.cell] = None
        if self.lost is not None:
            ref.box_.cell.end("stop")

    def has_started(self, cell: Cell) -> bool:
        """Whether the other node has started that actor: it may end it too."""
        return cell in self._guests

    def answer(self, ask: RemoteAsk, value: object) -> None:
        """A request of the other node has its answer."""
        if self.in_hand.pop(ask.serial, None) is ask and self._speech is not None:
            self._speech.answer(ask, value)

    def answer_failure(self, ask: RemoteAsk, error: BaseException) -> None:
        """A request of the other node has failed."""
        if self.in_hand.pop(ask.serial, None) is ask:
            self.refuse(ask.serial, error)

    def refuse(self, serial: int, error: BaseException) -> None:
        """Answer with an error."""
        if self._speech is not None:
            self._speech.refuse(serial, error)

    def has_ended(self, address: str, cell: Cell) -> None:
        """An actor here has ended: the other node is told, if it has heard of it."""
        self._guests.pop(cell, None)
        if self.hearing is not None:
            self.hearing.forget(address)
        if address not in self.known_there or cell.exit is None:
            return
        self.known_there.remove(address)
        self._ends[address] = end = ending(cell.exit)
        if len(self._ends) > REMEMBERED:
            self._ends.popitem(last=False)
        if self._speech is not None:
            self._speech.forget(cell)
            self._speech.say(Operation.DOWN, end, about=address)

    def watched(self, address: str) -> None:
        """The other node is back, and has not heard of an end of this actor."""
        if self.home.directory.entry(address) is None and self._speech is not None:
            end = self._ends.get(address) or ending(Exit("lost"))
            self._speech.say(Operation.DOWN, end, about=address)
