"""Conformance of stores: transactions."""

from collections.abc import Sequence
from typing import Any, cast

import pytest
import trio

from leases import (
    NO_LEASE,
    Action,
    ArgumentRefused,
    Compare,
    CompareFailed,
    CoordinationStore,
    Delete,
    DeletePrefix,
    Get,
    KeyValue,
    LeaseContractViolation,
    LeaseNotFound,
    List,
    Page,
    Put,
    TransactionResult,
    ValueRefused,
    ValueTooLarge,
)
from tests._scale import scaled

LIMIT = 128


def put(key: str, value: bytes = b"", lease: int = NO_LEASE) -> Put:
    return Put(key, value, lease=lease)


async def holds(store: CoordinationStore, *compares: Compare) -> bool:
    return (await store.transact(compares, [])).succeeded


async def written(store: CoordinationStore) -> dict[str, bytes]:
    return {item.key: item.value for item in (await store.range("")).items}


# -- branches and results


async def test_one_of_two_branches_is_taken(store: CoordinationStore) -> None:
    for expected in (True, False):
        result = await store.transact([Compare.absent("a")], [put("a", b"then")], [put("b", b"otherwise")])
        assert result == TransactionResult(expected, result.revision, (None,))
        item = await store.get("a" if expected else "b")
        assert item is not None
        assert item.mod_revision == result.revision
    assert await written(store) == {"a": b"then", "b": b"otherwise"}


async def test_each_action_has_its_answer(store: CoordinationStore) -> None:
    first = await store.put("p/1", b"one", lease=NO_LEASE)
    second = await store.put("p/2", b"two", lease=NO_LEASE)
    one, two = KeyValue("p/1", b"one", first, first, 1), KeyValue("p/2", b"two", second, second, 1)
    actions: Sequence[Action] = [
        Get("p/1"), Get("p/0"), List("p/"), List("p/", limit=1), List("q/"), List("p/", keys_only=True),
        put("a"), Delete("p/1"), Delete("p/0"), DeletePrefix("p/"), DeletePrefix("q/"),
    ]  # fmt: skip
    result = await store.transact([], actions)
    assert len(result.answers) == len(actions)
    got, missing, both, limited, none, bare, *rest = result.answers
    assert (got, missing) == (one, None)
    assert both == Page((one, two), False, 2, second)
    assert limited == Page((one,), True, 2, second)
    assert none == Page((), False, 0, second)
    assert isinstance(bare, Page)
    assert [(item.key, item.value, item.version) for item in bare.items] == [("p/1", b"", 1), ("p/2", b"", 1)]
    assert rest == [None, 1, 0, 1, 0]
    assert await written(store) == {"a": b""}


async def test_transaction_actions_see_earlier_writes(store: CoordinationStore) -> None:
    await store.put("p/old", b"", lease=NO_LEASE)
    result = await store.transact(
        [], [Get("p/a"), put("p/a", b"new"), Get("p/a"), Delete("p/old"), Get("p/old"), List("p/")]
    )
    before, _, after, gone, missing, page = result.answers
    item = KeyValue("p/a", b"new", result.revision, result.revision, 1)
    assert (before, after, gone, missing) == (None, item, 1, None)
    assert isinstance(page, Page)
    assert (page.items, page.count, page.more) == ((item,), 1, False)
    assert await store.get("p/a") == item


async def test_a_transaction_that_does_nothing(store: CoordinationStore) -> None:
    revision = await store.put("a", b"", lease=NO_LEASE)
    assert await store.transact([], []) == TransactionResult(True, revision, ())
    assert await store.transact([Compare.absent("a")], [put("b")]) == TransactionResult(False, revision, ())
    assert await store.transact([Compare.absent("a")], [put("b")], [Get("b")]) == TransactionResult(
        False, revision, (None,)
    )
    assert await written(store) == {"a": b""}


async def test_everything_is_done_at_one_revision(store: CoordinationStore) -> None:
    for key in ("old", "d/1", "d/2"):
        await store.put(key, b"", lease=NO_LEASE)
    result = await store.transact([], [put("a"), put("b"), put("old", b"new"), DeletePrefix("d/")])
    items = {item.key: item for item in (await store.range("")).items}
    assert set(items) == {"a", "b", "old"}
    assert {item.mod_revision for item in items.values()} == {result.revision}
    assert await store.count("d/") == 0
    assert (await store.range("d/", revision=result.revision - 1)).count == 2
    assert (await store.range("d/", revision=result.revision)).count == 0


async def test_compares_see_the_store_before_the_transaction(store: CoordinationStore) -> None:
    result = await store.transact([Compare.absent("a")], [put("a"), put("b")])
    assert result.succeeded
    assert not (await store.transact([Compare.absent("b")], [Delete("b")])).succeeded
    assert await store.count("") == 2


# -- commit


async def test_commit_applies_or_raises(store: CoordinationStore) -> None:
    result = await store.commit([Compare.absent("a")], [put("a", b"one"), Get("a")])
    assert result.succeeded
    assert result.answers == (None, await store.get("a"))
    with pytest.raises(CompareFailed) as caught:
        await store.commit(
            [Compare.present("a"), Compare.absent("a"), Compare.absent("b"), Compare.version_is("a", 1)],
            [put("a", b"two")],
        )
    assert caught.value.keys == ("a", "b")
    assert caught.value.revision == result.revision
    assert caught.value.answers == ()
    assert await written(store) == {"a": b"one"}
    assert (await store.commit([], [])).succeeded


async def test_failed_commit_returns_its_reads(store: CoordinationStore) -> None:
    revision = await store.put("p/a", b"one", lease=NO_LEASE)
    item = KeyValue("p/a", b"one", revision, revision, 1)
    reads = [Get("p/a"), Get("p/b"), List("p/"), List("p/", keys_only=True)]
    with pytest.raises(CompareFailed) as caught:
        await store.commit([Compare.absent("p/a")], [put("p/b")], reads)
    got, missing, page, bare = caught.value.answers
    assert (got, missing, page) == (item, None, Page((item,), False, 1, revision))
    assert isinstance(bare, Page)
    assert [(item.key, item.value) for item in bare.items] == [("p/a", b"")]
    assert caught.value.revision == revision
    # A successful transaction runs and returns as if there were no reads.
    result = await store.commit([Compare.present("p/a")], [put("p/b"), Get("p/a")], reads)
    assert result == TransactionResult(True, result.revision, (None, item))


@pytest.mark.parametrize("otherwise", [put("b"), Delete("a"), DeletePrefix("a")], ids=repr)
async def test_a_commit_that_fails_writes_nothing(store: CoordinationStore, otherwise: Action) -> None:
    await store.put("a", b"", lease=NO_LEASE)
    for compare in (Compare.absent("a"), Compare.present("a")):
        with pytest.raises(LeaseContractViolation, match="Invalid transaction"):
            await store.commit([compare], [put("c")], [Get("a"), cast("Any", otherwise)])
    assert await written(store) == {"a": b""}


# -- rejected transactions


async def test_operation_limit_is_128(store: CoordinationStore) -> None:
    most = [put(f"a/{number:03}", b"%d" % number) for number in range(LIMIT)]
    others = [put(f"b/{number:03}") for number in range(LIMIT)]
    compares = [Compare.absent(f"a/{number:03}") for number in range(LIMIT)]
    result = await store.transact(compares, most, others)
    assert result == TransactionResult(True, result.revision, (None,) * LIMIT)
    page = await store.range("")
    assert [(item.key, item.value) for item in page.items] == [(action.key, action.value) for action in most]
    assert {item.mod_revision for item in page.items} == {result.revision}
    over: list[tuple[list[Compare], list[Put], list[Put]]] = [
        ([*compares, Compare.absent("x")], [], []),
        ([], [*others, put("x")], []),
        ([], [], [*others, put("x")]),
    ]
    for arguments in over:
        with pytest.raises(LeaseContractViolation, match="Invalid transaction"):
            await store.transact(*arguments)
    with pytest.raises(LeaseContractViolation, match="Invalid transaction"):
        await store.commit([], [*others, put("x")])
    assert await store.count("b/") == 0
    assert await store.get("x") is None


@pytest.mark.parametrize(
    "branch",
    [
        [put("a"), put("a", b"other")],
        [put("a"), Delete("a")],
        [Delete("a"), put("a")],
        [put("p/a"), DeletePrefix("p/")],
        [DeletePrefix("p"), put("p/a")],
    ],
    ids=["put put", "put delete", "delete put", "put prefix", "prefix put"],
)
async def test_one_key_is_not_written_twice(store: CoordinationStore, branch: list[Action]) -> None:
    await store.put("p/there", b"", lease=NO_LEASE)
    with pytest.raises(LeaseContractViolation, match="Invalid transaction"):
        await store.transact([], branch)
    with pytest.raises(LeaseContractViolation, match="Invalid transaction"):
        await store.transact([], [], branch)
    assert await written(store) == {"p/there": b""}


@pytest.mark.parametrize(
    "branch",
    [
        [Delete("a"), Delete("a")],
        [Delete("p/a"), DeletePrefix("p/")],
        [DeletePrefix("p/"), DeletePrefix("p")],
        [put("a"), Get("a"), List("")],
        [put("p"), DeletePrefix("p/")],
        [put("é"), put("e\u0301")],
    ],
    ids=["delete delete", "delete prefix", "prefix prefix", "put read", "put beside", "put put"],
)
async def test_non_conflicting_operations_are_accepted(store: CoordinationStore, branch: list[Action]) -> None:
    assert (await store.transact([], branch)).succeeded


async def test_both_branches_may_write_the_same_key(store: CoordinationStore) -> None:
    for expected in (b"then", b"otherwise"):
        await store.transact([Compare.absent("a")], [put("a", b"then")], [put("a", b"otherwise")])
        assert await written(store) == {"a": expected}


async def test_an_unknown_lease_refuses_the_whole_transaction(store: CoordinationStore) -> None:
    with pytest.raises(LeaseNotFound) as caught:
        await store.transact([], [put("a"), put("b", lease=4711), put("c")])
    assert caught.value.lease_id == 4711
    assert await written(store) == {}
    # The branch that is not taken is not checked.
    result = await store.transact([], [put("a")], [put("b", lease=4711)])
    assert result.succeeded


async def test_total_transaction_size_is_limited(store: CoordinationStore) -> None:
    half = b"x" * 740_000
    result = await store.transact([], [put("a", half), put("b", half)])
    assert {len(value) for value in (await written(store)).values()} == {740_000}
    with pytest.raises(ValueTooLarge) as caught:
        await store.transact([], [put("a", half), put("b", half), put("c", b"x" * 20_001)])
    assert caught.value.limit == store.limits.max_transaction
    assert caught.value.size > caught.value.limit
    with pytest.raises(ValueTooLarge) as caught:
        await store.transact([], [put("a"), put("b", b"x" * (store.limits.max_value + 1))])
    assert (caught.value.key, caught.value.limit) == ("b", store.limits.max_value)
    item = await store.get("a")
    assert item is not None
    assert item.mod_revision == result.revision


@pytest.mark.parametrize(
    ("compares", "actions", "error", "text"),
    [
        ([Compare.absent("")], [], LeaseContractViolation, "Invalid key"),
        ([Compare.absent("\ud800")], [], LeaseContractViolation, "Invalid key"),
        ([], [put("")], LeaseContractViolation, "Invalid key"),
        ([], [Get("")], LeaseContractViolation, "Invalid key"),
        ([], [Delete("")], LeaseContractViolation, "Invalid key"),
        ([], [DeletePrefix("")], LeaseContractViolation, "Invalid key"),
        ([], [List("\ud800")], LeaseContractViolation, "Invalid key"),
        ([], [put("x" * 4097)], LeaseContractViolation, "Invalid key"),
        ([], [put("a", cast("Any", "text"))], ValueRefused, None),
        ([Compare.value_is("a", cast("Any", "text"))], [], ValueRefused, None),
        ([Compare.version_is("a", cast("Any", b"1"))], [], ArgumentRefused, None),
        ([Compare.version_is("a", True)], [], ArgumentRefused, None),
        ([Compare.version_is("a", -1)], [], ArgumentRefused, None),
        ([Compare("a", cast("Any", "size"), "=", 1)], [], LeaseContractViolation, "Invalid transaction"),
        ([Compare("a", "version", cast("Any", ">="), 1)], [], LeaseContractViolation, "Invalid transaction"),
        ([], [put("a", lease=True)], ArgumentRefused, None),
        ([], [put("a", lease=-1)], ArgumentRefused, None),
        ([], [List("", limit=-1)], ArgumentRefused, None),
        ([], [cast("Any", "put")], LeaseContractViolation, "Invalid transaction"),
        ([cast("Any", "a")], [], LeaseContractViolation, "Invalid transaction"),
    ],
)
async def test_bad_parts_are_refused_and_nothing_is_done(
    store: CoordinationStore, compares: list[Compare], actions: list[Action], error: type[Exception], text: str | None
) -> None:
    good = put("good")
    with pytest.raises(error, match=text):
        await store.transact(compares, [good, *actions])
    with pytest.raises(error, match=text):
        await store.transact([*compares, Compare.absent("good")], [good], actions)
    assert await written(store) == {}


# -- concurrency


async def test_compare_and_swap_by_fifty_tasks_loses_no_increment(store: CoordinationStore) -> None:
    tasks, tries = scaled(12, 50), 0

    async def increment() -> None:
        nonlocal tries
        item = await store.get("counter")
        while True:
            tries += 1
            known = (item.mod_revision, int(item.value)) if item else (0, 0)
            result = await store.transact(
                [Compare.unmodified("counter", known[0])],
                [put("counter", b"%d" % (known[1] + 1))],
                [Get("counter")],
            )
            if result.succeeded:
                return
            answer = result.answers[0]
            assert isinstance(answer, KeyValue)
            item = answer

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for _ in range(tasks):
                nursery.start_soon(increment)
    item = await store.get("counter")
    assert item is not None
    assert (item.value, item.version) == (b"%d" % tasks, tasks)
    assert tries > tasks, "the test produced no contention"


async def test_of_fifty_creates_one_succeeds(store: CoordinationStore) -> None:
    winners: list[int] = []

    async def create(number: int) -> None:
        if (await store.transact([Compare.absent("a")], [put("a", b"%d" % number)])).succeeded:
            winners.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(50):
            nursery.start_soon(create, number)
    (winner,) = winners
    item = await store.get("a")
    assert item is not None
    assert (item.value, item.version) == (b"%d" % winner, 1)
