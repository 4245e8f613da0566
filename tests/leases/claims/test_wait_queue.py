"""Wait queue ordering and the claim record format."""

import pytest
from hypothesis import given, strategies as st

from leases import KeyValue, NewerFormat
from leases._claims._wait_queue import (
    FORMAT,
    AtHead,
    ClaimRecord,
    Contender,
    Evicted,
    NotYetVisible,
    PositionTracker,
    Queued,
    contenders,
    key_of,
    prefix_of,
)

NAME = "orders"
PREFIX = prefix_of(NAME)


def item(lease: int, created: int, *, bound: int | None = None, value: bytes = b"") -> KeyValue:
    return KeyValue(key_of(NAME, lease), value, created, created, 1, lease if bound is None else bound)


def shown(*items: KeyValue) -> dict[str, KeyValue]:
    return {item.key: item for item in items}


def order(lease: int, token: int) -> PositionTracker:
    return PositionTracker(PREFIX, key_of(NAME, lease), lease, token)


# -- places


def test_lease_id_in_the_key_has_fixed_width() -> None:
    assert key_of("a/b", 255) == "claims/a/b/00000000000000ff"
    assert key_of("a", 2**63 - 1) == "claims/a/7fffffffffffffff"


def test_order_follows_creation_revision() -> None:
    queue = contenders(PREFIX, [item(1, 30), item(2, 10), item(3, 20)])
    assert queue == [
        Contender(key_of(NAME, 2), 10, 2),
        Contender(key_of(NAME, 3), 20, 3),
        Contender(key_of(NAME, 1), 30, 1),
    ]


@pytest.mark.parametrize(
    "key",
    [
        PREFIX,
        PREFIX + "0123",
        PREFIX + "0123456789abcdeF",
        PREFIX + "0123456789abcdef0",
        PREFIX + "0123456789abcdef/0123456789abcdef",
        PREFIX + "below/0123456789abcdef",
        "claims/orderS/0123456789abcdef",
    ],
)
def test_unrelated_keys_are_ignored(key: str) -> None:
    assert contenders(PREFIX, [KeyValue(key, b"", 1, 1, 1)]) == []


# -- queue position


def test_lowest_token_holds_and_others_track_their_predecessor() -> None:
    items = shown(item(1, 10), item(2, 11), item(3, 12))
    assert order(1, 10).update(items, 12) == AtHead()
    assert order(2, 11).update(items, 12) == Queued(1, Contender(key_of(NAME, 1), 10, 1))
    assert order(3, 12).update(items, 12) == Queued(2, Contender(key_of(NAME, 2), 11, 2))


def test_view_older_than_own_key_is_inconclusive() -> None:
    mine = order(2, 11)
    assert mine.update(shown(item(1, 10)), 10) == NotYetVisible()
    assert mine.update(shown(item(2, 5)), 10) == NotYetVisible()  # that was a life before
    assert mine.update(shown(item(1, 10)), 11) == Evicted("unseated")


def test_previously_seen_key_that_is_missing_is_evicted() -> None:
    mine = order(2, 11)
    assert mine.update(shown(item(2, 11)), 11) == AtHead()
    assert mine.update({}, 1) == Evicted("unseated")  # the store was made anew, and counts anew


def test_recreated_key_counts_as_evicted() -> None:
    assert order(2, 11).update(shown(item(2, 12)), 12) == Evicted("unseated")


@pytest.mark.parametrize("bound", [0, 7])
def test_a_key_under_another_lease_is_lost(bound: int) -> None:
    assert order(2, 11).update(shown(item(2, 11, bound=bound)), 12) == Evicted("rebound")


def test_predecessor_counts_regardless_of_its_lease() -> None:
    mine = order(2, 11).update(shown(item(1, 10, bound=0), item(2, 11)), 12)
    assert mine == Queued(1, Contender(key_of(NAME, 1), 10, 0))


def test_predecessor_removal_or_recreation_triggers_an_update() -> None:
    mine, before = order(3, 12), [item(1, 10), item(2, 11)]
    mine.update(shown(*before, item(3, 12)), 12)
    assert not mine.is_affected(shown(*before, item(3, 12), item(4, 13)), 13)
    assert not mine.is_affected(shown(item(2, 11), item(3, 12)), 14)  # the holder went; I am behind another
    assert mine.is_affected(shown(item(1, 10), item(3, 12)), 14)
    assert mine.is_affected(shown(item(1, 10), item(2, 14), item(3, 12)), 14)
    assert mine.is_affected(shown(*before), 14)


# -- random histories

Step = tuple[str, int]
STEPS = st.lists(st.tuples(st.sampled_from(["join", "leave", "other"]), st.integers(1, 5)), max_size=40)


@given(STEPS, st.integers(0, 3))
def test_is_affected_misses_no_relevant_change(steps: list[Step], lag: int) -> None:
    """Given stale states, a contender that checks only when notified agrees with one that always checks."""
    queue: dict[int, tuple[PositionTracker, PositionTracker]] = {}
    items: dict[str, KeyValue] = {}
    history: list[tuple[int, dict[str, KeyValue]]] = [(0, {})]
    tokens: list[int] = []
    for revision, (what, lease) in enumerate(steps, 1):
        if what == "join" and lease not in queue:
            items[key_of(NAME, lease)] = item(lease, revision)
            queue[lease] = (order(lease, revision), order(lease, revision))
        elif what == "leave":
            items.pop(key_of(NAME, lease), None)
            queue.pop(lease, None)
        history.append((revision, dict(items)))
        seen, old = history[max(0, len(history) - 1 - lag)]
        firsts: list[int] = []
        for eager, lazy in queue.values():
            expected = eager.update(old, seen)
            if lazy.is_affected(old, seen):
                lazy.update(old, seen)
            assert type(lazy.last) is type(expected)
            firsts += [eager.token] * (expected == AtHead())
        assert len(firsts) <= 1
        tokens += [token for token in firsts if token not in tokens]
    assert tokens == sorted(tokens)


# -- records


def test_record_round_trip() -> None:
    record = ClaimRecord.new(b"host:1\n\x00\xff")
    assert ClaimRecord.of("store", item(1, 10, value=record.pack())) == record
    assert ClaimRecord.new(b"").nonce != ClaimRecord.new(b"").nonce


def test_claim_format_1_is_a_header_line_and_the_value() -> None:
    assert ClaimRecord(b"0123456789abcdef", b"host:1").pack() == b"claim/1 0123456789abcdef\nhost:1"


def test_newer_format_error_reports_both_versions() -> None:
    with pytest.raises(NewerFormat) as caught:
        ClaimRecord.of("store", item(1, 10, value=b"claim/2 0123456789abcdef\nhost:1"))
    assert (caught.value.found, caught.value.known, caught.value.key) == (2, FORMAT, key_of(NAME, 1))
    assert "host" not in str(caught.value)


@pytest.mark.parametrize("value", [b"", b"by hand", b"claim/1 0123\nx", b"claim/x 0123456789abcdef\n"])
def test_headerless_value_has_no_nonce(value: bytes) -> None:
    assert ClaimRecord.of("store", item(1, 10, value=value)) == ClaimRecord(b"", value)
