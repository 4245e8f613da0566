"""Conformance of stores: keys and values, written and read one at a time."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from random import Random
from typing import Any, cast

import pytest

from leases import (
    NO_LEASE,
    ArgumentRefused,
    CoordinationStore,
    KeyExists,
    KeyValue,
    LeaseContractViolation,
    LeaseNotFound,
    ValueRefused,
    ValueTooLarge,
)

HIGHEST = "\U0010ffff"
REFUSED: list[object] = ["", "\ud800", "a\udfffb", "x" * 4097, "é" * 2049, b"bytes", 7, None]


async def held(store: CoordinationStore, key: str) -> KeyValue:
    item = await store.get(key)
    assert item is not None
    return item


async def test_missing_key_returns_none(store: CoordinationStore) -> None:
    assert await store.get("missing") is None
    assert await store.count("") == 0


async def test_a_put_is_read_back_with_its_revisions(store: CoordinationStore) -> None:
    before = (await store.status()).revision
    first = await store.put("a", b"one", lease=NO_LEASE)
    assert first > before
    assert await store.get("a") == KeyValue("a", b"one", first, first, 1, NO_LEASE)
    second = await store.put("a", b"two", lease=NO_LEASE)
    assert second > first
    assert await store.get("a") == KeyValue("a", b"two", first, second, 2, NO_LEASE)
    assert (await store.status()).revision >= second


async def test_recreated_key_restarts_its_version(store: CoordinationStore) -> None:
    first = await store.put("a", b"one", lease=NO_LEASE)
    await store.put("a", b"two", lease=NO_LEASE)
    assert await store.delete("a")
    again = await store.put("a", b"three", lease=NO_LEASE)
    assert again > first + 1
    assert await store.get("a") == KeyValue("a", b"three", again, again, 1, NO_LEASE)


async def test_revisions_are_store_wide(store: CoordinationStore) -> None:
    revisions = [await store.put(key, b"", lease=NO_LEASE) for key in ("a", "b", "a", "c")]
    assert revisions == sorted(set(revisions))


async def test_writes_are_visible_to_all_clients(
    store: CoordinationStore, store_factory: Callable[[str], AbstractAsyncContextManager[CoordinationStore]]
) -> None:
    async with store_factory("other") as other:
        revision = await store.put("a", b"one", lease=NO_LEASE)
        assert await other.get("a") == KeyValue("a", b"one", revision, revision, 1)
        await other.put("a", b"two", lease=NO_LEASE)
        assert (await held(store, "a")).value == b"two"


@pytest.mark.parametrize(
    "value",
    [b"", b"\0", bytes(range(256)), b"\xff" * 3, b'{"json": "\\u00e9"}', "café".encode(), b"\r\n\r\n", b"="],
    ids=["empty", "nul", "every byte", "ff", "json", "utf-8", "lines", "padding"],
)
async def test_binary_values_round_trip(store: CoordinationStore, value: bytes) -> None:
    await store.put("a", value, lease=NO_LEASE)
    found = await held(store, "a")
    assert found.value == value
    assert type(found.value) is bytes
    (item,) = (await store.range("")).items
    assert item == found


async def test_value_size_limit_is_inclusive(store: CoordinationStore) -> None:
    limit = store.limits.max_value
    value = bytes(range(256)) * (limit // 256)
    assert len(value) == limit == 1_048_576
    revision = await store.put("a", value, lease=NO_LEASE)
    assert (await held(store, "a")).value == value
    with pytest.raises(ValueTooLarge) as caught:
        await store.put("a", value + b"!", lease=NO_LEASE)
    assert (caught.value.key, caught.value.size, caught.value.limit) == ("a", limit + 1, limit)
    with pytest.raises(ValueTooLarge):
        await store.create("b", value + b"!", lease=NO_LEASE)
    assert (await held(store, "a")).mod_revision == revision
    assert await store.get("b") is None


@pytest.mark.parametrize("value", ["text", bytearray(b"x"), memoryview(b"x"), 0, None])
async def test_a_value_that_is_not_bytes_is_refused(store: CoordinationStore, value: Any) -> None:
    for write in (store.put, store.create):
        with pytest.raises(ValueRefused) as caught:
            await write("a", value, lease=NO_LEASE)
        assert (caught.value.key, caught.value.found) == ("a", type(value).__name__)
    assert await store.get("a") is None


@pytest.mark.parametrize(
    "key",
    [
        "a",
        "/",
        "a//b/",
        " ",
        "é",
        "e\u0301",
        "中文",
        "\uffff",
        HIGHEST,
        HIGHEST * 3,
        "\0",
        "a\0b",
        "the longest",
        "%2F?#&",
    ],
    ids=repr,
)
async def test_any_unicode_string_is_a_valid_key(store: CoordinationStore, key: str) -> None:
    if key == "the longest":  # random, because an index may compress it
        key = Random(0).randbytes(store.limits.max_key // 2).hex()
    revision = await store.put(key, b"value", lease=NO_LEASE)
    expected = KeyValue(key, b"value", revision, revision, 1)
    assert await store.get(key) == expected
    assert (await store.range("")).items == (expected,)
    assert await store.count(key) == 1
    with pytest.raises(KeyExists):
        await store.create(key, b"", lease=NO_LEASE)
    assert await store.delete(key)
    assert await store.get(key) is None


async def test_keys_are_not_normalized(store: CoordinationStore) -> None:
    keys = ["é", "e\u0301", "É", "e", "a/", "a", "a//"]
    for number, key in enumerate(keys):
        await store.put(key, b"%d" % number, lease=NO_LEASE)
    for number, key in enumerate(keys):
        assert (await held(store, key)).value == b"%d" % number
    assert await store.count("") == len(keys)


@pytest.mark.parametrize("key", REFUSED, ids=lambda key: repr(key)[:12])
async def test_invalid_key_is_rejected(store: CoordinationStore, key: Any) -> None:
    calls: list[Callable[[], Awaitable[object]]] = [
        lambda: store.get(key),
        lambda: store.put(key, b"", lease=NO_LEASE),
        lambda: store.create(key, b"", lease=NO_LEASE),
        lambda: store.delete(key),
        lambda: store.delete_prefix(key),
    ]
    if key != "":  # the empty prefix is every key
        calls += [lambda: store.range(key), lambda: store.range("", after=key), lambda: store.count(key)]
    for call in calls:
        with pytest.raises(LeaseContractViolation, match="Invalid key") as caught:
            await call()
        assert f"Invalid key {repr(key)[:77]}" in str(caught.value)
    if key != "":
        with pytest.raises(LeaseContractViolation, match="Invalid key"):
            async with store.watch(key, after=1):
                pass
    assert await store.count("") == 0


async def test_create_requires_a_missing_key(store: CoordinationStore) -> None:
    first = await store.create("a", b"one", lease=NO_LEASE)
    assert await store.get("a") == KeyValue("a", b"one", first, first, 1)
    with pytest.raises(KeyExists) as caught:
        await store.create("a", b"two", lease=NO_LEASE)
    assert caught.value.key == "a"
    assert await store.get("a") == KeyValue("a", b"one", first, first, 1)
    await store.delete("a")
    second = await store.create("a", b"two", lease=NO_LEASE)
    assert await store.get("a") == KeyValue("a", b"two", second, second, 1)


async def test_delete_returns_whether_the_key_existed(store: CoordinationStore) -> None:
    assert await store.delete("a") is False
    await store.put("a", b"", lease=NO_LEASE)
    await store.put("ab", b"", lease=NO_LEASE)
    assert await store.delete("a") is True
    assert await store.delete("a") is False
    assert await store.get("a") is None
    assert await store.get("ab") is not None


async def test_delete_checks_the_creation_revision(store: CoordinationStore) -> None:
    first = await store.put("a", b"", lease=NO_LEASE)
    changed = await store.put("a", b"", lease=NO_LEASE)
    assert await store.delete("a", created_at=changed) is False
    assert await store.delete("a", created_at=first) is True
    again = await store.put("a", b"", lease=NO_LEASE)
    assert await store.delete("a", created_at=first) is False
    assert (await held(store, "a")).create_revision == again
    assert await store.delete("missing", created_at=first) is False


async def test_a_put_under_an_unknown_lease_writes_nothing(store: CoordinationStore) -> None:
    for write in (store.put, store.create):
        with pytest.raises(LeaseNotFound) as caught:
            await write("a", b"", lease=4711)
        assert caught.value.lease_id == 4711
    assert await store.get("a") is None


@pytest.mark.parametrize("number", [True, -1, 2**63, "1", 1.0, None])
async def test_invalid_lease_id_or_revision_is_rejected(store: CoordinationStore, number: Any) -> None:
    calls: list[Callable[[], Awaitable[object]]] = [
        lambda: store.put("a", b"", lease=number),
        lambda: store.create("a", b"", lease=number),
        lambda: store.get("a", revision=number),
        lambda: store.range("a", revision=number),
        lambda: store.range("a", limit=number),
        lambda: store.delete("a", created_at=number),
        lambda: store.compact(number),
        lambda: store.revoke(number),
        lambda: store.time_to_live(number),
        lambda: store.keep_alive([number]),
        lambda: store.grant(5, lease_id=number),
    ]
    for call in calls:
        with pytest.raises(ArgumentRefused):
            await call()
    with pytest.raises(ArgumentRefused):
        async with store.watch("a", after=number):
            pass
    assert await store.get("a") is None


async def test_write_requires_an_explicit_lease_argument(store: CoordinationStore) -> None:
    with pytest.raises(TypeError):
        await cast("Any", store).put("a", b"")
    assert not issubclass(KeyExists, LeaseContractViolation)  # an operational error, not misuse
    assert await store.get("a") is None
