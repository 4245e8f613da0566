"""A link: one websocket between two nodes, that carries frames."""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Final, final

import attrs
import trio

from ._driver import LinkDriver
from ._errors import FrameTooLarge, LinkLost, OutboxFull, Why
from ._handshake import Handshake
from ._inbound import Inbound
from ._outbox import Lane, Outbox, item_of
from ._settings import LinkSettings
from ._state import LinkState

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..wire import Frame
    from ._outbox import Item, LaneQueue
    from ._settings import Identity, Peer


_CONTROL: Final = Lane.CONTROL  # members of an enum are looked up slowly


@attrs.frozen
class LinkStats:
    """What a link has done so far, and what it holds."""

    frames_sent: int
    """Frames of both lanes of which anything was written."""

    frames_expired: int
    """Frames that were dropped here, since their deadline had passed when it was their turn."""

    frames_received: int
    bytes_sent: int
    """Bytes on the driver."""

    bytes_received: int
    control_queued: int
    """Bytes that wait in the control lane."""

    bulk_queued: int
    credit: int
    """Bytes that may leave by the bulk lane before the peer grants more."""

    round_trip: float | None
    """Seconds to the peer and back, smoothed; None until measured."""


@final
class Link:
    """One connection to another node. `run` it in a task; post from any other.

    `receive(link, frame, lane)` gets every frame, in the order of its lane. It is sync, called by the task that reads:
    whatever it does, the link waits for, so it puts the frame somewhere and returns. If it raises, the link ends.

    A frame is delivered at most once. After the link has ended, `has_left` says of which frames the peer may know.

    Args:
        stream: any Trio stream, already encrypted where that is wanted. The link closes it.
        dials: whether this side made the connection. The other one must say the opposite.
        mask: whether the side that dials masks what it sends by a random key, as websockets must on a network. Where
            nobody is between the two ends (a unix socket, loopback, TLS) it may do without, which costs nothing.
        address: for `Peer`.
        names: those in the peer's certificate, if it has shown one: the id that it gives must be among them.
        admit: sees who is there, once that is proven, and may raise `HandshakeFailed`.
        opened: is called once, before the first frame comes.
        expired: `expired(link, frame)` gets each `Frame` that was dropped since its deadline had passed when it was its
            turn to leave. Sync, as `receive`, and it may post.
        roomy: `roomy(link)` is called when `post` has raised `OutboxFull` and there is plenty of room again. As
            `expired`.
    """

    def __init__(
        self,
        stream: trio.abc.Stream,
        me: Identity,
        receive: Callable[[Link, bytes, Lane], object],
        *,
        dials: bool,
        mask: bool = True,
        settings: LinkSettings | None = None,
        address: str = "",
        names: tuple[str, ...] | None = None,
        admit: Callable[[Peer], None] | None = None,
        opened: Callable[[Link], None] | None = None,
        expired: Callable[[Link, Frame], object] | None = None,
        roomy: Callable[[Link], object] | None = None,
    ) -> None:
        self._settings = settings = LinkSettings() if settings is None else settings
        self._stream = stream
        self._address = address
        self._opened = opened
        self._on_expired = expired
        self._on_capacity = roomy
        self._handshaker = Handshake(me, settings.window, dials=dials, address=address, names=names, admit=admit)
        self._outbox = Outbox(
            control=settings.control_queue, bulk=settings.bulk_queue, message=1 << 16, chunk=settings.chunk
        )
        self._inbound = Inbound(partial(receive, self), window=settings.window, largest=settings.bulk_frame)
        self._link_state = LinkState(address)
        self._dials = dials
        self._mask = mask
        self._link_driver: LinkDriver | None = None
        self._since = math.inf
        self._until: float | None = None

    def __repr__(self) -> str:
        lost = self.lost
        state = "up" if self.is_up else "not up yet" if lost is None else lost.why.value
        return f"<Link to {self._name}, {state}>"

    @property
    def _name(self) -> str:
        return self._address if self.peer is None else self.peer.node

    # -- what it is

    @property
    def peer(self) -> Peer | None:
        """Who is there. None until the handshake is over."""
        return self._handshaker.peer

    @property
    def claimed(self) -> str | None:
        """The node id that the peer gave, which may not be proven yet."""
        return self._handshaker.claimed

    @property
    def held(self) -> float:
        """Seconds that the link has been up, or was."""
        return max(0.0, (trio.current_time() if self._until is None else self._until) - self._since)

    @property
    def is_up(self) -> bool:
        """Whether frames are taken and the peer is there."""
        return self._link_state.is_up and not self._link_state.closing.is_set()

    @property
    def suspect(self) -> bool:
        """Whether the peer has been silent for `LinkSettings.suspect` seconds."""
        return self._link_driver is not None and self._link_driver.suspect

    @property
    def lost(self) -> LinkLost | None:
        """Why the link has ended or is ending; None before."""
        return self._link_state.lost(self._name)

    @property
    def round_trip(self) -> float | None:
        """Seconds to the peer and back, smoothed; None until measured."""
        return self._inbound.trip.seconds

    @property
    def sent_at(self) -> float:
        """For `receive`: when the peer sent the frame, by Trio's clock here; half a round trip ago."""
        return self._inbound.left

    @property
    def messages(self) -> int:
        """How many websocket messages have come: the frames of one are given on without a pause."""
        return self._inbound.messages

    @property
    def heard_out(self) -> bool:
        """Whether the peer has said goodbye: it has read all that had left before this side did."""
        return self._link_driver is not None and self._link_driver.heard_out

    def stats(self) -> LinkStats:
        """Counters of this moment."""
        box, driver = self._outbox, self._link_driver
        return LinkStats(
            frames_sent=box.control.left + box.bulk.left - box.expired,
            frames_expired=box.expired,
            frames_received=self._inbound.frames,
            bytes_sent=0 if driver is None else driver.sent,
            bytes_received=0 if driver is None else driver.received,
            control_queued=box.control.size,
            bulk_queued=box.bulk.size,
            credit=box.credit,
            round_trip=self.round_trip,
        )

    # -- what it is told

    def post(self, frame: bytes | Frame, lane: Lane = Lane.CONTROL) -> int:
        """Take a frame to be sent, and give its number for `has_left`. Sync.

        A `Frame` with a deadline, by Trio's clock, is written when it leaves, and dropped if that has passed: see
        `expired`. Bytes leave as they are. Before the handshake is over frames wait.

        Raises `OutboxFull`, `FrameTooLarge`, `LinkLost` or `FrameUnfit`, and has then not taken the frame.
        """
        item = _item(frame)
        queue = self._queue(item, lane)
        number = queue.post(item)
        if not number:
            raise OutboxFull(self._name, queue.size)
        driver = self._link_driver
        if driver is not None and driver.parked is not None:
            driver.wake()
        return number

    def post_with_preamble_(self, preamble: Frame, frame: Frame, lane: Lane) -> int:
        """Like `post`, but queue `preamble` directly before `frame`. Either both are queued or neither is."""
        first, item = _item(preamble), _item(frame)
        queue = self._queue(max(first, item, key=len), lane)
        number = queue.post(item, first)
        if not number:
            raise OutboxFull(self._name, queue.size)
        self._wake()
        return number

    def unsent_(self) -> list[bytes]:
        """Return the frames without a deadline that were not completely written."""
        return [item for item in (*self._outbox.control.frames, *self._outbox.bulk.frames) if isinstance(item, bytes)]

    def press(self, frame: bytes | Frame, lane: Lane = Lane.CONTROL) -> None:
        """Take a frame whatever waits in its lane: an answer, a word that others rest on. Sync.

        A peer that lets 4 times `LinkSettings.control_queue` pile up, or 64 times `bulk_queue`, does not read: the link
        is cut. Raises `FrameTooLarge` and `FrameUnfit`; does nothing when the link has ended.
        """
        if self._link_state.closing.is_set():
            return
        if isinstance(frame, bytes):
            item = frame
        else:
            item = frame.write(0.0 if frame.deadline == math.inf else trio.current_time())
        if not self._queue(item, lane).press(item):
            self.cut(Why.UNREAD)
        self._wake()

    async def post_wait(self, frame: bytes | Frame, lane: Lane = Lane.CONTROL) -> int:
        """As `post`, but wait for room, in the order of coming. Cancelled, it has not taken the frame.

        A cancel point always, a schedule point only when it waits: so what is posted in a row leaves together.
        """
        item = _item(frame)
        queue = self._queue(item, lane)
        await trio.lowlevel.checkpoint_if_cancelled()
        number = queue.post(item)
        if number:
            self._wake()
            return number
        task = trio.lowlevel.current_task()
        blocked = queue.add_blocked(item, lambda: trio.lowlevel.reschedule(task))

        def abort(_: object) -> trio.lowlevel.Abort:
            queue.leave(blocked)  # now, not when this task runs again: the frame could be taken before
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)
        if not blocked.number:
            raise self._refusal()
        return blocked.number

    def has_left(self, number: int, lane: Lane = Lane.CONTROL) -> bool:
        """Whether any of that frame was written, so that the peer may have got it. If not, it never will once the link
        has ended. One that was dropped counts as written: `expired` has told of it."""
        return number <= (self._outbox.control if lane is Lane.CONTROL else self._outbox.bulk).left

    def is_through(self, number: int) -> bool:
        """Whether all of that frame of the bulk lane was written: what is posted now comes after it."""
        return self._outbox.is_through(number)

    @property
    def is_quiet(self) -> bool:
        """Whether no frame of the bulk lane waits, or is being written: nothing can overtake one."""
        return self._outbox.is_through(self._outbox.bulk.posted)

    def hold(self, size: int) -> None:
        """So many bytes of bulk frames are still in use here: the peer may send that much less. For `receive`."""
        self._inbound.window.hold(size)

    def let_go(self, size: int) -> None:
        """So many bytes that were held are free again."""
        self._inbound.window.let_go(size)
        self._wake()

    def close(self, why: Why = Why.CLOSED) -> None:
        """End the link: what is queued may still leave, within `LinkSettings.close` seconds. Sync; `run` returns when
        it is done. Frames that come until the peer has answered are still given on."""
        self._link_state.end(why)

    def cut(self, why: Why = Why.CLOSED) -> None:
        """End the link at once: nothing more leaves, and nothing more is given on. Sync."""
        if self._link_driver is None:
            self._link_state.end(why)
        else:
            self._link_driver.cut(why)

    def _wake(self) -> None:
        if self._link_driver is not None:
            self._link_driver.wake()

    def _refusal(self) -> LinkLost:
        return self.lost or LinkLost(self._name, Why.CANCELLED)

    def _queue(self, item: Item, lane: Lane) -> LaneQueue:
        if self._link_state.closing.is_set():
            raise self._refusal()
        if lane is _CONTROL:
            queue, limit = self._outbox.control, self._settings.control_frame
        else:
            queue, limit = self._outbox.bulk, self._settings.bulk_frame
        if len(item) > limit:
            raise FrameTooLarge(len(item), limit)
        return queue

    # -- its life

    async def run(self, *, task_status: trio.TaskStatus[Link] = trio.TASK_STATUS_IGNORED) -> None:
        """Shake hands, then carry frames until the link ends, for whatever reason: `lost` says which.

        Raises `HandshakeFailed` if it never came up. Started by `nursery.start`, it is up when that returns. Cancelling
        it cuts the connection at once. The stream is closed in every case. May be called once.
        """
        self._link_driver = driver = LinkDriver(
            self._stream,
            self._handshaker,
            self._outbox,
            self._inbound,
            self._link_state,
            self._settings,
            address=self._address,
            dials=self._dials,
            mask=self._mask,
            up=self._begin,
            expired=self._expired,
            roomy=self._notify_capacity,
        )
        try:
            await driver.run(lambda: task_status.started(self))
        finally:
            self._until = trio.current_time()
            self._link_state.end(Why.CANCELLED)
            self._outbox.control.close()
            self._outbox.bulk.close()
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(self._stream)
        if self._link_state.failure is not None:
            raise self._link_state.failure

    def _begin(self) -> None:
        self._since = trio.current_time()
        if self._opened is not None:
            self._opened(self)

    def _notify_capacity(self) -> None:
        if self._on_capacity is not None:
            self._on_capacity(self)

    def _expired(self, frame: Frame) -> None:
        if self._on_expired is not None:
            self._on_expired(self, frame)


def _item(frame: bytes | Frame) -> Item:
    """What a lane takes. Most frames have no deadline, and need no time."""
    if isinstance(frame, bytes):
        return frame
    return frame.write(0.0) if frame.deadline == math.inf else item_of(frame, trio.current_time())
