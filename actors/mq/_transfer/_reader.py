"""Read and settle the messages of a sub-channel without delivering them, including those that are not due."""

from collections import deque
from collections.abc import Sequence
from typing import Final, final

from actors.mq._channel._keys import DEAD, producer_of
from actors.mq._channel._limits import PrefixScan, oldest_keys
from actors.mq._channel._records import DeadLetterInfo, PayloadRef
from actors.mq._consumer._backlog import Backlog, BacklogLimits
from actors.mq._consumer._log_reader import decode
from actors.mq._consumer._offsets import OffsetWriter
from actors.mq._consumer._ready_queue import due_time
from leases import Action, Get, KeyValue, NewerFormat, RecordDamaged
from lifecycle._util._logs import get_logger
lazy from actors.mq._consumer._progress import UnackedMessage

from ._message import StoredMessage
lazy from ._lock import TransferLock

MAX_PAGE_MESSAGES: Final = 1000
MAX_PAGE_BYTES: Final = 8 * 1024**2

_log = get_logger("tenure.mq")


@final
class MessageReader:
    """One pass over a sub-channel that `lock` has claimed with `token`. All methods raise store errors.

    It covers the messages that were there at its start, in each producer's order, or the dead letters oldest first. A
    corrupt batch is logged and stays. After an error, start a new pass.
    """

    def __init__(self, lock: TransferLock, sub: str, token: int) -> None:
        self._lock, self._member, self._sub = lock, lock.member, sub
        self._control, self._prefix = lock.member.context.control, lock.member.keys.log(sub)
        self._backlog = Backlog(BacklogLimits(), sub)
        self._writer = OffsetWriter(lock.member, sub, token)
        self._scan = PrefixScan(self._control, self._prefix)
        self._letters = deque[str]()
        self._unread: deque[tuple[UnackedMessage, float]] = deque()
        self._due: dict[UnackedMessage, float] = {}  # Settling a message removes its delay from the offsets.
        self._may_forget = True

    async def open(self) -> bool:
        """Read the offsets. If they are corrupt, nothing shows which messages are finished, so log and return False."""
        try:
            await self._writer.load(self._backlog)
        except (RecordDamaged, NewerFormat) as error:
            _log.error("Cannot read sub-channel %s of channel %s: %s", self._sub, self._member.name, error)
            return False
        if self._sub == DEAD:
            self._letters.extend(key for _, key in await oldest_keys(self._control, self._prefix))
        return True

    async def next_page(self) -> list[StoredMessage] | None:
        """Return the messages that the next `settle` removes, which may be none, or None at the end."""
        settlements = self._backlog.settlements
        if not settlements.settled:
            await self._fill()
        if not settlements.has_changes and self._may_forget:
            await self._forget_departed()
        if not settlements.has_changes:
            return None
        items, member = self._writer.prepare(self._backlog), self._member
        names = [item.body.name for item in items if isinstance(item.body, PayloadRef)]
        payloads = await member.context.payloads.get(member.meta.payload_lease, names) if names else {}
        now, page = member.context.clock.now(), list[StoredMessage]()
        for item in items:
            parts = (item.body,) if isinstance(item.body, bytes) else payloads.get(item.body.name, ())
            message = self._message(item, tuple(map(bytes, parts)))
            if item.options is None or not 0 < item.options.expires <= now:
                page.append(message)
        return page

    async def settle(self, actions: Sequence[Action]) -> None:
        """Remove the page and run `actions` in one fenced transaction. Raises `CompareFailed`."""
        held, rewrite = self._lock.fence()
        self._lock.token = await self._writer.write_prepared(self._backlog, held, [*rewrite, *actions])

    def _message(self, item: UnackedMessage, parts: tuple[bytes, ...]) -> StoredMessage:
        is_letter = self._sub == DEAD
        return StoredMessage(
            id=item.id_in(self._sub),
            parts=parts,
            put_at=item.put_at,
            priority=item.priority,
            due=self._due.pop(item),
            failures=item.failures,
            crashes=item.crashes + item.is_suspect,  # The first crash only makes a suspect.
            dead_letter=(item.entry.dead_letter or DeadLetterInfo("", 0, "", 0)) if is_letter else None,
        )

    async def _fill(self) -> None:
        """Settle a bounded number of messages in memory."""
        size = 0
        while len(self._due) < MAX_PAGE_MESSAGES and size < MAX_PAGE_BYTES:
            if self._unread:
                item, self._due[item] = self._unread.popleft()
                self._backlog.discard_one(item)
                size += item.size
            elif self._letters if self._sub == DEAD else self._scan.has_more:
                for batch in await self._next_batches():
                    self._add(batch)
            else:
                return

    async def _next_batches(self) -> list[KeyValue]:
        if self._sub == DEAD:
            count = min(len(self._letters), self._member.context.limits.keys)
            result = await self._control.transact((), [Get(self._letters.popleft()) for _ in range(count)])
            return [item for item in result.answers if isinstance(item, KeyValue)]
        items = await self._scan.next()
        return [item for item in items if item.create_revision <= self._scan.revision]

    def _add(self, item: KeyValue) -> None:
        record, batches = decode(self._member, self._prefix, item), self._backlog.batches
        if record is None or record.batch.bundle:  # Only a client with a separate payload store writes bundles.
            self._may_forget = False
            return
        progress = batches.record_batch(record, True)
        progress.is_closed = True  # Nothing is delivered, so the high-water mark must not advance.
        self._unread.extend((one, due_time(one)) for one in batches.items_of(progress, record, True))

    async def _forget_departed(self) -> None:
        """Delete the offsets of producers that have left, as a consumer would. A live one may still need its own."""
        self._may_forget, batches, keys = False, self._backlog.batches, self._member.keys
        if finished := batches.finished_producers():
            present = {item.key for item in (await self._control.range(keys.producer(""), keys_only=True)).items}
            for producer in finished:
                if producer != producer_of(producer) or keys.producer(producer) not in present:
                    batches.forget(producer)
