"""The reference model: the state of each message, derived only from what producers and consumers observe."""

from math import inf

import attrs
import trio

MAX_DELIVERIES = 4
_CLOCK_TOLERANCE = 0.01


@attrs.define(eq=False)
class Record:
    """One message. `outcome` is "unknown" until its put is "accepted" or "rejected"."""

    number: int
    size: int
    due: float
    expires: float = inf
    is_poison: bool = False
    sequence: object = None
    """Messages with the same value must be first delivered in the order of their numbers."""
    outcome: str = "unknown"
    id: str | None = None
    delivered_at: float = -inf
    failures: int = 0
    is_acked: bool = False
    is_flushed: bool = False
    is_dead: bool = False

    @property
    def payload(self):
        return (b"%d:" % self.number).ljust(self.size, b"%c" % (97 + self.number % 26))


class Oracle:
    """Checks observations and passes violations to `report(kind, detail)`.

    Without faults (`is_strict`), an ack is final even without a flush, and only handler failures cause dead letters.
    """

    def __init__(self, report, *, is_strict):
        self.records = []
        self.redrive_until = -inf
        """The last time at which a redrive, which assigns new ids, may have taken effect."""
        self.purged_below = 0
        self.payloads_lost_below = 0
        """Messages with lower numbers existed at the last purge, and at the last loss of payloads."""
        self._empty_letters = 0
        self._report = report
        self._is_strict = is_strict
        self._by_id = {}
        self._last_in_sequence = {}

    def create(self, **fields):
        self.records.append(Record(len(self.records), **fields))
        return self.records[-1]

    def delivered(self, message, *, is_fenced):
        """Check a delivery. A consumer whose lease was revoked (`is_fenced`) may deliver stale messages until it
        finds out."""
        record, now = self._identify(message), trio.current_time()
        if self._by_id.setdefault(message.id, record) is not record:
            self._report("two messages share an id", record)
        if now < record.due - _CLOCK_TOLERANCE:
            self._report("delivered before its delay", record)
        if is_fenced:
            return record
        if record.is_flushed or (self._is_strict and record.is_acked):
            self._report("redelivered after a flushed ack" if record.is_flushed else "redelivered after an ack", record)
        if record.id not in (None, message.id) and record.delivered_at > self.redrive_until:
            self._report("message id changed", f"{record} is now {message.id}")
        if self._is_strict and record.id is None and record.sequence is not None:
            if record.number < self._last_in_sequence.get(record.sequence, 0):
                self._report("delivered out of order", record)
            self._last_in_sequence[record.sequence] = record.number
        record.id, record.delivered_at = message.id, now
        return record

    def dead_lettered(self, message):
        if not message.payload:
            self._empty_letters += 1
            if not self.payloads_lost_below:
                self._report("dead letter without its payload", message.fate)
            return
        record = self._identify(message)
        if record.is_flushed or record.is_dead:
            self._report("message ended twice", f"{record}, {message.fate}")
        failures = record.failures if self._is_strict else message.fate.deliveries
        if (failures < MAX_DELIVERIES or record.id is None) and record.expires > trio.current_time():
            self._report("dead-lettered too early", f"{record}, {message.fate}")
        record.is_dead = True

    def check_outcomes(self):
        """Check that every accepted message was acknowledged, dead-lettered or expired, and no rejected one arrived."""
        for record in self.records:
            has_ended = record.is_acked or record.is_dead or record.expires <= trio.current_time()
            if record.outcome == "accepted" and not has_ended and record.number >= self.purged_below:
                if record.number < self.payloads_lost_below and self._empty_letters:
                    self._empty_letters -= 1
                else:
                    self._report("accepted message lost", record)
            if record.outcome == "rejected" and (record.id is not None or record.is_dead):
                self._report("rejected message delivered", record)

    def _identify(self, message):
        record = self.records[int(message.payload.partition(b":")[0])]
        if message.payload != record.payload:
            self._report("payload corrupted", record)
        return record
