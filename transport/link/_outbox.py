"""The bounded, sans-I/O send queues of a link. The control queue has priority over the bulk queue."""

import enum
import math
from collections import deque
from typing import Final, final

from transport._framing._bundle import BEGIN, LAST, PIECE, length_of
from transport._framing._frame import Frame, stamp

from ._settings import MAX_BULK_FRAME

FRAME_OVERHEAD: Final = 64
"""Bytes charged per frame in addition to its size, which bounds the number of tiny frames."""


class Lane(enum.Enum):
    """A link's priority class. Each has a FIFO queue, and a bulk frame never overtakes a control frame."""

    CONTROL = "control"
    """Small frames, sent in batches ahead of the bulk queue."""

    BULK = "bulk"
    """Large frames, split into chunks and subject to flow control."""


HARD_LIMIT_FACTOR: Final = {Lane.CONTROL: 4, Lane.BULK: 64}
"""The multiple of its normal limit that a queue may reach through `press`."""


@final
class DeadlineFrame:
    """A frame whose remaining time is computed when it is sent, so that queuing counts against its deadline."""

    __slots__ = ("_data", "frame")

    def __init__(self, frame: Frame, data: bytes) -> None:
        self.frame = frame
        self._data = data

    def __len__(self) -> int:
        return len(self._data)

    def leave(self, now: float) -> bytes:
        """Return the encoded frame with the time remaining at `now`."""
        return stamp(self._data, self.frame.deadline - now)


type Item = bytes | DeadlineFrame


def item_of(frame: Frame, now: float) -> Item:
    """Encode a frame when it is queued, so that `FrameUnfit` reaches the sender."""
    data = frame.write(now)
    return data if frame.deadline == math.inf else DeadlineFrame(frame, data)


@final
class SendQueue:
    """The send queue of one priority. Frames are numbered from 1."""

    __slots__ = ("_first", "_limit", "_maximum", "barriers", "frames", "left", "posted", "refused", "size")

    def __init__(self, limit: int, most: int, first: SendQueue | None = None) -> None:
        self._limit = limit
        self._maximum = most
        """The hard limit for `press`, in bytes."""
        self._first = first
        """The queue that has priority over this one."""
        self.barriers: deque[int] = deque()
        """For each frame, the last priority frame that must precede it, because it may define an interned name."""
        self.frames: deque[Item] = deque()
        self.size = 0
        """Queued bytes, including the per-frame overhead."""
        self.posted = 0
        self.left = 0
        """The number of the last frame that expired or was at least partly written."""
        self.refused = False
        """Whether a frame was rejected since capacity last recovered."""

    def post(self, frame: Item, preamble: Item | None = None) -> int:
        """Queue a frame and return its number, or 0 if the queue is full.

        An empty queue accepts a frame of any size. `preamble` is queued directly before the frame, and only with it.
        """
        if self.size + len(frame) > self._limit and self.frames:
            self.refused = True
            return 0
        if preamble is not None:
            self._take(preamble)
        return self._take(frame)

    def press(self, frame: Item) -> bool:
        """Queue a frame unconditionally. Return False if the hard limit is exceeded."""
        self._take(frame)
        return self.size <= self._maximum

    def capacity_recovered(self) -> bool:
        """Return True once when the queue has drained to half its limit after a rejection."""
        if not self.refused or 2 * self.size > self._limit:
            return False
        self.refused = False
        return True

    def _take(self, frame: Item) -> int:
        self.frames.append(frame)
        if self._first is not None:
            self.barriers.append(self._first.posted)
        self.size += len(frame) + FRAME_OVERHEAD
        self.posted += 1
        return self.posted


@final
class Outbox:
    """The two send queues of a link, and the assembly of outgoing bundles."""

    __slots__ = (
        "_before_last", "_chunk", "_message", "_offset", "bulk", "control", "credit", "expired", "overdue", "oversized",
        "peer_limit",
    )  # fmt: skip

    def __init__(self, *, control: int, bulk: int, message: int, chunk: int) -> None:
        self.control = SendQueue(control, HARD_LIMIT_FACTOR[Lane.CONTROL] * control)
        self.bulk = SendQueue(bulk, HARD_LIMIT_FACTOR[Lane.BULK] * bulk, self.control)
        self._message = message
        self._chunk = chunk
        self._offset = 0
        """Bytes of the first bulk frame that were already sent."""
        self._before_last = 0, 0
        """The control and bulk frames that were complete before the last bundle."""
        self.credit = 0
        """The remaining bulk credit, in bytes."""
        self.overdue: list[Frame] = []
        """Expired frames that have not been reported yet."""
        self.peer_limit: int = MAX_BULK_FRAME
        """The largest bulk frame that the peer is known to accept, in bytes."""
        self.oversized: list[int] = []
        """The sizes of unreported frames that were queued before `peer_limit` was known, and dropped."""
        self.expired = 0
        """The total number of dropped frames."""

    @property
    def empty(self) -> bool:
        return not (self.control.frames or self.bulk.frames)

    @property
    def has_full_batch(self) -> bool:
        """Whether the queued control frames fill a bundle."""
        return self.control.size >= self._message

    @property
    def needs_callback(self) -> bool:
        """Whether there are dropped frames to report, or a rejected sender waits for capacity."""
        return bool(self.overdue or self.oversized) or self.control.refused or self.bulk.refused

    def is_through(self, number: int) -> bool:
        """Return whether bulk frame `number` was fully written."""
        return number < self.bulk.left or (number == self.bulk.left and not self._offset)

    def capacity_recovered(self) -> bool:
        """Return True once when either queue has recovered capacity after a rejection."""
        control, bulk = self.control.capacity_recovered(), self.bulk.capacity_recovered()
        return control or bulk

    def next(self, now: float, ahead: bytes = b"") -> bytes:
        """Return the next bundle (`ahead`, control frames, one bulk chunk), or empty bytes if there is none."""
        parts: list[bytes | memoryview] = [BEGIN]
        before = self.control.left, self.bulk.left - (self._offset > 0)
        if ahead:
            parts.append(ahead)
        if self.control.frames:
            self._take_control(parts, now)
        if self.bulk.frames:
            self._take_bulk(parts, now)
        if len(parts) == 1:
            return b""
        self._before_last = before
        return b"".join(parts)

    def disown_last_bundle(self) -> None:
        """Count the frames that end in the last bundle as not written, because the peer cannot have read all of it."""
        self.control.left, self.bulk.left = self._before_last

    def _take_control(self, parts: list[bytes | memoryview], now: float) -> None:
        queue = self.control
        frames, room, number = queue.frames, self._message, 0
        add = parts.append
        while frames and room > 0:
            frame = frames.popleft()
            if isinstance(frame, DeadlineFrame):
                if frame.frame.deadline <= now:
                    self._drop(queue, frame)
                    continue
                frame = frame.leave(now)
            add(length_of(len(frame)))
            add(frame)
            room -= len(frame)
            number += 1
        queue.left += number
        queue.size -= self._message - room + number * FRAME_OVERHEAD

    def _take_bulk(self, parts: list[bytes | memoryview], now: float) -> None:
        queue, room = self.bulk, min(self._chunk, self.credit)
        while queue.frames:
            frame = queue.frames[0]
            if len(frame) > self.peer_limit or (isinstance(frame, DeadlineFrame) and frame.frame.deadline <= now):
                queue.frames.popleft()
                queue.barriers.popleft()
                self._drop(queue, frame)
                continue
            if isinstance(frame, DeadlineFrame):
                if not room or queue.barriers[0] > self.control.left:
                    return
                queue.frames[0] = frame = frame.leave(now)
            rest = len(frame) - self._offset
            if (rest > room and not room) or queue.barriers[0] > self.control.left:
                return
            size = min(rest, room)
            if not self._offset:
                queue.left += 1
            parts.append(length_of((LAST if size == rest else PIECE) << 28 | size))
            parts.append(frame if size == len(frame) else memoryview(frame)[self._offset : self._offset + size])
            room -= size
            self.credit -= size
            if size < rest:
                self._offset += size
                return
            self._offset = 0
            queue.frames.popleft()
            queue.barriers.popleft()
            queue.size -= len(frame) + FRAME_OVERHEAD

    def _drop(self, queue: SendQueue, item: Item) -> None:
        queue.left += 1
        queue.size -= len(item) + FRAME_OVERHEAD
        self.expired += 1
        if isinstance(item, DeadlineFrame):
            self.overdue.append(item.frame)
        if queue is self.bulk and len(item) > self.peer_limit:
            self.oversized.append(len(item))
