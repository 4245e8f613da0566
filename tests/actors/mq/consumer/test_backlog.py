"""`Backlog`: delivery order, suspects after a crash, and offset commits."""

from collections import Counter
from math import inf

import pytest
from hypothesis import given, strategies as st

from actors.mq._channel._records import DeliveryOptions, PayloadRef
from actors.mq._consumer._backlog import Backlog, BacklogLimits
from actors.mq._consumer._offset_commit import MARK_AHEAD

from ._fake_subchannel import FakeSubChannel, Name, name_of


def numbers(sub_store: FakeSubChannel, backlog: Backlog, count: int = 100, now: float = 0.0) -> list[int]:
    """Take the next messages and return their numbers."""
    found: list[int] = []
    while len(found) < count and (item := sub_store.take(backlog, now)) is not None:
        found.append(item.number)
    return found


def started(*batches: int, limits: BacklogLimits | None = None) -> tuple[FakeSubChannel, Backlog]:
    """Set up a backlog with batches of the given sizes from producer "a"."""
    sub_store = FakeSubChannel()
    for count in batches:
        sub_store.put("a", [b"x"] * count)
    return sub_store, sub_store.new_owner(limits)


# -- delivery order


def test_producer_order_holds_across_nacks() -> None:
    sub_store, backlog = started(3, 3)
    first, second, third = (sub_store.take(backlog) for _ in range(3))
    assert first is not None
    assert second is not None
    assert third is not None
    backlog.nack(third, 0.0)
    backlog.requeue(second)
    backlog.nack(first, 0.0)
    assert numbers(sub_store, backlog) == [0, 1, 2, 3, 4, 5]
    assert (first.deliveries, second.deliveries, third.deliveries) == (2, 1, 2)


def test_priority_delay_and_expiry_are_honored() -> None:
    sub_store = FakeSubChannel()
    options = {
        1: DeliveryOptions(priority=5),
        2: DeliveryOptions(priority=-5),
        3: DeliveryOptions(due=10.0),
        4: DeliveryOptions(expires=5.0),
        5: DeliveryOptions(priority=5),
    }
    sub_store.put("a", [b"x"] * 7, options)
    backlog = sub_store.new_owner()
    assert numbers(sub_store, backlog, 3) == [1, 5, 0]
    assert backlog.next_time() == 10.0
    assert numbers(sub_store, backlog, now=6.0) == [6, 2]
    assert backlog.expired == 1
    assert not backlog.advance(9.9)
    assert backlog.advance(10.0)
    assert numbers(sub_store, backlog, now=10.0) == [3]


@pytest.mark.row("channels:A8")
def test_weights_apply_at_every_priority() -> None:
    for priority in (0, 3):
        sub_store = FakeSubChannel()
        for producer, weight in (("a", 1), ("b", 3)):
            sub_store.put(
                producer,
                [b"x"] * 400,
                dict.fromkeys(range(400), DeliveryOptions(priority)) if priority else None,
                weight,
            )
        backlog = sub_store.new_owner()
        taken = Counter[str]()
        for turn in range(400):
            item = sub_store.take(backlog)
            assert item is not None
            taken[name_of(item)[0]] += 1
            backlog.ack(item)
            if turn % 50 == 0:
                sub_store.write_all(backlog)
        assert abs(taken["b"] - 300) <= 3


def test_window_limits_messages_in_flight() -> None:
    sub_store, backlog = started(9, limits=BacklogLimits(window=4))
    assert numbers(sub_store, backlog) == [0, 1, 2, 3]
    backlog.ack(next(iter(backlog.in_flight)))
    assert numbers(sub_store, backlog) == [4]


def test_ack_timeout_requeues_the_message() -> None:
    sub_store, backlog = started(2, limits=BacklogLimits(ack_within=30.0))
    one, other = sub_store.take(backlog), sub_store.take(backlog)
    assert one is not None
    assert other is not None
    backlog.extend(one, 20.0)
    attempts = one.attempt, other.attempt + 1
    assert backlog.next_time() == 30.0
    assert backlog.advance(30.0)
    assert sub_store.take(backlog, 30.0) is other
    assert (one.attempt, other.attempt) == attempts
    assert list(backlog.in_flight) == [one, other]
    assert backlog.next_time() == 50.0


def test_empty_backlog_has_no_pending_work() -> None:
    backlog = FakeSubChannel().new_owner()
    assert backlog.take(0.0) is None
    assert backlog.next_time() == inf
    assert not backlog.settlements.has_changes
    assert not backlog.settlements.awaits_commit


# -- externally deleted batches


def test_externally_deleted_messages_finish_without_dead_letters() -> None:
    sub_store, backlog = started(3, 2, limits=BacklogLimits(max_deliveries=1))
    item = sub_store.take(backlog)
    assert item is not None
    key = item.entry.key
    del sub_store.batches[key]
    sub_store.show(backlog, key)
    backlog.nack(item, 0.0)
    assert numbers(sub_store, backlog) == [3, 4]
    sub_store.write_all(backlog)
    assert sub_store.freed.count == 3
    assert sub_store.dead == {}
    assert sub_store.offsets["a"].failures == {}


# -- commits


def test_every_partial_commit_is_consistent() -> None:
    """Twenty finished batches are committed two keys at a time, and the totals are correct after each commit."""
    sub_store, backlog = started(*[1] * 20)
    for number in numbers(sub_store, backlog):
        item = next(iter(backlog.in_flight))
        assert item.number == number
        backlog.dead_letter(item, "damaged") if number % 5 == 0 else backlog.ack(item)
    assert backlog.settlements.finished_batches == 20
    sub_store.write_all(backlog, most=2)
    assert (backlog.settlements.finished_batches, sub_store.batches, sub_store.freed.count, len(sub_store.dead)) == (
        0,
        {},
        20,
        4,
    )


def test_payloads_are_deleted_after_their_acks_are_stored() -> None:
    sub_store = FakeSubChannel()
    sub_store.put("a", [PayloadRef("a/1", 10), PayloadRef("a/2", 10), PayloadRef("a/3", 10)])
    backlog = sub_store.new_owner()
    numbers(sub_store, backlog)
    one, dead, _ = backlog.in_flight
    backlog.ack(one)
    backlog.dead_letter(dead, "damaged")  # the dead letter keeps its payload
    changes = backlog.settlements.changes(100)
    assert changes.payloads == ["a/1"]
    backlog.settlements.not_written(changes)
    again = backlog.settlements.changes(100)
    assert again.payloads == ["a/1"]
    backlog.written(again)
    assert not backlog.settlements.has_changes


def test_high_water_mark_advances_in_blocks() -> None:
    sub_store, backlog = started(*[1] * (4 * MARK_AHEAD))
    writes = 0
    for _ in range(4 * MARK_AHEAD):
        while (item := backlog.take(0.0)) is None:
            writes += 1
            sub_store.write_all(backlog)
        assert item.number < sub_store.offsets["a"].handed
        backlog.ack(item)
    assert writes <= 5


# -- close and crash


@pytest.mark.row("channels:A40")
def test_orderly_close_leaves_no_suspects() -> None:
    sub_store, backlog = started(10)
    assert numbers(sub_store, backlog, 6) == [0, 1, 2, 3, 4, 5]
    for item in list(backlog.in_flight)[:5]:
        backlog.ack(item)
    backlog.close()
    sub_store.write_all(backlog)
    following = sub_store.new_owner()
    assert numbers(sub_store, following) == [5, 6, 7, 8, 9]
    assert [item.deliveries for item in following.in_flight] == [2, 1, 1, 1, 1]


def test_nacked_suspect_counts_one_failure() -> None:
    sub_store, backlog = started(1)
    numbers(sub_store, backlog)
    backlog = sub_store.new_owner()
    item = sub_store.take(backlog)
    assert item is not None
    assert item.deliveries == 2  # only known deliveries count
    backlog.nack(item, 0.0)
    assert item.failures == 1
    sub_store.write_all(backlog)
    assert (sub_store.offsets["a"].failures, sub_store.offsets["a"].starts) == ({0: 1}, {})


def test_earlier_acks_are_stored_before_a_start() -> None:
    """Otherwise a crash caused by the next suspect would count against this one."""
    sub_store, backlog = started(1, 1, 1, 1)
    numbers(sub_store, backlog)
    backlog = sub_store.new_owner()
    assert numbers(sub_store, backlog, 3) == [0, 1, 2]
    for item in list(backlog.in_flight):
        backlog.ack(item)
    last = backlog.take(0.0)
    backlog.start(last)
    while not backlog.is_written(last):
        sub_store.write_some(backlog, most=1)
    assert sub_store.left() == {("a", 3)}


def test_older_consumers_see_only_isolated_starts_as_trials() -> None:
    sub_store, backlog = started(1)
    stored = []
    for _ in range(3):
        numbers(sub_store, backlog)
        stored.append((sub_store.offsets["a"].starts, sub_store.offsets["a"].trials))
        backlog = sub_store.new_owner()
    assert stored == [({}, {}), ({0: 1}, {}), ({0: 2}, {0: 1})]
    sub_store.offsets["a"].starts = {}  # as an older consumer writes the record
    assert sub_store.take(sub_store.new_owner()).crashes == 1


def test_suspects_stay_suspects_across_an_orderly_close() -> None:
    sub_store, backlog = started(2)
    numbers(sub_store, backlog)
    backlog = sub_store.new_owner()
    sub_store.show(backlog, sub_store.put("a", [b"x"]))
    backlog.close()
    sub_store.write_all(backlog)
    backlog = sub_store.new_owner()
    numbers(sub_store, backlog)
    assert [item.is_suspect for item in backlog.in_flight] == [True, True, False]


def test_messages_put_after_a_crash_are_not_suspects() -> None:
    sub_store, backlog = started(2)
    numbers(sub_store, backlog)
    backlog = sub_store.new_owner()
    sub_store.show(backlog, sub_store.put("b", [b"x"] * 5))
    sub_store.show(backlog, sub_store.put("a", [b"x"] * 5))
    assert len(numbers(sub_store, backlog)) == 12
    assert [name_of(item) for item in backlog.in_flight if item.is_suspect] == [("a", 0), ("a", 1)]


@given(
    deliveries=st.integers(1, 5),
    batches=st.lists(st.tuples(st.sampled_from("abc"), st.integers(1, 5)), min_size=1, max_size=12),
    which=st.integers(0, 60),
    write_every=st.integers(1, 9),
    window=st.integers(1, 9),
)
def test_only_the_poison_message_becomes_a_dead_letter(
    deliveries: int, batches: list[tuple[str, int]], which: int, write_every: int, window: int
) -> None:
    """The consumer crashes on the poison message while others are in flight or have unwritten acks."""
    sub_store = FakeSubChannel()
    for producer, count in batches:
        sub_store.put(producer, [b"x"] * count)
    names = sorted(sub_store.left())
    poison = names[which % len(names)]
    limits = BacklogLimits(window=window, max_deliveries=deliveries)
    done = Counter[Name]()
    ends, steps = 0, 0
    while sub_store.batches:
        backlog = sub_store.new_owner(limits)
        while sub_store.batches:
            steps += 1
            assert steps < 2000, "it never ends"
            item = backlog.take(0.0)
            if item is not None and item.is_suspect:
                for held in [one for one in backlog.in_flight if item.crashes and one.crashes and one is not item]:
                    backlog.ack(held)  # it holds the isolation slot
                    done[name_of(held)] += 1
                backlog.start(item)
                sub_store.write_all(backlog, most=2)
            if item is not None and name_of(item) == poison:
                ends += 1
                break
            if item is None or steps % 3 == 0:
                for held in list(backlog.in_flight):
                    backlog.ack(held)
                    done[name_of(held)] += 1
            if steps % write_every == 0 or (item is None and backlog.settlements.awaits_commit):
                sub_store.write_some(backlog, most=2)
    assert set(sub_store.dead) == {poison}
    assert ends == max(3, deliveries)  # the first two crashes cannot be attributed
    assert set(done) == set(names) - {poison}
