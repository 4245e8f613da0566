"""Carry the items of streams over one link, and the acknowledgments of their marks; see `_calls._producer`.

Invariants:

- No frame of a stream overtakes another, so its end or error comes after all its items.
- Items never take a link past its normal limits. Those that do not fit wait here, and their producer soon waits too,
  because only a mark that has been sent can be acknowledged.
- A stream ends with its link, even in a handover, because an item or an acknowledgment may have been lost.

Design: An item takes the control queue while that is short, because one on demand is then written as fast as a reply.
"""

from collections import deque
from math import inf
from typing import Final, final

from actors._model.core._calls._producer import END, HALF_WINDOW_BYTES
from actors.node._errors import RemoteFailure
from transport._framing._frame import Frame, Operation
from transport.link import FrameTooLarge, LinkLost, OutboxFull
from transport.link._outbox import FRAME_OVERHEAD, Lane
from transport.wire import WireError
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._reply import Flow
lazy from transport.link._link import Link

from ._outbound import MAX_CONTROL_BYTES, FrameSender
from ._remote_cell import RemoteAsk
lazy from ._session import PeerSession

MAX_ENDED_STREAMS: Final = 1024
"""The streams of one link whose items may wait after their end. Further ones count toward its hard limit, as replies
do, because a peer could otherwise open any number of short streams without reading."""

MAX_UNREAD_BYTES: Final = 64 * HALF_WINDOW_BYTES
"""The limit for the unacknowledged items of one stream, besides two marked ones. It is generous, because a relay passes
on the marks that the producer has set for another serialization."""

_ITEM: Final = int(Operation.ITEM)
_CONTROL: Final = Lane.CONTROL


@final
class OutgoingStream(RemoteAsk):
    """A peer's request for a stream."""

    __slots__ = ("_flow", "_last_bulk", "_outbound", "_sent_marks", "_unsent")

    def __init__(
        self, message: object, sender: Cell | None, cell: Cell, session: PeerSession, serial: int, until: float
    ) -> None:
        super().__init__(message, sender, cell, session, serial, until)
        assert session.outbound is not None
        self._outbound: FrameSender = session.outbound
        self._flow: Flow | None = None
        self._unsent: deque[tuple[bytes, bool]] = deque()
        """The frames that wait for the link, each with whether it is a marked item."""
        self._sent_marks = 0
        """The marks that the peer may acknowledge."""
        self._last_bulk = 0

    @property
    def takes_items(self) -> bool:
        return True

    def emit(self, value: object, flow: Flow) -> None:
        if self.done:
            return
        session, self._flow = self.session, flow
        try:
            meta, body = session.local.message_types.codec.write_answer(type(self.message), value, session.refs_sent)
            is_marked = flow.count(len(meta) + len(body) + FRAME_OVERHEAD)
            self.send(Frame(_ITEM, self.request_id, int(is_marked), 0, inf, meta, body), is_marked=is_marked)
        except (WireError, FrameTooLarge) as error:
            session.local.log_invalid_reply(self, error)
            self.fail(error)
            self.abandoned = True
            self.cell.on_ask_abandoned(self)

    def acknowledge(self) -> None:
        """Pass on the peer's acknowledgment. One too many is ignored, because it would let items pile up here."""
        if self._sent_marks and self._flow is not None:
            self._sent_marks -= 1
            self._flow.acknowledge()

    def settle(self, value: object) -> None:
        if value is not END:  # The method does not stream in this process.
            super().settle(value)
        elif not self.done:
            self.done = True
            if self.session.inbound_asks.pop(self.request_id, None) is self:
                self.send(Frame(Operation.REPLY, self.request_id, 1))

    def send(self, frame: Frame, *, is_marked: bool = False) -> None:
        """Send a frame after the earlier ones. Raises `WireError` or `FrameTooLarge`."""
        outbound, link, data = self._outbound, self._outbound.link, frame.write(0.0)
        may_take_control = len(data) <= MAX_CONTROL_BYTES and not (self._unsent or link.has_full_batch_)
        if may_take_control and (not self._last_bulk or link.is_through(self._last_bulk)):
            self._sent_marks += is_marked
            link.press(data, _CONTROL)
            return
        link.check_bulk_size_(len(data))
        self._unsent.append((data, is_marked))
        if len(self._unsent) == 1:
            outbound.unsent_streams[self.request_id] = self
            if outbound.is_bulk_stalled:
                outbound.stall(self)
            else:
                self.admit()
        if self.done and self._unsent:
            outbound.ended_streams.add(self)
            if len(outbound.ended_streams) > MAX_ENDED_STREAMS:
                for data, _ in self._unsent:
                    link.press(data, Lane.BULK)
                self.drop_unsent()

    def admit(self) -> None:
        """Send the frames that wait, while the link has room."""
        while self._unsent:
            data, is_marked = self._unsent[0]
            try:
                self._last_bulk = self._outbound.link.post(data, Lane.BULK)
            except OutboxFull:
                self._outbound.stall(self)
                return
            except LinkLost:
                break
            self._sent_marks += is_marked
            self._unsent.popleft()
        self.drop_unsent()

    def drop_unsent(self) -> None:
        """Forget the frames that wait."""
        self._unsent.clear()
        self._outbound.forget_stream(self)


@final
class IncomingFlow:
    """The `Flow` of a stream from a peer. It repeats the peer's marks."""

    __slots__ = ("__weakref__", "_is_marked", "_link", "_marks", "_more", "_since_mark", "_unread")

    def __init__(self, link: Link, serial: int) -> None:
        self._link = link
        self._more = Frame(Operation.MORE, serial).write(0.0)
        self._is_marked = False
        self._unread = self._since_mark = 0
        self._marks: deque[int] = deque()
        """The part of `_unread` that each open mark stands for."""

    def receive(self, frame: Frame) -> None:
        """Account for the next item. Raise `RemoteFailure` if the peer has sent far more than it may."""
        self._is_marked = bool(frame.target)
        is_exempt = self._is_marked and len(self._marks) < 2
        size = FRAME_OVERHEAD + (0 if is_exempt else len(frame.meta) + len(frame.body))
        self._unread += size
        self._since_mark += size
        if self._is_marked:
            self._marks.append(self._since_mark)
            self._since_mark = 0
        if self._unread > MAX_UNREAD_BYTES:
            problem = (
                f"the peer has sent more than {MAX_UNREAD_BYTES >> 20} MiB of items without waiting for the reader"
            )
            raise RemoteFailure("InvalidReply", problem)

    def count(self, size: int, /) -> bool:
        return self._is_marked

    def acknowledge(self) -> None:
        if self._marks:
            self._unread -= self._marks.popleft()
            self._link.press(self._more)
