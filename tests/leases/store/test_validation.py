"""Argument validation before a request is sent."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import pytest
from hypothesis import given, strategies as st

from leases import (
    NO_LEASE,
    Action,
    ArgumentRefused,
    Compare,
    Delete,
    DeletePrefix,
    Get,
    KeyValue,
    LeaseContractViolation,
    LeaseNotFound,
    List,
    Put,
    StoreLimits,
    ValueRefused,
    ValueTooLarge,
)
from leases._store._validation import (
    _action_size,
    _compare_size,
    _fast_compare_size,
    _fast_write_size,
    check_binding,
    check_key,
    check_lease_id,
    check_lease_ids,
    check_limit,
    check_prefix,
    check_revision,
    check_transaction,
    check_ttl,
    check_value,
)
from leases.memory import MemoryStore

LIMITS = StoreLimits(min_ttl=2, max_ttl=60, max_key=8, max_value=10, max_transaction=40, max_operations=3)


def put(key: str, value: bytes = b"") -> Put:
    return Put(key, value, lease=NO_LEASE)


@pytest.mark.parametrize("key", ["a", "a/b", "é", "\U00010000", "\x00", "12345678", " "])
def test_a_key_is_given_as_utf_8(key: str) -> None:
    assert check_key(key, LIMITS) == check_prefix(key, LIMITS) == key.encode()


@pytest.mark.parametrize(
    ("key", "problem"),
    [
        ("", "must not be empty"),
        ("123456789", "9 bytes exceeds the limit of 8"),
        ("éééé1", "9 bytes"),
        ("\ud800", "UTF-8"),
        (b"a", "string, not bytes"),
        (None, "string, not NoneType"),
        (7, "string, not int"),
    ],
)
def test_invalid_key_is_rejected(key: Any, problem: str) -> None:
    with pytest.raises(LeaseContractViolation, match=problem) as caught:
        check_key(key, LIMITS)
    assert f"Invalid key {repr(key)[:77]}" in str(caught.value)
    if key == "":
        assert check_prefix(key, LIMITS) == b""
        with pytest.raises(LeaseContractViolation, match="every key"):
            check_prefix(key, LIMITS, empty=False)
    else:
        with pytest.raises(LeaseContractViolation, match="Invalid key"):
            check_prefix(key, LIMITS)


@pytest.mark.parametrize("value", ["text", bytearray(b"x"), memoryview(b"x"), 0, None, True])
def test_a_value_is_bytes_and_nothing_else(value: Any) -> None:
    with pytest.raises(ValueRefused) as caught:
        check_value("key", value, LIMITS)
    assert isinstance(caught.value, TypeError)
    assert isinstance(caught.value, LeaseContractViolation)
    assert caught.value.found == type(value).__name__
    with pytest.raises(ValueRefused):
        check_transaction([], [put("key", value)], [], LIMITS)
    with pytest.raises(ValueRefused):
        check_transaction([Compare("key", "value", "=", value)], [], [], LIMITS)


def test_a_value_over_the_limit_is_refused_and_not_shown() -> None:
    check_value("key", b"x" * 10, LIMITS)
    with pytest.raises(ValueTooLarge, match="Use a payload store for large values") as caught:
        check_value("key", b"secretsecret", LIMITS)
    assert (caught.value.key, caught.value.size, caught.value.limit) == ("key", 12, 10)
    shown = (
        caught.value,
        put("key", b"secret"),
        Compare.value_is("key", b"secret"),
        KeyValue("key", b"secret", 1, 1, 1),
    )
    assert "secret" not in f"{caught.value}{shown!r}"
    assert f"{shown!r}".count("'key'") == 4


@pytest.mark.parametrize("ttl", [1, 61, 0, -1, True, 5.0, "5", None, float("nan")])
def test_ttl_must_be_an_integer_within_the_limits(ttl: Any) -> None:
    for right in (2, 60):
        check_ttl(right, LIMITS)
    with pytest.raises(LeaseContractViolation, match="Invalid TTL") as caught:
        check_ttl(ttl, LIMITS)
    assert "from 2 to 60 seconds" in str(caught.value)


@pytest.mark.parametrize("number", [-1, 2**63, True, False, 1.0, "1", b"1", None])
def test_ids_revisions_and_limits_must_be_integers(number: Any) -> None:
    checks: list[Callable[[Any], None]] = [
        check_lease_id,
        check_binding,
        check_revision,
        check_limit,
        lambda number: check_lease_ids([1, number]),
        lambda number: check_transaction([Compare.version_is("key", number)], [], [], LIMITS),
        lambda number: check_transaction([], [Put("key", b"", lease=number)], [], LIMITS),
        lambda number: check_transaction([], [], [List("key", limit=number)], LIMITS),
    ]
    for check in checks:
        with pytest.raises(ArgumentRefused):
            check(number)


def test_lease_id_bounds() -> None:
    check_lease_id(2**63 - 1)
    check_binding(NO_LEASE)
    check_revision(0)
    check_limit(0)
    with pytest.raises(ArgumentRefused):
        check_lease_id(0)
    with pytest.raises(ArgumentRefused):
        check_revision(0, 1)


@pytest.mark.parametrize(
    ("compares", "then", "problem"),
    [
        pytest.param([], [put("a"), put("a")], "'a' is written twice", id="twice"),
        pytest.param([], [put("a"), Delete("a")], "'a' is written and deleted", id="put-delete"),
        pytest.param([], [Delete("a"), put("a")], "'a' is written and deleted", id="delete-put"),
        pytest.param([], [put("a/1"), DeletePrefix("a/")], "deleted by the prefix 'a/'", id="put-prefix"),
        pytest.param([], [DeletePrefix("a"), put("a")], "deleted by the prefix 'a'", id="prefix-put"),
        pytest.param([], [Get("a")] * 4, "4 actions exceed the limit of 3", id="actions"),
        pytest.param([Compare.absent("a")] * 4, [], "4 compares exceed the limit of 3", id="compares"),
        pytest.param([], ["put"], "not str", id="action"),
        pytest.param(["absent"], [], "not str", id="compare"),
        pytest.param([Compare("a", "version", ">=", 1)], [], "unknown relation '>='", id="relation"),
        pytest.param([Compare("a", "size", "=", 1)], [], "unknown field 'size'", id="field"),
    ],
)
def test_invalid_transaction_is_rejected(compares: list[Compare], then: list[Action], problem: str) -> None:
    with pytest.raises(LeaseContractViolation, match=problem):
        check_transaction(compares, then, [], LIMITS)
    with pytest.raises(LeaseContractViolation, match=problem.replace("actions", "`otherwise` actions")):
        check_transaction(compares, [], then, LIMITS)


@pytest.mark.parametrize(
    ("then", "otherwise"),
    [
        pytest.param([put("a")], [put("a")], id="once in each branch"),
        pytest.param([Delete("a"), Delete("a"), DeletePrefix("a")], [], id="deleted twice"),
        pytest.param([put("ab"), DeletePrefix("a/")], [], id="not covered"),
        pytest.param([put("a"), Get("a"), List("a")], [], id="read and written"),
        pytest.param([Get("a")] * 3, [Get("a")] * 3, id="as many as may be, in each branch"),
        pytest.param([List("")], [], id="all keys"),
    ],
)
def test_valid_transaction_is_accepted(then: Sequence[Action], otherwise: Sequence[Action]) -> None:
    check_transaction([Compare.absent("a")] * 3, then, otherwise, LIMITS)


def test_transaction_size_includes_every_part() -> None:
    whole = ([Compare.value_is("a", b"x" * 9)], [put("a", b"x" * 9), Get("a")], [put("b", b"x" * 9), Get("a")])
    check_transaction(*whole, StoreLimits(max_transaction=32))
    with pytest.raises(ValueTooLarge) as caught:
        check_transaction(*whole, StoreLimits(max_transaction=31))
    assert (caught.value.key, caught.value.size, caught.value.limit) == ("a", 32, 31)
    with pytest.raises(ValueTooLarge):
        check_transaction([Compare.value_is("a", b"x" * 9)], [], [], StoreLimits(max_transaction=9))
    for refused in (Delete(""), DeletePrefix(""), Get(""), put("")):
        with pytest.raises(LeaseContractViolation, match="Invalid key"):
            check_transaction([], [refused], [], LIMITS)


names = st.text(st.sampled_from("ab/"), max_size=3)
actions = st.one_of(
    st.builds(Put, names.filter(bool), st.just(b""), lease=st.just(0)),
    st.builds(Delete, names.filter(bool)),
    st.builds(DeletePrefix, names.filter(bool)),
    st.builds(Get, names.filter(bool)),
    st.builds(List, names),
)


@given(st.lists(actions, max_size=5))
def test_a_branch_is_refused_exactly_if_it_writes_a_key_twice(branch: list[Action]) -> None:
    puts = [action.key for action in branch if isinstance(action, Put)]
    covered = {
        key
        for key in puts
        for action in branch
        if (isinstance(action, Delete) and action.key == key)
        or (isinstance(action, DeletePrefix) and key.startswith(action.prefix))
    }
    if len(set(puts)) < len(puts) or covered:
        with pytest.raises(LeaseContractViolation, match="Invalid transaction"):
            check_transaction([], branch, [])
    else:
        check_transaction([], branch, [])


odd_keys = st.sampled_from(["a", "a/b", "12345678", "123456789", "", "é", "éééé1", "\ud800", None, b"a"])
odd_numbers = st.sampled_from([0, 7, 2**63 - 1, 2**63, -1, True, 1.0, None, b"1"])
odd_values = st.sampled_from([b"", b"x" * 10, b"x" * 11, "text", bytearray(b"x"), None])
odd_parts = st.one_of(
    st.builds(Put, odd_keys, odd_values, lease=odd_numbers),
    st.builds(Delete, odd_keys),
    st.builds(Get, odd_keys),
    st.builds(Compare, odd_keys, st.sampled_from(["version", "lease", "value", "size"]), st.just("="), odd_numbers),
    st.builds(Compare, odd_keys, st.just("version"), st.sampled_from(["<", ">=", None]), odd_numbers),
)


@given(odd_parts)
def test_fast_path_agrees_with_full_validation(part: Any) -> None:
    glance, look = (
        (_fast_compare_size, _compare_size) if isinstance(part, Compare) else (_fast_write_size, _action_size)
    )
    if size := glance(part, LIMITS):
        assert size == look(part, LIMITS)


def test_fast_path_covers_common_operations() -> None:
    assert _fast_compare_size(Compare.created_at("12345678", 2**63 - 1), LIMITS) == 8
    assert _fast_write_size(Put("12345678", b"x" * 10, lease=2**63 - 1), LIMITS) == 18
    assert _fast_write_size(Delete("a"), LIMITS) == 1


# -- validation by the store

BAD: dict[str, Callable[[MemoryStore], Awaitable[object]]] = {
    "get": lambda store: store.get(""),
    "get at": lambda store: store.get("key", revision=-1),
    "range": lambda store: store.range("", limit=-1),
    "range after": lambda store: store.range("", after="\ud800"),
    "range at": lambda store: store.range("", revision=True),
    "count": lambda store: store.count("\ud800"),
    "put": lambda store: store.put("key", b"x" * 11, lease=NO_LEASE),
    "put bound": lambda store: store.put("key", b"", lease=-7),
    "create": lambda store: store.create("", b"", lease=NO_LEASE),
    "delete": lambda store: store.delete(""),
    "delete created": lambda store: store.delete("key", created_at=-1),
    "delete_prefix": lambda store: store.delete_prefix(""),
    "transact": lambda store: store.transact([], [put("a"), put("a")]),
    "commit": lambda store: store.commit([], [put("a"), Delete("a")]),
    "compact": lambda store: store.compact(0),
    "grant": lambda store: store.grant(1),
    "grant id": lambda store: store.grant(5, lease_id=-1),
    "keep_alive": lambda store: store.keep_alive([1, 0]),
    "time_to_live": lambda store: store.time_to_live(0),
    "revoke": lambda store: store.revoke(True),
}


@pytest.mark.parametrize("call", [pytest.param(call, id=name) for name, call in BAD.items()])
async def test_a_store_checks_every_call_before_it_does_anything(
    call: Callable[[MemoryStore], Awaitable[object]],
) -> None:
    store = MemoryStore(limits=LIMITS)
    store.stop()  # a call that passes validation now raises StoreUnavailable
    with pytest.raises(LeaseContractViolation):
        await call(store)
    with pytest.raises(LeaseContractViolation):
        store.watch("\ud800", after=0)
    with pytest.raises(LeaseContractViolation):
        store.watch("", after=-1)


async def test_unknown_lease_is_not_a_contract_violation() -> None:
    with pytest.raises(LeaseNotFound):
        await MemoryStore(limits=LIMITS).put("key", b"", lease=7)
