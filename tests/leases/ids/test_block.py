"""The allocator state machine and the counter format."""

from copy import copy
from random import Random

import attrs
import pytest
from hypothesis import HealthCheck, event, given, settings, strategies as st

from leases import ArgumentRefused, Compare, IdCounterBound, KeyValue, NewerFormat, StoreError
from leases._ids._block import AllocatorState, CachedIds, IdBlock, IdReservation, IdRewind
from leases._ids._counter import COUNTER_FORMAT, MAX_ID, MAX_NONCES, CounterLocation, IdCounter, counter_key
from tests._scale import scaled
from tools.conformance import ROOT

FORMATS = ROOT / "tests" / "formats" / "ids-1"
PLACE = CounterLocation("memory:1", "ids/orders", 0)


def stored(value: bytes, lease: int = 0) -> KeyValue:
    return KeyValue(PLACE.key, value, 3, 5, 2, lease)


# -- the format of the counter


def test_counters_of_format_1_can_be_read() -> None:
    marks = ("9f3a0c1d2e3f4a5b", "00d1c2b3a4958677")
    for name, counter in {"reserved": IdCounter(64, marks), "least": IdCounter(0)}.items():
        value = (FORMATS / name).read_bytes()
        assert IdCounter.of(PLACE, stored(value)) == counter
        assert counter.pack() == value
    assert IdCounter.of(PLACE, stored((FORMATS / "by-hand").read_bytes())) == IdCounter(100_000)
    assert COUNTER_FORMAT == 1


def test_newer_format_error_reports_both_versions() -> None:
    with pytest.raises(NewerFormat) as caught:
        IdCounter.of(PLACE, stored(b"ids/12 whatever it holds"))
    assert (caught.value.key, caught.value.found, caught.value.known) == (PLACE.key, 12, 1)


@pytest.mark.parametrize(
    "value",
    [b"", b"secret", b"-1", b"1.5", b"ids/1", b"ids/1 ", b"ids/1 01", b"ids/1 5 secret", b"ids/1 5 ", b"ids/0 5",
     b"ids/1 9223372036854775808", b"9223372036854775808", b"\xff"],
)  # fmt: skip
def test_corruption_error_names_the_key_and_hides_the_value(value: bytes) -> None:
    with pytest.raises(StoreError, match="is corrupt and was not modified") as caught:
        IdCounter.of(PLACE, stored(value))
    assert f"Counter {PLACE.key!r}" in str(caught.value)
    assert "secret" not in str(caught.value)


@given(st.binary(max_size=60) | st.from_regex(rb"\A(ids/[0-9]{1,3} )?[0-9]{0,20}( [0-9a-f]{15,17}){0,3}\Z"))
def test_arbitrary_bytes_parse_or_raise_a_typed_error(value: bytes) -> None:
    try:
        counter = IdCounter.of(PLACE, stored(value))
    except StoreError as error:
        if not isinstance(error, NewerFormat) and "is corrupt" not in str(error):
            raise
        return
    assert IdCounter.of(PLACE, stored(counter.pack())) == counter


def test_a_counter_under_another_lease_is_refused() -> None:
    for bound, given_lease in ((7, 0), (0, 7), (7, 8)):
        with pytest.raises(IdCounterBound) as caught:
            IdCounter.of(attrs.evolve(PLACE, lease=given_lease), stored(b"5", bound))
        assert (caught.value.bound, caught.value.given) == (bound, given_lease)


def test_names_are_text_without_empty_parts() -> None:
    assert counter_key("shop/orders") == "ids/shop/orders"
    for name in ("", "/", "a/", "/a", "a//b", 5, None, b"a"):
        with pytest.raises(ArgumentRefused):
            counter_key(name)


# -- sequential allocation


class Store:
    """A counter key and the reservations that produced its value."""

    def __init__(self, value: bytes | None = None) -> None:
        self.value = value
        self.history: frozenset[str] = frozenset()

    @property
    def item(self) -> KeyValue | None:
        return None if self.value is None else stored(self.value)

    @property
    def counter(self) -> IdCounter:
        return IdCounter(-1) if self.item is None else IdCounter.of(PLACE, self.item)

    def transact(self, asked: IdReservation) -> bool:
        succeeded = holds(asked.compare, self.item)
        if succeeded:
            self.value = asked.counter.pack()
            self.history |= {asked.block.mark}
        return succeeded


def holds(compare: Compare, item: KeyValue | None) -> bool:
    assert (compare.key, compare.relation) == (PLACE.key, "=")
    if item is None:
        return compare.operand == 0
    return bool(getattr(item, compare.field) == compare.operand)


def take(blocks: AllocatorState, store: Store, count: int = 1, *, size: int = 4) -> tuple[int, ...]:
    """Allocate IDs as an allocator does without faults."""
    for _ in range(3):
        ids = blocks.take(count)
        if ids is not None:
            return ids
        if store.transact(blocks.reserve(max(size, count), count)):
            blocks.granted()
        else:
            blocks.refused(store.item)
    raise AssertionError("no ids after two attempts")


def kept(first: int, last: int, mark: str, high: int = 0) -> CachedIds:
    return CachedIds(high, (IdBlock(first, last, mark),))


def test_uncontended_ids_are_consecutive() -> None:
    store, blocks = Store(), AllocatorState(PLACE, 1)
    assert [take(blocks, store, count) for count in (3, 3, 9, 1)] == [(1, 2, 3), (4, 5, 6), tuple(range(7, 16)), (16,)]
    other = AllocatorState(PLACE, 1)
    assert take(other, store) == (18,)
    assert take(blocks, store, 2) == (22, 23)  # skips the single leftover ID 17
    assert take(other, store, 4) == (26, 27, 28, 29)
    assert (other.dropped, other.given, other.left, other.last, other.high) == (3, 5, 0, 29, 29)


def test_lost_reply_is_resolved_by_the_nonce() -> None:
    store, blocks, other = Store(), AllocatorState(PLACE, 1), AllocatorState(PLACE, 1)
    asked = blocks.reserve(4, 1)
    assert store.transact(asked)
    assert take(other, store) == (5,)
    assert blocks.reserve(9, 9) is asked
    assert not store.transact(asked)
    assert blocks.refused(store.item)
    assert take(blocks, store) == (1,)


def test_start_overrides_a_lower_counter_and_cache() -> None:
    store, first = Store(), AllocatorState(PLACE, 0)
    assert take(first, store) == (0,)
    later = AllocatorState(PLACE, 100)
    later.merge_cached(first.take_unused())
    assert take(later, store) == (100,)
    assert take(AllocatorState(PLACE, 50), store) == (104,)


def test_ids_are_exhausted_at_the_maximum() -> None:
    store, blocks = Store(b"%d" % (MAX_ID - 3)), AllocatorState(PLACE, 1)
    with pytest.raises(StoreError, match="cannot allocate") as caught:
        take(blocks, store, 4)
    assert f"is at {MAX_ID - 3} and cannot allocate 4 more" in str(caught.value)
    assert take(blocks, store, 2, size=100) == (MAX_ID - 2, MAX_ID - 1)
    assert take(blocks, store) == (MAX_ID,)
    with pytest.raises(StoreError, match="cannot allocate"):
        take(blocks, store)


def test_cached_block_is_reclaimed_once_if_large_enough() -> None:
    store, first = Store(), AllocatorState(PLACE, 1)
    assert take(first, store) == (1,)
    rest = first.take_unused()
    assert rest.blocks[0].last == 4
    assert (first.left, first.take(1), first.take_unused().blocks) == (0, None, ())
    readers = [AllocatorState(PLACE, 1) for _ in range(3)]
    for blocks in readers:
        blocks.merge_cached(rest)
    assert [take(blocks, store, count) for blocks, count in zip(readers, (4, 2, 2), strict=True)] == [
        (5, 6, 7, 8),
        (2, 3),
        (9, 10),
    ]
    assert [len(blocks.spent()) for blocks in readers] == [0, 1, 1]
    assert [blocks.rewind for blocks in readers] == [None] * 3


def test_cached_block_below_allocated_ids_is_skipped() -> None:
    store, first, second = Store(), AllocatorState(PLACE, 1), AllocatorState(PLACE, 1)
    take(first, store)
    assert take(second, store, 4) == (5, 6, 7, 8)
    second.merge_cached(first.take_unused())
    assert take(second, store) == (9,)
    assert second.spent() == ()


def test_evicted_nonce_is_not_a_rewind() -> None:
    store, slow, *others = Store(), *(AllocatorState(PLACE, 1) for _ in range(MAX_NONCES + 1))
    for blocks in (slow, *others):
        take(blocks, store, 2, size=2)
    *_, one, other = others
    take(other, store, size=3)
    one.merge_cached(other.take_unused())
    assert take(one, store)[0] < store.counter.last  # it claimed the other allocator's unused IDs
    assert len(store.counter.nonces) == MAX_NONCES
    take(slow, store)
    assert slow.rewind is None


def test_manual_counter_edit_is_honored_and_reported() -> None:
    store, blocks = Store(), AllocatorState(PLACE, 1)
    assert take(blocks, store) == (1,)
    store.value = b"1000\n"
    assert take(blocks, store, 4) == (1001, 1002, 1003, 1004)
    assert blocks.rewind == IdRewind("forgotten", 1000, 1000)
    store.value = b"10"
    assert take(blocks, store) == (1005,)
    assert blocks.rewind == IdRewind("lower", 1004, 10)
    store.value = None
    assert take(blocks, store, 4) == (1009, 1010, 1011, 1012)
    assert blocks.rewind == IdRewind("gone", 1008, None)
    assert (blocks.rewinds, blocks.dropped) == (3, 6)


def test_corrupt_counter_is_preserved_and_reread() -> None:
    store, blocks = Store(), AllocatorState(PLACE, 1)
    take(blocks, store, 4)
    store.value = b"?"
    for _ in range(2):
        with pytest.raises(StoreError, match="is corrupt and was not modified"):
            take(blocks, store)
    assert store.value == b"?"
    store.value = b"20"
    assert take(blocks, store) == (21,)


# -- random faults

ALLOCATORS = 4


@attrs.define(eq=False)
class Allocator:
    """A simulated allocator.

    `mark` identifies the reservation of its IDs. `asked` is the in-flight request and `reply` the undelivered response.
    `unsure` is set when it stopped trying to learn a reservation's outcome.
    """

    blocks: AllocatorState = attrs.field(factory=lambda: AllocatorState(PLACE, 1))
    mark: str = ""
    unsure: bool = False
    asked: IdReservation | None = None
    reply: tuple[bool, KeyValue | None] | None = None


class CounterSimulation:
    """A simulation of one counter and short-lived allocators, with lost, delayed and cancelled calls.

    Allocators save unused IDs in a cache file, and a successor may read any past version of it. With `restores`, the
    store may roll back to any earlier state.
    """

    def __init__(self, seed: int, max_nonces: int, *, restores: bool = False) -> None:
        self.random = Random(seed)
        self.max_nonces = max_nonces
        self.store = Store()
        self.allocators = [Allocator() for _ in range(ALLOCATORS)]
        self.copies = [CachedIds()]
        self.late: list[tuple[IdReservation, int]] = []
        self.given: dict[int, set[str]] = {}
        self.made: dict[str, tuple[Store, int]] = {}  # the prior store state, and the highest ID known to the allocator
        self.backups = [Store()] if restores else []
        self.restored = False

    def step(self) -> None:
        allocator = self.random.choice(self.allocators)
        chance = self.random.random()
        if chance < 0.1:
            self.close(allocator)
        elif chance < 0.2 and self.late:
            self.effect(*self.late.pop(self.random.randrange(len(self.late))))
        elif chance < 0.23 and self.backups:
            self.backups.append(copy(self.store))
        elif chance < 0.25 and self.backups:
            self.store, self.restored = copy(self.random.choice(self.backups)), True
        elif allocator.reply is not None and chance < 0.9:
            self.hear(allocator, *allocator.reply)
        else:
            self.take(allocator, self.random.choice([1, 1, 1, 2, 5, 9]))

    def take(self, allocator: Allocator, count: int) -> None:
        """Make one attempt, treating any call that still awaits a reply as cancelled."""
        blocks, allocator.reply = allocator.blocks, None
        if blocks.left < count:
            if self.random.random() < 0.7:
                found = self.random.choice([self.copies[-1], *self.copies])
                allocator.unsure |= allocator.asked is not None and found.high > blocks.high
                blocks.merge_cached(found)
            asked = allocator.asked = blocks.reserve(max(self.random.randint(1, 6), count), count)
            fate = self.random.choice(["answered"] * 5 + ["slow", "late", "lost request", "lost reply"])
            if fate == "late":
                self.late.append((asked, blocks.high))
            elif fate != "lost request":
                reply = self.effect(asked, blocks.high), self.store.item
                if fate == "answered":
                    self.hear(allocator, *reply)
                elif fate == "slow":
                    allocator.reply = reply
        self.give(allocator, blocks.take(count) or ())

    def effect(self, asked: IdReservation, known: int) -> bool:
        before = copy(self.store)
        succeeded = self.store.transact(asked)
        if succeeded:
            self.made[asked.block.mark] = before, known
        return succeeded

    def hear(self, allocator: Allocator, succeeded: bool, item: KeyValue | None) -> None:
        asked, blocks = allocator.asked, allocator.blocks
        allocator.asked = allocator.reply = None
        assert asked is not None
        rewinds, last_mark, unsure = blocks.rewinds, allocator.mark, allocator.unsure
        if succeeded:
            blocks.granted()
        elif not blocks.refused(item):
            return
        allocator.mark, allocator.unsure = asked.block.mark, False

        before, known = self.made[asked.block.mark]
        behind = before.counter.last < known
        lost = last_mark not in ("", *before.history) and len(before.counter.nonces) < self.max_nonces
        assert (behind or (lost and not unsure)) <= blocks.rewinds - rewinds <= self.restored
        if behind:
            assert asked.block.first > known
        event("claimed" if asked.block.last <= before.counter.last else "new")
        event(f"rewound: {asked.rewind and asked.rewind.reason}")

    def give(self, allocator: Allocator, ids: tuple[int, ...]) -> None:
        """Check that reservations known to the store never share an ID."""
        for number in ids:
            others = self.given.setdefault(number, set())
            assert allocator.mark not in self.store.history or not others & self.store.history, f"{number} again"
            others.add(allocator.mark)

    def close(self, allocator: Allocator) -> None:
        """Replace the allocator with a new process."""
        kept, file = allocator.blocks.take_unused(), self.copies[-1]
        assert allocator.blocks.take(1) is None
        blocks = sorted({*file.blocks, *kept.blocks}, key=lambda block: block.first)
        self.copies.append(CachedIds(max(file.high, kept.high), tuple(blocks)))
        self.allocators[self.allocators.index(allocator)] = Allocator()


@pytest.fixture(params=[2, MAX_NONCES], ids=["2 marks", "all marks"])
def max_nonces(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> int:
    """Vary the mark limit. A low limit evicts marks quickly."""
    most: int = request.param
    monkeypatch.setattr("leases._ids._block.MAX_NONCES", most)
    return most


whatever_happens = settings(
    max_examples=scaled(30, 200), suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow]
)


@whatever_happens
@given(seed=st.integers(0, 2**32), steps=st.integers(1, 400))
def test_ids_are_unique_while_the_counter_exists(max_nonces: int, seed: int, steps: int) -> None:
    world = CounterSimulation(seed, max_nonces)
    for _ in range(steps):
        world.step()
        assert max(allocator.blocks.high for allocator in world.allocators) <= world.store.counter.last


@whatever_happens
@given(seed=st.integers(0, 2**32), steps=st.integers(1, 400))
def test_known_ids_are_skipped_after_a_restore(max_nonces: int, seed: int, steps: int) -> None:
    world = CounterSimulation(seed, max_nonces, restores=True)
    for _ in range(steps):
        world.step()
