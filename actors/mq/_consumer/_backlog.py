"""The delivery state of one sub-channel: waiting messages, messages in flight, and settlements to write."""

from __future__ import annotations

from collections import deque
from math import inf
from typing import TYPE_CHECKING, Final

import attrs

from actors.mq._channel._keys import DEAD, bitmap_name
from actors.mq._channel._records import DeliveryOptions, Offsets, Origin, Total
from lifecycle._util._struct import replace

from ._offset_commit import OffsetCommit, rewritten_size
from ._pages import MAX_SPAN, MIN_SPAN, category, index_batch
from ._progress import BacklogPage, BatchRecord, ProducerProgress, StoredBatch, UnackedMessage
from ._ready_queue import ReadyQueue, due_time

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Hashable, Iterable

    from actors.mq._channel._records import Batch

MARK_AHEAD: Final = 256
"""The high-water mark advances by this many messages at a time, so that most deliveries need no write."""

MAX_RETRIES_IN_PLACE: Final = 256
MAX_DONE_IN_PLACE: Final = 4096
"""A producer's offsets record lists each nack delay, and each acknowledgment within an unfinished batch. Beyond these
counts, a message that is nacked with a delay moves to a new batch, so that the record stays small."""


@attrs.frozen
class BacklogLimits:
    """Limits on messages in flight (`window`), seconds to settle one, failures, and waiting messages in memory.

    A worker (`is_worker`) always makes a last attempt, so that a dead letter has an error. With `backoff`, which gives
    the seconds to wait after a number of crashes, later messages overtake an isolated one. `handled` holds the ids of
    messages whose handler will not run again, because this process knows the result.
    """

    window: int = 256
    ack_within: float = 1800.0
    max_deliveries: int = 10
    resident: int = 1024
    is_worker: bool = False
    backoff: Callable[[int], float] | None = None
    handled: Container[Hashable] = ()


class Backlog:
    """The messages of one sub-channel, as seen by its owner. Sans-I/O; times are passed in.

    Higher priorities go first, producers alternate by weight, and each producer's messages stay in order. A failed
    message returns to its position, or waits for its nack delay.

    A message is delivered only if its number is below the stored mark `Offsets.handed`. After a crash, the messages
    below the mark are *suspects*. They are delivered as usual, but the `start` of each is written first. One whose
    start was not settled has been in flight in a second crash, and is *isolated*: a process runs one such message at a
    time. Only a crash during that makes a dead letter, so a poison message takes no neighbors with it.

    Settlements are written in order, so the stored state is valid wherever a transaction ends.
    """

    def __init__(self, limits: BacklogLimits, sub: str = "1") -> None:
        self.sub: str = sub
        self.on_page_wanted: Callable[[BacklogPage], None] = lambda _: None
        """Called once for each page to be read. The answer is a call of `loaded`, immediately or later."""
        self.is_blocked: bool = False
        """Set when `take` has to wait for a settlement: the window is full, or a message waits for isolation."""
        self.has_skipped: bool = False
        """Set when `take` has expired, held or postponed a message, which may need a write or a timer."""
        self.pages: dict[BacklogPage, None] = {}  # not loaded yet
        self.stored: int = 0
        """How many settlements have been written; see `position`."""
        self.limits: BacklogLimits = limits
        self.producers: dict[str, ProducerProgress] = {}
        self.entries: dict[str, StoredBatch] = {}
        self.in_flight: dict[UnackedMessage, None] = {}  # ordered by deadline
        self.is_loaded: bool = False
        """Whether the initial scan is complete. Later batches cannot have been delivered by a previous owner."""
        self.freed: Total = Total()  # all finished messages, as of the next commit
        self.left: Total = Total()  # unsettled messages
        self.acked: int = 0
        self.expired: int = 0
        self.failed: int = 0
        self.dead: int = 0
        self.unwritten: int = 0
        """The number of finished batches that are still in the store."""
        self._queue: ReadyQueue = ReadyQueue()
        self._awaiting_isolation: list[UnackedMessage] = []
        # Finished messages, and the producers of failed and started ones, in order.
        self._settled: deque[UnackedMessage | ProducerProgress] = deque()
        self._planned: int = 0  # how many were taken from `_settled`
        self._forgotten: list[str] = []
        self._paged_out: int = 0  # messages that do not count as resident
        self._awaited: BacklogPage | None = None
        self._changed: dict[ProducerProgress, None] = {}  # other offsets to write
        self._held: list[UnackedMessage] = []  # waiting for their mark to be written
        self._unmarked: int = 0  # held messages, including those of the commit in flight
        self._failed_changes: OffsetCommit | None = None

    # ---------------------------------------------------------------- incoming batches

    def load(self, producer: str, offsets: Offsets) -> None:
        """Set a producer's offsets as the previous owner left them."""
        self.producers[producer] = ProducerProgress(producer, offsets)

    def load_bitmap(self, producer: str, block: int, bits: int) -> None:
        """Add a stored `AckBitmap`, after the producer's offsets."""
        self.producers.setdefault(producer, ProducerProgress(producer)).bitmaps[block] = bits

    def arrived(self, key: str, producer: str, first: int, batch: Batch, now: float) -> None:
        """Add a batch that was just put, or that existed when this consumer took over."""
        if key in self.entries:
            return
        record = BatchRecord(key, producer, first, batch)
        progress = self._progress_for(record)
        has_memory = self.left.count - self._paged_out < self.limits.resident
        if batch.bundle or not has_memory:
            self._page_out(progress, record, now, cache=has_memory)
            return
        if progress.open_pages:
            progress.open_pages = {}
        items, add, size = self._items_of(progress, record, not self.is_loaded), self._queue.add, 0
        for item in items:
            size += item.size
            add(item, now)
        self.left.count += len(items)
        self.left.size += size

    def discard(self, record: BatchRecord) -> int:
        """Settle a whole batch without delivering it. Return how many of its messages were unfinished."""
        items = self._items_of(self._progress_for(record), record, False)
        for item in items:
            self.left.count += 1
            self.left.size += item.size
            self._done(item)
        return len(items)

    def _progress_for(self, record: BatchRecord) -> ProducerProgress:
        _, producer, first, batch = record
        progress = self.producers.get(producer)
        if progress is None:
            # Anything that the producer put earlier is finished, and its offsets were deleted.
            progress = self.producers[producer] = ProducerProgress(
                producer, Offsets(next=first, count=first, size=batch.before)
            )
            self._changed[progress] = None  # its first messages will need a high-water mark
        if batch.stream and progress.stream != batch.stream:
            earlier = [one for one in self.producers.values() if one.stream == batch.stream]
            progress.stream = batch.stream
            if earlier:
                progress.lanes, progress.rank = earlier[0].lanes, max(one.rank for one in earlier) + 2**64
                for lane in progress.lanes.values():
                    lane.progress = progress
        progress.weight = batch.weight
        size = sum([len(body) if isinstance(body, bytes) else body.size for body in batch.bodies])
        progress.record_put(first + len(batch.bodies), batch.before + size)
        if not self.is_loaded:
            progress.inherited_end = max(progress.inherited_end, first + len(batch.bodies))
        return progress

    def _items_of(
        self, progress: ProducerProgress, record: BatchRecord, inherited: bool, page: BacklogPage | None = None
    ) -> list[UnackedMessage]:
        """Create the unfinished messages of a batch: all of them, or those that belong to `page`."""
        key, _, first, batch = record
        bodies = batch.bodies
        numbers = progress.unfinished(first, len(bodies))
        entry = self.entries.get(key) or StoredBatch(
            key, progress, first, len(bodies), len(numbers), batch.at, batch.fate, batch.bundle
        )
        if page is not None and (batch.traits is not None or page.priority or page.due):
            wanted = (page.priority, page.due > 0)
            numbers = [
                one for one in numbers if page.number <= one < page.end and category(batch, one - first) == wanted
            ]
        items = [
            UnackedMessage(
                entry, number, body := bodies[number - first], len(body) if isinstance(body, bytes) else body.size
            )
            for number in numbers
        ]
        if items:
            self.entries[key] = entry
        if inherited or batch.traits is not None or batch.origins is not None:
            for item in items:
                index = item.number - first
                item.traits = None if batch.traits is None else batch.traits.get(index)
                item.origin = None if batch.origins is None else batch.origins[index]
                item.recount()
                is_marked = inherited and item.number < progress.suspect_below
                item.is_suspect = is_marked or item.crashes > 0 or (item.origin is not None and item.origin.is_suspect)
        return items

    def vanished(self, key: str) -> None:
        """Record a batch's deletion. Any unfinished messages in it are skipped when their turn comes."""
        entry = self.entries.pop(key, None)
        if entry is not None:
            entry.is_gone = True

    def finished_producers(self) -> list[str]:
        """Return the producers that have no unfinished batch."""
        busy = {entry.progress for entry in self.entries.values()}
        return [
            producer for producer, progress in self.producers.items() if progress not in busy and not progress.pages
        ]

    def forget(self, producer: str) -> None:
        """Delete the offsets of one of the `finished_producers` with the next commit."""
        progress = self.producers.pop(producer, None)
        if progress is not None:
            self._changed.pop(progress, None)
            self._forgotten += [producer, *(bitmap_name(producer, block) for block in progress.bitmaps)]

    @property
    def is_empty(self) -> bool:
        """Whether the store holds no known batch."""
        return not self.entries and not self.pages

    @property
    def ready(self) -> int:
        """How many messages are due and not in flight."""
        return self.left.count - len(self.in_flight) - self._set_aside

    @property
    def _set_aside(self) -> int:
        """The number of waiting messages that do not block later ones."""
        return self._queue.delayed + (0 if self.limits.backoff is None else len(self._awaiting_isolation))

    # ---------------------------------------------------------------- paging

    def _page_out(self, progress: ProducerProgress, record: BatchRecord, now: float, *, cache: bool) -> None:
        """Queue pages for a batch. With `cache` there is memory for it, and only its bundle is missing."""
        # Each producer may have a page in memory, so pages shrink when there are many producers.
        span = 0 if cache else max(MIN_SPAN, min(MAX_SPAN, self.limits.resident // len(self.producers)))
        for page, count, size in index_batch(progress, record, span, not self.is_loaded):
            self.left.count += count
            self.left.size += size
            self._paged_out += count
            if page.count == count:
                self._add_page(page, now)
            elif page.is_postponed:
                self._queue.delayed += count
            if cache and not page.is_postponed:
                page.cached, page.blocks_others = [record], False
                self._want(page)

    def _add_page(self, page: BacklogPage, now: float) -> None:
        self.pages[page] = None
        page.progress.pages += 1
        if page.due > now:
            self._queue.postpone(page, page.due)
        else:
            self._queue.put_back(page)

    def _want(self, page: BacklogPage) -> None:
        if not page.is_wanted:
            page.is_wanted = True
            self._paged_out -= page.count
            self.on_page_wanted(page)

    def loaded(self, page: BacklogPage, records: Iterable[BatchRecord], now: float) -> None:
        """Supply the batches of a page. Messages that were deleted from the store in the meantime count as finished."""
        progress = page.progress
        items = page.items = [item for one in records for item in self._items_of(progress, one, page.inherited, page)]
        page.cached, page.blocks_others = None, False
        del self.pages[page]
        progress.pages -= 1
        if missing := page.count - len(items):
            size = page.size - sum(item.size for item in items)
            self.left.count -= missing
            self.left.size -= size
            for total in (self.freed, progress.offsets):
                total.count += missing
                total.size += size
            self._changed[progress] = None
        if page.is_held:
            self._expand(page, now)
            self._queue.resume(page)

    def _next(self, now: float) -> UnackedMessage | None:
        """Take the next message from the queue, loading pages on the way."""
        while self._awaited is None or not self._awaited.blocks_others:
            page = self._queue.take()
            if not isinstance(page, BacklogPage):
                return page
            self.has_skipped = True
            self._queue.refund_turn(page)
            self._queue.hold(page)  # loading from an embedded store may report new batches
            self._want(page)
            if (following := self._queue.page_after(page)) is not None:
                self._want(following)
            if page.items is None:
                page.is_held, self._awaited = True, page
            else:
                self._expand(page, now)
                self._queue.resume(page)
        return None

    def _expand(self, page: BacklogPage, now: float) -> None:
        items, page.items = page.items or [], []
        if page.due or page.progress.offsets.due:
            for item in items:
                if due_time(item) > now:
                    self._postpone(item, page, now)
            items = [item for item in items if due_time(item) <= now]
        self._queue.put_front(page, items)

    def _postpone(self, item: UnackedMessage, page: BacklogPage, now: float) -> None:
        """Queue a message that was loaded before it is due. If memory is short, only a placeholder is kept."""
        due, first = due_time(item), item.entry.first
        if not page.due or item.is_suspect or self.left.count - self._paged_out < 2 * self.limits.resident:
            self._queue.postpone(item, due)
            return
        single = BacklogPage(page.progress, page.priority, due, item.entry.at, page.inherited, item.number, first)
        single.end, single.last_batch, single.count, single.size = item.number + 1, first, 1, item.size
        self._paged_out += 1
        self._add_page(single, now)

    # ---------------------------------------------------------------- delivery

    def take(self, now: float) -> UnackedMessage | None:
        """Return the next message and mark it in flight, or return None if none can be delivered now."""
        if self._unmarked or len(self.in_flight) >= self.limits.window:
            self.is_blocked = True
            return None  # all producers wait for a mark, or the weights would be skewed
        while (item := self._next(now)) is not None:
            if self._unmarked and item.priority < self._held[-1].priority:  # it must not overtake the held message
                self._queue.refund_turn(item)
                self._queue.put_back(item)
                break
            if self._is_deliverable(item, now):
                return self._deliver(item, now)
            self.has_skipped = True
        self.is_blocked = bool(self._awaiting_isolation) and self.limits.backoff is None
        return None

    def _deliver(self, item: UnackedMessage, now: float) -> UnackedMessage:
        item.attempt += 1
        item.deadline = now + self.limits.ack_within
        self.in_flight[item] = None
        return item

    def _is_deliverable(self, item: UnackedMessage, now: float) -> bool:
        """Return whether a message can be delivered now. If not, finish it or hold it."""
        if item.entry.is_gone:
            self._done(item)
            return False
        if item.traits is not None and 0 < item.traits.expires <= now:
            self.expired += 1
            self._done(item)
            return False
        if item.is_suspect and item.id_in(self.sub) in self.limits.handled:
            item.is_suspect, item.crashes = False, 0
        if (item.failures or item.crashes) and not self._may_retry(item, now):
            return False
        progress = item.entry.progress
        if item.number >= progress.reached:
            progress.reached = item.number + 1
        if item.number >= progress.marked:
            self._unmarked += 1
            self._queue.hold(item)  # and its successors, until the mark is written
            self._changed[progress] = None
            self._held.append(item)
            return False
        return True

    def _may_retry(self, item: UnackedMessage, now: float) -> bool:
        """Return whether a message with a history can be delivered now. If not, dead-letter it or postpone it."""
        limits, count = self.limits, item.failed_deliveries
        if item.crashes > 1 and count >= limits.max_deliveries:
            item.reason, item.is_crashed = f"{_failed(count)}, and the process died during the last", True
            self._done(item)
        elif item.failures >= limits.max_deliveries and not limits.is_worker:
            item.reason = _failed(count)
            self._done(item)
        elif item.crashes and limits.backoff is not None and not item.has_backed_off:
            item.has_backed_off = True
            self._queue.postpone(item, now + limits.backoff(item.crashes))
        else:
            return True
        return False

    # ---------------------------------------------------------------- settling

    def is_in_flight(self, item: UnackedMessage, attempt: int) -> bool:
        """Return whether `attempt` is the message's current delivery."""
        return item.attempt == attempt and item in self.in_flight

    def ack(self, item: UnackedMessage) -> None:
        """Finish a message in flight."""
        self.acked += 1
        self._done(item)
        self._end_delivery(item)

    def nack(
        self, item: UnackedMessage, now: float, delay: float = 0.0, error: str = "", *, is_final: bool = False
    ) -> None:
        """Record a failed delivery. Requeue the message after `delay` seconds, or dead-letter it with `error`."""
        self._fail(item)
        count = item.failed_deliveries
        if item.entry.is_gone:
            self._done(item)
        elif is_final or count >= self.limits.max_deliveries:
            item.reason = "its handler raised DoNotRetry" if is_final else _failed(count)
            item.error = error
            self._done(item)
        elif delay > 0:
            self._retry_at(item, now + delay)
        else:
            self._queue.put_back(item)
        self._end_delivery(item)

    def _retry_at(self, item: UnackedMessage, due: float) -> None:
        progress = item.entry.progress
        if self.sub == DEAD or (
            len(progress.offsets.due) < MAX_RETRIES_IN_PLACE and len(progress.done) < MAX_DONE_IN_PLACE
        ):
            progress.offsets.due[item.number] = due
            self._queue.postpone(item, due)
        else:
            item.traits = replace(item.traits or DeliveryOptions(), due=due)
            self._move(item, self.sub)

    def give_away(self, count: int, target: str, now: float) -> None:
        """Move up to `count` of the messages that would be delivered next to the sub-channel `target`."""
        self.resume_isolated()
        for _ in range(count):
            if (item := self._next(now)) is None:
                return
            if item.entry.is_gone:
                self._done(item)
            else:
                self._move(item, target)

    def pass_on(self, item: UnackedMessage, target: str, due: float) -> None:
        """Move a message in flight to the sub-channel `target`, where it waits until `due`. This is not a failure."""
        item.traits = replace(item.traits or DeliveryOptions(), due=due)
        self._end_delivery(item)
        self._move(item, target)

    def _move(self, item: UnackedMessage, target: str) -> None:
        item.origin = Origin(
            item.id_in(self.sub), item.put_at, item.failures, item.returns, item.is_suspect, item.crashes
        )
        item.move_to = target
        self._done(item)

    def requeue(self, item: UnackedMessage) -> None:
        """Requeue a message in flight without counting the delivery."""
        self._queue.put_back(item)
        self._end_delivery(item)

    def dead_letter(self, item: UnackedMessage, reason: str) -> None:
        """Turn a message in flight into a dead letter."""
        item.reason = reason
        self._done(item)
        self._end_delivery(item)

    def extend(self, item: UnackedMessage, now: float) -> None:
        """Restart a message's ack timeout."""
        del self.in_flight[item]
        item.deadline = now + self.limits.ack_within
        self.in_flight[item] = None

    def report_progress(self, *, is_working: bool = False) -> None:
        """Write the in-flight count if it has changed. Write it anyway if handlers are working or all messages are
        delayed, so that other consumers do not take this one for stalled."""
        is_alive = is_working or 0 < self.left.count == self._set_aside
        if (is_alive or len(self.in_flight) != self.freed.in_hand) and self.producers:
            self._changed[next(iter(self.producers.values()))] = None

    def close(self, *, failed: bool = False) -> None:
        """Return the messages in flight and lower the high-water marks, so that closing creates no suspects.

        The deliveries count toward `max_deliveries` only if the consumer has `failed`.
        """
        for item in list(self.in_flight):
            if failed:
                self._fail(item)
            else:
                returns = item.entry.progress.offsets.returns
                returns[item.number] = returns.get(item.number, 0) + 1
                self._changed[item.entry.progress] = None
            self._end_delivery(item)
        for progress in self.producers.values():
            progress.is_closed = True
            if progress.offsets.handed:
                self._changed[progress] = None

    # ---------------------------------------------------------------- time

    def next_time(self) -> float:
        """Return the time of the next due message or ack timeout."""
        return min(self._queue.next_time(), next(iter(self.in_flight)).deadline if self.in_flight else inf)

    def advance(self, now: float) -> bool:
        """Release due messages and nack those that timed out. Return whether there were any."""
        moved = self._queue.advance(now)
        while self.in_flight and (item := next(iter(self.in_flight))).deadline <= now:
            self.nack(item, now)
            moved = True
        return moved

    # ---------------------------------------------------------------- commits

    @property
    def has_changes(self) -> bool:
        """Whether a commit is needed."""
        return bool(self._settled or self._changed or self._failed_changes or self._forgotten)

    @property
    def position(self) -> int:
        """How many settlements there have been. They are all written when `stored` reaches this number."""
        return self._planned + len(self._settled)

    def unplanned(self) -> list[UnackedMessage]:
        """Return the settled messages that are not part of a transaction in flight and have not been written."""
        failed = [] if self._failed_changes is None else self._failed_changes.items
        return [*failed, *(item for item in self._settled if isinstance(item, UnackedMessage))]

    @property
    def awaits_commit(self) -> bool:
        """Whether delivery is waiting for the next commit."""
        return bool(self._held or (self._failed_changes is not None and self._failed_changes.held))

    def changes(self, max_keys: int, max_bytes: float = inf) -> OffsetCommit:
        """Build the next commit, within about these limits. Call `written` or `not_written` before the next one."""
        changes, self._failed_changes = self._failed_changes or OffsetCommit(max_bytes), None
        settled = self._settled
        while self._forgotten and changes.keys < max_keys:  # first, in case the producer has come back since
            changes.forgotten.append(self._forgotten.pop())
        is_full = changes.keys >= max_keys
        while settled and not is_full and changes.size < max_bytes:
            item, size = settled[0], changes.size
            if isinstance(item, ProducerProgress):
                changes.add_producer(item)
            elif (item.reason or item.move_to) and size and size + rewritten_size(item) > max_bytes:
                break
            else:
                changes.add(item)
                if not item.move_to:  # a moved message keeps its capacity
                    self.freed.count += 1
                    self.freed.size += item.size
                if item.is_last:
                    self.unwritten -= 1
                    changes.size += len(item.entry.key)
            settled.popleft()
            self._planned += 1
            is_full = changes.size != size and changes.keys >= max_keys  # each new key adds to the size
        changes.position = self._planned
        while self._changed and changes.keys < max_keys and changes.size < max_bytes:
            progress = next(iter(self._changed))
            del self._changed[progress]
            changes.add_producer(progress)
        if self._held:
            self._assign_held(changes)
        changes.producers = [(progress, progress.to_write(MARK_AHEAD)) for progress in changes.changed]
        return changes

    def written(self, changes: OffsetCommit) -> None:
        """Record that a commit was applied."""
        for progress, offsets in changes.producers:
            progress.marked = offsets.handed
        for entry in changes.entries:
            self.entries.pop(entry.key, None)
        self.stored = changes.position
        self._unmarked = len(self._held)
        self._release(changes.held)

    def not_written(self, changes: OffsetCommit) -> None:
        """Record that a commit was not applied, so that the next one includes it."""
        self._failed_changes = changes

    def _assign_held(self, changes: OffsetCommit) -> None:
        """Attach to the commit the held messages that it releases."""
        held, self._held = self._held, []
        for item in held:
            progress = item.entry.progress
            if progress in changes.changed:
                changes.held.append(item)
            else:
                self._held.append(item)
                self._changed[progress] = None

    # ---------------------------------------------------------------- suspects

    def start(self, item: UnackedMessage) -> None:
        """Record that a suspect in flight is about to be delivered. Deliver it when `is_written` says so."""
        item.is_started = True
        self._count_start(item, 1)

    def cancel_start(self, item: UnackedMessage) -> None:
        """Take back a start that did not crash this consumer."""
        item.is_started = False
        self._count_start(item, -1)

    def is_written(self, item: UnackedMessage) -> bool:
        """Return whether a suspect's start, or the end of it, is stored along with all earlier settlements."""
        return self.stored >= item.written_at

    def await_isolation(self, item: UnackedMessage) -> None:
        """Take back a message in flight until `resume_isolated`. Unless they may overtake, its successors wait too."""
        self._end_delivery(item)
        self._awaiting_isolation.append(item)
        if self.limits.backoff is None:
            self._queue.hold(item)

    def resume_isolated(self) -> None:
        """Requeue the messages that wait for the isolation slot."""
        items, self._awaiting_isolation = self._awaiting_isolation, []
        for item in items:
            self._queue.put_back(item)
            if self.limits.backoff is None:
                self._queue.resume(item)

    def _count_start(self, item: UnackedMessage, change: int) -> None:
        item.entry.progress.count_start(item.number, change)
        self._settled.append(item.entry.progress)
        item.written_at = self.position

    # ---------------------------------------------------------------- internals

    def _end_delivery(self, item: UnackedMessage) -> None:
        del self.in_flight[item]
        if item.is_started:
            self.cancel_start(item)

    def _release(self, items: list[UnackedMessage]) -> None:
        for item in items:
            self._queue.put_back(item)
            self._queue.resume(item)

    def _fail(self, item: UnackedMessage) -> None:
        self.failed += 1
        progress, number = item.entry.progress, item.number
        progress.failures[number] = progress.failures.get(number, 0) + 1
        self._settled.append(progress)
        item.failures += 1
        item.is_suspect = item.crashes > 0

    def _done(self, item: UnackedMessage) -> None:
        entry = item.entry
        entry.left -= 1
        if not entry.left:
            item.is_last = True
            self.unwritten += 1
        self._settled.append(item)
        self.left.count -= 1
        self.left.size -= item.size
        if item.reason:
            self.dead += 1


def _failed(count: int) -> str:
    return "1 delivery has failed" if count == 1 else f"{count} deliveries have failed"
