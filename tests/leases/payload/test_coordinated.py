"""Payloads as keys of a coordination store."""

import attrs
import pytest

from leases import MemoryStore, NewerFormat, RecordDamaged, StoreLimits, StoreUnavailable, ValueTooLarge
from leases.payload._coordinated import CoordinatedPayloads
from tests.leases._key_tables import LEASE_KEYS, PAYLOAD_KEYS

pytestmark = pytest.mark.usefixtures("virtual_time")


async def test_keys_are_in_the_table_and_bound_to_their_lease() -> None:
    store = MemoryStore()
    payloads = CoordinatedPayloads(store)
    lease_id = (await payloads.grant(5)).id
    await payloads.put(lease_id, {"a/b": (b"1",), "c": (b"2",)})
    table = LEASE_KEYS.merged(PAYLOAD_KEYS)
    items = (await store.range("")).items
    assert [item.key for item in items] == [f"payloads/{lease_id:016x}/{name}" for name in ("a/b", "c")]
    assert [(item.lease, table.find(item.key).lease_in(item.key)) for item in items] == [(lease_id, lease_id)] * 2


async def test_several_values_share_transactions_as_far_as_the_limits_allow() -> None:
    limits = StoreLimits(max_operations=10, max_value=1000, max_transaction=2000)
    store = MemoryStore(limits=limits)
    payloads = CoordinatedPayloads(store)
    lease_id = (await payloads.grant(5)).id
    before = store.state().revision
    await payloads.put(lease_id, {f"{number}": (b"1",) for number in range(25)})
    assert store.state().revision == before + 3
    await payloads.put(lease_id, {f"{number}": (bytes(900),) for number in range(6)})
    assert store.state().revision == before + 6
    await payloads.delete(lease_id, [f"{number}" for number in range(25)])
    assert store.state().revision == before + 9


async def test_size_limit_includes_framing() -> None:
    payloads = CoordinatedPayloads(MemoryStore(limits=StoreLimits(max_value=1000)))
    lease_id = (await payloads.grant(5)).id
    await payloads.put(lease_id, {"a": (bytes(994),)})
    with pytest.raises(ValueTooLarge) as caught:
        await payloads.put(lease_id, {"b": (b"1",), "a": (bytes(1000),)})
    assert (caught.value.key, caught.value.limit) == ("a", 1000)
    assert list(await payloads.names(lease_id)) == ["a"]


async def test_foreign_and_newer_payload_formats_are_reported() -> None:
    store = MemoryStore()
    payloads = CoordinatedPayloads(store)
    lease_id = (await payloads.grant(5)).id
    key = f"payloads/{lease_id:016x}/a"
    for content in (b"", b"\n", b"text", b"1 5\n123", b"1 x\n", b"1 1,\n1", b"1 " + b"9" * 5000 + b"\n"):
        await store.put(key, content, lease=lease_id)
        with pytest.raises(RecordDamaged) as caught:
            await payloads.get(lease_id, ["a"])
        assert caught.value.key == key
    await store.put(key, b"2 anything", lease=lease_id)
    await store.put(key, b"2 anything\n", lease=lease_id)
    with pytest.raises(NewerFormat):
        await payloads.get(lease_id, ["a"])


async def test_a_put_whose_answer_is_lost_may_be_repeated() -> None:
    store = MemoryStore()
    payloads = CoordinatedPayloads(client := store.client("payloads"))
    lease_id = (await payloads.grant(5)).id
    client.faults.next("commit", "lost_reply")
    with pytest.raises(StoreUnavailable, match="safe to retry"):
        await payloads.put(lease_id, {"a": (b"1",)})
    assert await payloads.get(lease_id, ["a"]) == {"a": (b"1",)}
    await payloads.put(lease_id, {"a": (b"1",)})


async def test_limits_exclude_the_key_prefix() -> None:
    store = MemoryStore()
    limits = CoordinatedPayloads(store).limits
    assert attrs.evolve(limits, max_key=store.limits.max_key) == store.limits
    assert limits.max_key < store.limits.max_key
