"""What waits to be written on a link: two lanes, bounded, control before bulk. Plain: no I/O."""

from __future__ import annotations

import enum
import math
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, TypeAlias, final

from ..wire._bundle import BEGIN, LAST, PIECE, length_of
from ..wire._frame import stamp

if TYPE_CHECKING:
    from ..wire import Frame

FRAME_OVERHEAD: Final = 64
"""Bytes that a frame counts beside its own: the smallest ones are bounded too."""


class Lane(enum.Enum):
    """The two ways over a link. Order holds within one, and no bulk frame overtakes a control frame."""

    CONTROL = "control"
    """For small frames: all that wait leave together, before anything of the bulk lane."""

    BULK = "bulk"
    """For payloads: cut into chunks, and only as many bytes as the peer has granted."""


HARD_LIMIT_FACTOR: Final = {Lane.CONTROL: 4, Lane.BULK: 64}
"""How many times over its limit a lane may be by frames that cannot wait."""


@final
class DeadlineFrame:
    """A frame with a deadline. The time left is written when it leaves, so that what it spends here is the sender's."""

    __slots__ = ("_data", "frame")

    def __init__(self, frame: Frame, data: bytes) -> None:
        self.frame = frame
        self._data = data

    def __len__(self) -> int:
        return len(self._data)

    def leave(self, now: float) -> bytes:
        """The bytes to write now."""
        return stamp(self._data, self.frame.deadline - now)


Item: TypeAlias = bytes | DeadlineFrame


def item_of(frame: Frame, now: float) -> Item:
    """What a lane takes for a frame. Raises `FrameUnfit` now, since nobody could be told when it leaves."""
    data = frame.write(now)
    return data if frame.deadline == math.inf else DeadlineFrame(frame, data)


@final
class BlockedFrame:
    """A frame that waits for room in a lane."""

    __slots__ = ("_admitted", "frame", "number")

    def __init__(self, frame: Item, admitted: Callable[[], None]) -> None:
        self.frame = frame
        self.number = 0
        """The number that its lane gave it; 0 while it waits."""
        self._admitted = admitted

    def give(self, number: int) -> None:
        self.number = number
        self._admitted()


@final
class LaneQueue:
    """One lane. Frames are numbered from 1."""

    __slots__ = ("_first", "_limit", "_maximum", "barriers", "frames", "left", "posted", "refused", "size", "waiting")

    def __init__(self, limit: int, most: int, first: LaneQueue | None = None) -> None:
        self._limit = limit
        self._maximum = most
        """Bytes that frames which cannot wait may bring it to."""
        self._first = first
        """The lane that goes first."""
        self.barriers: deque[int] = deque()
        """For each frame, the last one of that lane that must leave before it: it may explain a name in this one."""
        self.frames: deque[Item] = deque()
        self.size = 0
        """Bytes that wait, with the cost of each frame."""
        self.posted = 0
        self.left = 0
        """The number of the last frame that was dropped, or of which anything was written."""
        self.refused = False
        """Whether a frame found no room since there was plenty."""
        self.waiting: deque[BlockedFrame] = deque()

    def post(self, frame: Item, preamble: Item | None = None) -> int:
        """Take the frame and give its number; 0 if there is no room, or others wait for it. A lane that is empty has
        room for any frame. `preamble` is queued directly before the frame, and only with it."""
        if self.waiting or (self.size + len(frame) > self._limit and self.frames):
            self.refused = True
            return 0
        if preamble is not None:
            self._take(preamble)
        return self._take(frame)

    def press(self, frame: Item) -> bool:
        """Take the frame whatever the room is. False if there is far too much already: nobody reads it."""
        self._take(frame)
        return self.size <= self._maximum

    def capacity_recovered(self) -> bool:
        """Whether there is plenty of room again, after a frame found none. Once."""
        if not self.refused or 2 * self.size > self._limit:
            return False
        self.refused = False
        return True

    def add_blocked(self, frame: Item, admitted: Callable[[], None]) -> BlockedFrame:
        """Let the frame wait for room, behind those that do. `admitted` is called once it has been taken."""
        blocked = BlockedFrame(frame, admitted)
        self.waiting.append(blocked)
        return blocked

    def leave(self, blocked: BlockedFrame) -> None:
        """A frame that waits is not to be sent any more."""
        self.waiting.remove(blocked)
        self.admit()

    def admit(self) -> None:
        """Take what waits, as far as there is room."""
        while self.waiting and (self.size + len(self.waiting[0].frame) <= self._limit or not self.frames):
            blocked = self.waiting.popleft()
            blocked.give(self._take(blocked.frame))

    def close(self) -> None:
        """Nobody waits any more."""
        while self.waiting:
            self.waiting.popleft().give(0)

    def _take(self, frame: Item) -> int:
        self.frames.append(frame)
        if self._first is not None:
            self.barriers.append(self._first.posted)
        self.size += len(frame) + FRAME_OVERHEAD
        self.posted += 1
        return self.posted


@final
class Outbox:
    """Both lanes, and what leaves next."""

    __slots__ = ("_chunk", "_message", "_offset", "bulk", "control", "credit", "expired", "overdue")

    def __init__(self, *, control: int, bulk: int, message: int, chunk: int) -> None:
        self.control = LaneQueue(control, HARD_LIMIT_FACTOR[Lane.CONTROL] * control)
        self.bulk = LaneQueue(bulk, HARD_LIMIT_FACTOR[Lane.BULK] * bulk, self.control)
        self._message = message
        self._chunk = chunk
        self._offset = 0
        """Bytes of the first bulk frame that have left."""
        self.credit = 0
        """Bytes that may leave by the bulk lane."""
        self.overdue: list[Frame] = []
        """Frames that were dropped, since their time was over, and of which nobody has been told."""
        self.expired = 0
        """Frames that were dropped."""

    @property
    def empty(self) -> bool:
        return not (self.control.frames or self.bulk.frames)

    @property
    def has_full_batch(self) -> bool:
        """Whether the control frames that wait fill a message."""
        return self.control.size >= self._message

    def is_through(self, number: int) -> bool:
        """Whether all of that bulk frame was written."""
        return number < self.bulk.left or (number == self.bulk.left and not self._offset)

    def capacity_recovered(self) -> bool:
        """Whether a lane that had no room has plenty again. Once."""
        control, bulk = self.control.capacity_recovered(), self.bulk.capacity_recovered()
        return control or bulk

    def next(self, now: float, ahead: bytes = b"") -> bytes:
        """The bundle to write now: `ahead`, the control frames that wait, one chunk of bulk. Empty for nothing."""
        parts: list[bytes | memoryview] = [BEGIN]
        if ahead:
            parts.append(ahead)
        if self.control.frames:
            self._take_control(parts, now)
        if self.bulk.frames:
            self._take_bulk(parts, now)
        return b"".join(parts) if len(parts) > 1 else b""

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
        if queue.waiting:
            queue.admit()

    def _take_bulk(self, parts: list[bytes | memoryview], now: float) -> None:
        queue, room = self.bulk, min(self._chunk, self.credit)
        while queue.frames:
            frame = queue.frames[0]
            if isinstance(frame, DeadlineFrame):
                if frame.frame.deadline <= now:
                    queue.frames.popleft()
                    queue.barriers.popleft()
                    self._drop(queue, frame)
                    continue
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
            if queue.waiting:
                queue.admit()

    def _drop(self, queue: LaneQueue, item: DeadlineFrame) -> None:
        queue.left += 1
        queue.size -= len(item) + FRAME_OVERHEAD
        self.expired += 1
        self.overdue.append(item.frame)
        if queue.waiting:
            queue.admit()
