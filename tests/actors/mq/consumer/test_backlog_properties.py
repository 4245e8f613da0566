"""A stateful property test of `Backlog` against a reference model, across closes and crashes."""

from hypothesis import settings, strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from actors.mq._channel._records import DeliveryOptions, PayloadRef
from actors.mq._consumer._backlog import Backlog, BacklogLimits
from actors.mq._consumer._progress import UnackedMessage
from tests._scale import scaled

from ._fake_subchannel import FakeSubChannel, Name, Written, name_of

ACK_WITHIN = 50.0
WINDOW = 8

options = st.builds(
    DeliveryOptions,
    st.sampled_from([0, 0, 0, 1, -1]),
    st.sampled_from([0.0, 0.0, 3.0]),
    st.sampled_from([0.0, 0.0, 0.0, 9.0]),
)


class Machine(RuleBasedStateMachine):
    """A state machine over a `backlog` and its fake store. The other attributes are the reference model."""

    def __init__(self) -> None:
        super().__init__()
        self.sub_store = FakeSubChannel()
        self.now = 1000.0
        self.options: dict[Name, DeliveryOptions] = {}
        self.acked: set[Name] = set()
        self.ends: dict[Name, int] = {}  # deliveries that failed or were in flight at a crash
        self.suspects: set[Name] = set()
        self.unseen: list[str] = []  # keys with pending watch events
        self.writing: Written | None = None

    @initialize(deliveries=st.integers(1, 4), most=st.sampled_from([1, 2, 3, 100]))
    def begin(self, deliveries: int, most: int) -> None:
        self.limits = BacklogLimits(WINDOW, ACK_WITHIN, deliveries)
        self.most = most
        self.own()

    def own(self) -> None:
        """Start a new owner that loads all stored batches."""
        self.backlog: Backlog = self.sub_store.new_owner(self.limits, self.now)
        self.unseen.clear()
        self.writing = None
        self.postponed: dict[Name, float] = {
            name: self.options[name].due for name in self.sub_store.left() if self.options[name].due > self.now
        }
        for producer, offsets in self.sub_store.offsets.items():  # nack delays survive
            self.postponed |= {(producer, number): due for number, due in offsets.due.items()}
        self.seen = self.sub_store.left()
        self.inherited = dict(self.sub_store.next)
        self.settled: set[Name] = set()
        self.in_flight: dict[Name, UnackedMessage] = {}

    # -- producers and the store

    @rule(
        producer=st.sampled_from("ab"), some=st.lists(st.none() | options, min_size=1, max_size=5), store=st.booleans()
    )
    def put(self, producer: str, some: list[DeliveryOptions | None], store: bool) -> None:
        first = self.sub_store.next.get(producer, 0)
        known: dict[int, DeliveryOptions] = {}
        for place, one in enumerate(some):
            if one is not None:
                due, expires = one.due and self.now + one.due, one.expires and self.now + one.expires
                known[place] = DeliveryOptions(one.priority, due, expires)
            self.options[producer, first + place] = known.get(place, DeliveryOptions())
        names = range(first, first + len(some))
        bodies = [PayloadRef(f"{producer}{number}", 7) if store else b"%d" % number for number in names]
        self.unseen.append(self.sub_store.put(producer, list(bodies), known))

    @rule()
    def deliver_events(self) -> None:
        """Deliver all pending watch events."""
        for key in self.unseen:
            self.sub_store.show(self.backlog, key, self.now)
            if key in self.sub_store.batches:
                producer, first, batch = self.sub_store.batches[key]
                names = {(producer, number) for number in range(first, first + len(batch.bodies))}
                new = names & self.sub_store.left() - self.seen
                self.seen |= new
                self.postponed |= {name: self.options[name].due for name in new if self.options[name].due > self.now}
        self.unseen.clear()

    @rule()
    def resync(self) -> None:
        """Rescan after missed watch events."""
        for key in self.backlog.batches.entries.keys() - self.sub_store.batches.keys():
            self.backlog.batches.vanished(key)
        self.unseen = list(self.sub_store.batches)
        self.deliver_events()

    # -- the consumer

    @rule(count=st.integers(1, 10))
    def take(self, count: int) -> None:
        for _ in range(count):
            item = self.backlog.take(self.now)
            if item is None:
                break
            self.check_taken(item)
            if item.is_suspect:
                self.backlog.start(item)
            self.in_flight[name_of(item)] = item
            assert item in self.backlog.in_flight
        assert len(self.in_flight) <= WINDOW

    def check_taken(self, item: UnackedMessage) -> None:
        name = producer, number = name_of(item)
        offsets = self.sub_store.offsets[producer]
        mine = self.options[name]
        assert name in self.seen - self.settled
        assert name not in self.in_flight
        assert not self.sub_store.is_done(name)
        assert number < offsets.handed, "the high-water mark is stored before delivery"
        assert self.postponed.get(name, 0.0) <= self.now
        assert not 0 < mine.expires <= self.now
        assert item.failures < self.limits.max_deliveries
        assert item.crashes < 2 or item.failed_deliveries < self.limits.max_deliveries
        assert item.is_suspect or name not in self.suspects
        for other in self.ready():
            if (other[0], self.options[other].priority) == (producer, mine.priority):
                assert other >= name, "an earlier one is ready"
            elif not self.is_blocked():
                assert self.options[other].priority <= mine.priority, "a more urgent one is ready"

    def ready(self) -> set[Name]:
        """Return the messages that may be delivered now."""
        return {
            name
            for name in self.seen - self.settled - self.in_flight.keys()
            if self.postponed.get(name, 0.0) <= self.now
            and not 0 < self.options[name].expires <= self.now
            and name not in self.dead_now()
        }

    def dead_now(self) -> set[Name]:
        return {name for name, ends in self.ends.items() if ends >= self.limits.max_deliveries}

    def is_blocked(self) -> bool:
        return self.backlog.settlements.awaits_commit or self.writing is not None

    def pop(self, which: int) -> UnackedMessage:
        name = sorted(self.in_flight)[which % len(self.in_flight)]
        return self.in_flight.pop(name)

    def survived(self, item: UnackedMessage) -> None:
        self.suspects.discard(name_of(item))

    @precondition(lambda self: self.in_flight)
    @rule(which=st.integers(0, WINDOW), count=st.integers(1, WINDOW))
    def ack(self, which: int, count: int) -> None:
        for _ in range(min(count, len(self.in_flight))):
            item = self.pop(which)
            self.backlog.ack(item)
            self.survived(item)
            self.settled.add(name_of(item))
            self.acked.add(name_of(item))

    @precondition(lambda self: self.in_flight)
    @rule(which=st.integers(0, WINDOW), delay=st.sampled_from([0.0, 0.0, 5.0]))
    def nack(self, which: int, delay: float) -> None:
        item = self.pop(which)
        self.backlog.nack(item, self.now, delay)
        self.failed(item)
        if delay:
            self.postponed[name_of(item)] = self.now + delay

    def failed(self, item: UnackedMessage) -> None:
        name = name_of(item)
        self.survived(item)
        self.ends[name] = self.ends.get(name, 0) + 1

    @precondition(lambda self: self.in_flight)
    @rule(which=st.integers(0, WINDOW))
    def requeue(self, which: int) -> None:
        self.backlog.requeue(self.pop(which))

    @precondition(lambda self: self.in_flight)
    @rule(which=st.integers(0, WINDOW))
    def dead_letter(self, which: int) -> None:
        item = self.pop(which)
        self.backlog.dead_letter(item, "it cannot be read")
        self.survived(item)
        self.settled.add(name_of(item))

    @precondition(lambda self: self.in_flight)
    @rule(which=st.integers(0, WINDOW))
    def extend(self, which: int) -> None:
        item = self.pop(which)
        self.in_flight[name_of(item)] = item
        self.backlog.extend(item, self.now)
        assert item.deadline == self.now + ACK_WITHIN

    @rule(seconds=st.sampled_from([1.0, 4.0, 30.0]))
    def sleep(self, seconds: float) -> None:
        self.now += seconds
        is_due = self.backlog.next_time() <= self.now
        late = [item for item in self.in_flight.values() if item.deadline <= self.now]
        assert self.backlog.advance(self.now) is is_due
        assert self.backlog.next_time() > self.now
        for item in late:
            del self.in_flight[name_of(item)]
            self.failed(item)

    # -- writing

    @precondition(lambda self: self.writing is None and self.backlog.settlements.has_changes)
    @rule()
    def begin_to_write(self) -> None:
        changes = self.backlog.settlements.changes(self.most)
        assert 0 < changes.keys <= self.most + 2
        self.writing = Written(self.backlog, changes)

    @precondition(lambda self: self.writing is not None)
    @rule(is_done=st.booleans(), is_known=st.booleans())
    def end_to_write(self, is_done: bool, is_known: bool) -> None:
        written, self.writing = self.writing, None
        assert written is not None
        if is_done:
            self.sub_store.write(written)
            self.unseen += written.gone
        if is_done and is_known:
            self.backlog.written(written.changes)
        else:
            self.backlog.settlements.not_written(written.changes)

    @rule()
    def write_all(self) -> None:
        if self.writing is not None:
            self.end_to_write(is_done=True, is_known=True)
        for _ in range(3 * len(self.options) + 10):
            if not self.backlog.settlements.has_changes:
                assert not self.backlog.settlements.awaits_commit
                assert not self.backlog.settlements.finished_batches
                break
            self.begin_to_write()
            self.end_to_write(is_done=True, is_known=True)
        else:
            raise AssertionError("it never stops")

    # -- close and crash

    @rule(is_done=st.booleans())
    def crash(self, is_done: bool) -> None:
        """Crash the consumer. Its commit in flight may still be applied."""
        if self.writing is not None and is_done:
            self.sub_store.write(self.writing)
        left = self.sub_store.left()
        for name in left:
            producer, number = name
            starts = self.sub_store.offsets[producer].starts.get(number, 0) if producer in self.sub_store.offsets else 0
            if starts:  # includes the crash that made it a suspect
                self.ends[name] = max(self.ends.get(name, 0), starts + 1) + 1
        self.own()
        self.suspects = {
            (producer, number)
            for producer, number in left
            if producer in self.sub_store.offsets and number < self.sub_store.offsets[producer].handed
        }

    @rule()
    def close(self) -> None:
        """Close gracefully, which leaves only the suspects of an earlier crash."""
        for item in self.in_flight.values():
            self.failed(item)
        if self.writing is not None:
            self.end_to_write(is_done=True, is_known=False)
        self.in_flight.clear()
        self.backlog.close(failed=True)
        self.backlog.close()
        self.write_all()
        for producer, offsets in self.sub_store.offsets.items():
            assert offsets.handed <= self.inherited.get(producer, 0), "closing creates no suspects"
        self.own()
        self.suspects = {
            (producer, number)
            for producer, number in self.sub_store.left()
            if producer in self.sub_store.offsets and number < self.sub_store.offsets[producer].handed
        }

    # -- invariants

    @invariant()
    def stored_totals_are_consistent(self) -> None:
        names = self.options.keys()
        left = self.sub_store.left()
        done = names - left
        dead = self.sub_store.dead.keys()
        expired = {name for name in names if 0 < self.options[name].expires <= self.now}
        assert done <= self.acked | expired | dead, "something is lost"
        assert dead <= done
        for name, reason in self.sub_store.dead.items():
            if reason != "it cannot be read":
                assert self.ends.get(name, 0) >= self.limits.max_deliveries, "it has not failed so often"
        assert self.sub_store.freed.count == len(done)
        size = sum(
            7 if isinstance(body, PayloadRef) else len(body)
            for _, _, batch in self.sub_store.batches.values()
            for body in batch.bodies
        )
        assert self.sub_store.freed.size <= sum(self.sub_store.sizes.values())
        assert self.sub_store.freed.size >= sum(self.sub_store.sizes.values()) - size
        for producer, offsets in self.sub_store.offsets.items():
            mine = {number for one, number in done if one == producer}
            if offsets.count:
                assert offsets.count == len(mine)
                assert offsets.next == max(mine) + 1

    def teardown(self) -> None:
        """Drain the backlog and check that nothing remains."""
        if not hasattr(self, "backlog"):
            return
        self.deliver_events()
        for _ in range(20 * len(self.options) + 20):
            self.write_all()
            self.deliver_events()
            self.take(WINDOW)
            if self.in_flight:
                self.ack(0, WINDOW)
            elif not self.sub_store.batches:
                break
            self.sleep(30.0)
        assert not self.sub_store.batches
        assert not self.backlog.batches.entries
        assert not self.backlog.in_flight
        assert self.sub_store.freed.count == len(self.options)
        assert self.sub_store.freed.size == sum(self.sub_store.sizes.values())
        assert not any(
            offsets.done or offsets.failures or offsets.starts for offsets in self.sub_store.offsets.values()
        )


TestBacklog = Machine.TestCase
TestBacklog.settings = settings(max_examples=scaled(20, 200), stateful_step_count=50, report_multiple_bugs=False)
