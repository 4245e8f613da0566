"""The delivery order of waiting messages: by priority, then by weighted fair scheduling of producers, then by number.

Each producer has one `ProducerQueue` per priority, which is in its `StrideScheduler` at most once. Sans-I/O.
"""

from bisect import bisect_left
from collections import deque
from heapq import heappop, heappush
from math import inf

from ._progress import BacklogPage, ProducerProgress, UnackedMessage


class StrideScheduler:
    """Self-clocked fair queuing (Golestani, 1994): evenly spread choices in proportion to weight.

    A source leaves the scheduler when it is taken, and accumulates no credit until it is put back. Its position is
    then one stride ahead, so new sources cannot hold up those that are waiting. Each operation is O(log n).
    """

    __slots__ = ("_added", "_heap", "_now")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, ProducerQueue]] = []
        self._now = 0.0
        self._added = 0

    def __bool__(self) -> bool:
        return bool(self._heap)

    def put(self, source: ProducerQueue, *, is_owed: bool = False) -> None:
        """Add a source that is not in the scheduler. One that `is_owed` a delivery goes next."""
        self._added += 1
        if is_owed:
            heappush(self._heap, (self._now, -self._added, source))
        else:
            heappush(self._heap, (self._now + 1.0 / source.weight, self._added, source))

    def take(self) -> ProducerQueue | None:
        """Remove and return the next source, or return None if there is none."""
        if not self._heap:
            return None
        self._now, _, source = heappop(self._heap)
        return source


class ReadyQueue:
    """A queue ordered by priority, then by producer weight, then by number. Delayed messages enter when due."""

    __slots__ = ("_last", "_later", "_order", "_schedulers", "delayed")

    def __init__(self) -> None:
        # By priority, highest first.
        self._schedulers: dict[int, StrideScheduler] = {0: StrideScheduler()}
        self._last: ProducerQueue | None = None  # the last one served
        self._later: list[tuple[float, int, UnackedMessage | BacklogPage]] = []  # a heap by due time
        self._order: int = 0
        self.delayed: int = 0
        """The number of messages that are not due yet."""

    def add(self, item: UnackedMessage, now: float) -> None:
        """Append a new message to its producer's queue."""
        options, progress = item.options, item.entry.progress
        if options is not None or item.failures:
            due = due_time(item)
            if due > now:
                self.postpone(item, due)
                return
        queue = (progress.queues.get(0) if options is None else None) or self._queue_of(item)
        queue.ready.append(item)
        if not queue.is_scheduled:
            queue.schedule()

    def take(self) -> UnackedMessage | BacklogPage | None:
        """Remove and return the next message or page."""
        last = self._last
        if last is not None and last.ready:
            if not last.waits and len(self._schedulers) == 1 and not last.scheduler:
                last.is_owed = False
                return last.ready.popleft()
            last.schedule()  # not earlier, because the caller may have put it on hold
        for scheduler in self._schedulers.values():
            while (queue := scheduler.take()) is not None:
                queue.is_scheduled = False
                if not queue.waits:  # A prefetched message can put a scheduled queue on hold.
                    self._last = queue
                    return queue.ready.popleft()
        return None

    def refund(self, item: UnackedMessage | BacklogPage) -> None:
        """Let the producer of `item`, which was taken but not delivered, go next: only deliveries use its share."""
        self._queue_of(item).is_owed = True

    def page_after(self, page: BacklogPage) -> BacklogPage | None:
        """Return the page that directly follows one that was just taken, if there is one."""
        ready = self._queue_of(page).ready
        return ready[0] if ready and isinstance(ready[0], BacklogPage) else None

    def put_front(self, page: BacklogPage, items: list[UnackedMessage]) -> None:
        """Replace a page that was taken with its messages."""
        queue = self._queue_of(page)
        if items and queue.ready and _position(queue.ready[0]) < _position(items[-1]):
            for item in reversed(items):
                self.put_back(item)
        else:
            queue.ready.extendleft(reversed(items))
            queue.schedule()

    def put_back(self, item: UnackedMessage | BacklogPage) -> None:
        """Insert a message or page at its position in its producer's order."""
        queue = self._queue_of(item)
        ready, position = queue.ready, _position(item)
        if not ready or _position(ready[-1]) < position:
            ready.append(item)
        else:
            ready.insert(bisect_left(ready, position, key=_position), item)
        queue.schedule()

    def hold(self, item: UnackedMessage | BacklogPage) -> None:
        """Pause the queue that `item` was taken from, until `resume`."""
        self._queue_of(item).waits += 1

    def resume(self, item: UnackedMessage | BacklogPage) -> None:
        """Undo one `hold`."""
        queue = self._queue_of(item)
        queue.waits -= 1
        queue.schedule()

    # -- time

    def postpone(self, item: UnackedMessage | BacklogPage, due: float) -> None:
        """Keep a message or page out of the queue until `due`."""
        self._order += 1
        heappush(self._later, (due, self._order, item))
        self._count_delayed(item, 1)

    def next_time(self) -> float:
        """Return the earliest due time of a delayed message."""
        return self._later[0][0] if self._later else inf

    def advance(self, now: float) -> bool:
        """Enqueue everything that is due, and return whether there was anything."""
        moved = False
        while self._later and self._later[0][0] <= now:
            item = heappop(self._later)[2]
            self._count_delayed(item, -1)
            self.put_back(item)
            moved = True
        return moved

    # -- internals

    def _count_delayed(self, item: UnackedMessage | BacklogPage, sign: int) -> None:
        if isinstance(item, BacklogPage):
            item.is_postponed = sign > 0
            sign *= item.count
        self.delayed += sign

    def _queue_of(self, item: UnackedMessage | BacklogPage) -> ProducerQueue:
        progress, priority = item.progress, item.priority
        queue = progress.queues.get(priority)
        if queue is None:
            if priority not in self._schedulers:
                self._schedulers = dict(
                    sorted([*self._schedulers.items(), (priority, StrideScheduler())], reverse=True)
                )
            queue = progress.queues[priority] = ProducerQueue(progress, self._schedulers[priority])
        return queue


class ProducerQueue:
    """One producer's messages of one priority, in order."""

    __slots__ = ("is_owed", "is_scheduled", "progress", "ready", "scheduler", "waits")

    def __init__(self, progress: ProducerProgress, scheduler: StrideScheduler) -> None:
        self.progress: ProducerProgress = progress
        self.scheduler: StrideScheduler = scheduler
        self.is_owed: bool = False  # whether the last item taken from it was not delivered
        self.ready: deque[UnackedMessage | BacklogPage] = deque()
        self.is_scheduled: bool = False  # whether it is in the scheduler
        self.waits: int = 0  # the number of holds

    @property
    def weight(self) -> int:
        """The producer's weight."""
        return self.progress.weight

    def schedule(self) -> None:
        """Enter the scheduler, unless the queue is empty, held or already there."""
        if self.ready and not self.waits and not self.is_scheduled:
            self.is_scheduled = True
            self.scheduler.put(self, is_owed=self.is_owed)
            self.is_owed = False


def due_time(item: UnackedMessage) -> float:
    """Return when a message's put delay and nack delay are both over, in seconds since the epoch."""
    return max(0.0 if item.options is None else item.options.due, item.entry.progress.offsets.due.get(item.number, 0.0))


def _position(item: UnackedMessage | BacklogPage) -> int:
    return item.progress.rank + item.number
