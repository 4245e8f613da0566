"""The backlog of a sub-channel: what comes next, what is suspected when a consumer has ended, and what is written."""

from __future__ import annotations

from collections import Counter
from math import inf

import pytest
from hypothesis import given, strategies as st

from actors.mq._channel._records import DeliveryOptions, PayloadRef
from actors.mq._consumer._backlog import MARK_AHEAD, Backlog, BacklogLimits

from ._shelf import Name, Shelf, name_of


def numbers(shelf: Shelf, backlog: Backlog, count: int = 100, now: float = 0.0) -> list[int]:
    """The next messages, all of them in hand then."""
    found: list[int] = []
    while len(found) < count and (item := shelf.take(backlog, now)) is not None:
        found.append(item.number)
    return found


def started(*batches: int, limits: BacklogLimits | None = None) -> tuple[Shelf, Backlog]:
    """A consumer, and batches of so many messages that producer "a" has put."""
    shelf = Shelf()
    for count in batches:
        shelf.put("a", [b"x"] * count)
    return shelf, shelf.new_owner(limits)


# ---------------------------------------------------------------- what comes next


def test_messages_of_one_producer_come_in_order_and_what_failed_comes_before_the_later_ones() -> None:
    shelf, backlog = started(3, 3)
    first, second, third = (shelf.take(backlog) for _ in range(3))
    assert first is not None
    assert second is not None
    assert third is not None
    backlog.nack(third, 0.0)
    backlog.requeue(second)
    backlog.nack(first, 0.0)
    assert numbers(shelf, backlog) == [0, 1, 2, 3, 4, 5]
    assert (first.deliveries, second.deliveries, third.deliveries) == (2, 1, 2)


def test_a_higher_priority_comes_first_and_a_delay_or_an_end_is_kept() -> None:
    shelf = Shelf()
    traits = {
        1: DeliveryOptions(priority=5),
        2: DeliveryOptions(priority=-5),
        3: DeliveryOptions(due=10.0),
        4: DeliveryOptions(expires=5.0),
        5: DeliveryOptions(priority=5),
    }
    shelf.put("a", [b"x"] * 7, traits)
    backlog = shelf.new_owner()
    assert numbers(shelf, backlog, 3) == [1, 5, 0]
    assert backlog.next_time() == 10.0
    assert numbers(shelf, backlog, now=6.0) == [6, 2]
    assert backlog.expired == 1
    assert not backlog.advance(9.9)
    assert backlog.advance(10.0)
    assert numbers(shelf, backlog, now=10.0) == [3]


@pytest.mark.row("channels:A8")
def test_producers_take_turns_by_their_weights_at_every_priority() -> None:
    for priority in (0, 3):
        shelf = Shelf()
        for producer, weight in (("a", 1), ("b", 3)):
            shelf.put(
                producer,
                [b"x"] * 400,
                dict.fromkeys(range(400), DeliveryOptions(priority)) if priority else None,
                weight,
            )
        backlog = shelf.new_owner()
        taken = Counter[str]()
        for turn in range(400):
            item = shelf.take(backlog)
            assert item is not None
            taken[name_of(item)[0]] += 1
            backlog.ack(item)
            if turn % 50 == 0:
                shelf.write_all(backlog)
        assert abs(taken["b"] - 300) <= 3


def test_no_more_than_the_window_is_in_hand() -> None:
    shelf, backlog = started(9, limits=BacklogLimits(window=4))
    assert numbers(shelf, backlog) == [0, 1, 2, 3]
    backlog.ack(next(iter(backlog.in_flight)))
    assert numbers(shelf, backlog) == [4]


def test_what_is_not_settled_in_time_comes_again() -> None:
    shelf, backlog = started(2, limits=BacklogLimits(ack_within=30.0))
    one, other = shelf.take(backlog), shelf.take(backlog)
    assert one is not None
    assert other is not None
    backlog.extend(one, 20.0)
    hand = other.attempt
    assert backlog.next_time() == 30.0
    assert backlog.advance(30.0)
    assert shelf.take(backlog, 30.0) is other
    assert not backlog.is_in_hand(other, hand)
    assert backlog.is_in_hand(one, one.attempt)
    assert backlog.next_time() == 50.0


def test_an_empty_backlog_has_nothing_to_do() -> None:
    backlog = Shelf().new_owner()
    assert backlog.take(0.0) is None
    assert backlog.next_time() == inf
    assert not backlog.has_changes
    assert not backlog.awaits_commit


# ---------------------------------------------------------------- what somebody else has deleted


def test_messages_that_somebody_has_deleted_count_as_done_and_are_never_dead_letters() -> None:
    shelf, backlog = started(3, 2, limits=BacklogLimits(max_deliveries=1))
    item = shelf.take(backlog)
    assert item is not None
    key = item.entry.key
    del shelf.batches[key]
    shelf.show(backlog, key)
    backlog.nack(item, 0.0)
    assert numbers(shelf, backlog) == [3, 4]
    shelf.write_all(backlog)
    assert shelf.freed.count == 3
    assert shelf.dead == {}
    assert shelf.offsets["a"].failures == {}


def test_a_suspect_that_somebody_has_deleted_does_not_stop_the_others() -> None:
    shelf, backlog = started(1, 2)
    numbers(shelf, backlog)
    backlog = shelf.new_owner()  # the first has crashed
    assert backlog.take(0.0) is None  # the trial of 0 begins
    key = next(iter(shelf.batches))
    del shelf.batches[key]
    shelf.show(backlog, key)
    assert numbers(shelf, backlog) == [1]


# ---------------------------------------------------------------- what is written


def test_what_is_stored_is_a_state_that_was_however_little_fits_in_a_transaction() -> None:
    """Twenty batches are done, and two keys are written at a time: after each the sum is right."""
    shelf, backlog = started(*[1] * 20)
    for number in numbers(shelf, backlog):
        item = next(iter(backlog.in_flight))
        assert item.number == number
        backlog.dead_letter(item, "damaged") if number % 5 == 0 else backlog.ack(item)
    assert backlog.unwritten == 20
    shelf.write_all(backlog, most=2)
    assert (backlog.unwritten, shelf.batches, shelf.freed.count, len(shelf.dead)) == (0, {}, 20, 4)


def test_payloads_are_named_for_deletion_once_it_is_stored_that_they_are_done() -> None:
    shelf = Shelf()
    shelf.put("a", [PayloadRef("a/1", 10), PayloadRef("a/2", 10), PayloadRef("a/3", 10)])
    backlog = shelf.new_owner()
    numbers(shelf, backlog)
    one, dead, _ = backlog.in_flight
    backlog.ack(one)
    backlog.dead_letter(dead, "damaged")  # whose payload goes with it
    changes = backlog.changes(100)
    assert changes.payloads == ["a/1"]
    backlog.not_written(changes)
    again = backlog.changes(100)
    assert again.payloads == ["a/1"]
    backlog.written(again)
    assert not backlog.has_changes


def test_marks_are_written_well_ahead_and_not_for_each_message() -> None:
    shelf, backlog = started(*[1] * (4 * MARK_AHEAD))
    writes = 0
    for _ in range(4 * MARK_AHEAD):
        while (item := backlog.take(0.0)) is None:
            writes += 1
            shelf.write_all(backlog)
        assert item.number < shelf.offsets["a"].handed
        backlog.ack(item)
    assert writes <= 5


# ---------------------------------------------------------------- consumers that end


@pytest.mark.row("channels:A40")
def test_after_a_clean_end_the_next_consumer_goes_on_without_suspicion() -> None:
    shelf, backlog = started(10)
    assert numbers(shelf, backlog, 6) == [0, 1, 2, 3, 4, 5]
    for item in list(backlog.in_flight)[:5]:
        backlog.ack(item)
    backlog.close()
    shelf.write_all(backlog)
    following = shelf.new_owner()
    assert numbers(shelf, following) == [5, 6, 7, 8, 9]
    assert [item.deliveries for item in following.in_flight] == [2, 1, 1, 1, 1]


def test_a_suspect_that_fails_without_ending_its_consumer_has_failed_once() -> None:
    shelf, backlog = started(1)
    numbers(shelf, backlog)
    backlog = shelf.new_owner()
    item = shelf.take(backlog)
    assert item is not None
    assert item.deliveries == 2  # as far as is known
    backlog.nack(item, 0.0)
    assert item.failures == 1
    shelf.write_all(backlog)
    assert (shelf.offsets["a"].failures, shelf.offsets["a"].trials) == ({0: 1}, {})


def test_a_suspect_that_is_done_is_stored_as_done_before_the_next_is_tried() -> None:
    """Or it would be held to have ended a consumer that the next one has ended."""
    shelf, backlog = started(1, 1)
    numbers(shelf, backlog)
    backlog = shelf.new_owner()
    first = shelf.take(backlog)
    assert first is not None
    for _ in range(5):
        shelf.show(backlog, shelf.put("a", [b"x"], {0: DeliveryOptions(priority=1)}))
    shelf.write_all(backlog)
    for _ in range(5):
        other = backlog.take(0.0)
        assert other is not None
        backlog.ack(other)
    backlog.ack(first)
    while (second := backlog.take(0.0)) is None:
        shelf.write_some(backlog, most=1)
    assert name_of(second) == ("a", 1)
    assert shelf.is_done(name_of(first))


def test_what_was_put_after_a_crash_is_not_suspected() -> None:
    shelf, backlog = started(2)
    numbers(shelf, backlog)
    backlog = shelf.new_owner()
    shelf.show(backlog, shelf.put("b", [b"x"] * 5))
    shelf.show(backlog, shelf.put("a", [b"x"] * 5))
    assert numbers(shelf, backlog) == [0, 0, 1, 2, 3, 4]  # one suspect, and the other producer
    for item in list(backlog.in_flight):
        backlog.ack(item)
    assert numbers(shelf, backlog) == [1, 2, 3, 4, 5, 6]


@given(
    deliveries=st.integers(1, 5),
    batches=st.lists(st.tuples(st.sampled_from("abc"), st.integers(1, 5)), min_size=1, max_size=12),
    which=st.integers(0, 60),
    write_every=st.integers(1, 9),
    window=st.integers(1, 9),
)
def test_a_message_that_ends_every_consumer_becomes_a_dead_letter_and_its_neighbours_do_not(
    deliveries: int, batches: list[tuple[str, int]], which: int, write_every: int, window: int
) -> None:
    """A consumer ends as soon as it has that message, while others are in hand, and others done and not written."""
    shelf = Shelf()
    for producer, count in batches:
        shelf.put(producer, [b"x"] * count)
    names = sorted(shelf.left())
    poison = names[which % len(names)]
    limits = BacklogLimits(window=window, max_deliveries=deliveries)
    done = Counter[Name]()
    ends, steps = 0, 0
    while shelf.batches:
        backlog = shelf.new_owner(limits)
        while shelf.batches:
            steps += 1
            assert steps < 5000, "it never ends"
            item = backlog.take(0.0)
            if item is not None and name_of(item) == poison:
                ends += 1
                break
            if item is None or steps % 3 == 0:
                for held in list(backlog.in_flight):
                    backlog.ack(held)
                    done[name_of(held)] += 1
            if steps % write_every == 0 or (item is None and backlog.awaits_commit):
                shelf.write_some(backlog, most=2)
    assert set(shelf.dead) == {poison}
    assert ends == max(2, deliveries)  # of the first end nobody knows whose it was
    assert set(done) == set(names) - {poison}
