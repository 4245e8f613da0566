"""Behavior specific to the embedded payload store."""

import pytest
import trio

from leases import LeaseNotFound, MemoryPayloads, StoreClosed, StoreFull
from leases.payload._store import InstantPayloads

pytestmark = pytest.mark.usefixtures("virtual_time")


async def test_bytes_are_not_copied() -> None:
    payloads = MemoryPayloads()
    lease_id, content = (await payloads.grant(5)).id, bytes(1000)
    await payloads.put(lease_id, {"a": (content,)})
    assert (await payloads.get(lease_id, ["a"]))["a"][0] is content


async def test_a_lease_ends_exactly_when_its_time_is_over() -> None:
    payloads = MemoryPayloads()
    lease_id = (await payloads.grant(5)).id
    await payloads.put(lease_id, {"a": (b"1",)})
    await trio.sleep(4)
    await payloads.keep_alive([lease_id])
    await trio.sleep(4.5)
    assert payloads.get_now(lease_id, ["a"]) == {"a": (b"1",)}
    await trio.sleep(0.5)
    assert payloads.get_now(lease_id, ["a"]) == {}
    with pytest.raises(LeaseNotFound):
        await payloads.put(lease_id, {"a": (b"1",)})


async def test_sync_read_matches_async_read() -> None:
    payloads = MemoryPayloads()
    assert isinstance(payloads, InstantPayloads)
    lease_id = (await payloads.grant(5)).id
    await payloads.put(lease_id, {"a": (b"1",), "b": (b"2",)})
    assert await payloads.get(lease_id, ["a", "b"]) == payloads.get_now(lease_id, ["a", "b"])
    assert await payloads.delete(lease_id, ["a", "x"]) == 1
    assert list(await payloads.names(lease_id)) == ["b"]


async def test_full_store_rejects_writes_without_eviction() -> None:
    payloads = MemoryPayloads(max_bytes=10_000)
    lease_id = (await payloads.grant(5)).id
    await payloads.put(lease_id, {"a": (bytes(5000),)})
    with pytest.raises(StoreFull):
        await payloads.put(lease_id, {"b": (b"",), "c": (bytes(5000),)})
    assert list(await payloads.names(lease_id)) == ["a"]
    await payloads.put(lease_id, {"a": (bytes(9000),)})  # replaces the first value
    with pytest.raises(StoreFull):
        for number in range(100):  # empty values count against the quota
            await payloads.put(lease_id, {f"{number}": (b"",)})
    with pytest.raises(StoreFull):
        for _ in range(100):  # so do leases
            await payloads.grant(5)
    await payloads.put(lease_id, {"a": (bytes(8000),)})  # makes room


async def test_all_space_is_reclaimed() -> None:
    payloads = MemoryPayloads(max_bytes=10_000)
    for how in ("delete", "revoke", "expire", "replace") * 5:
        lease_id = (await payloads.grant(5)).id
        await payloads.put(lease_id, {"ü" * 50: (bytes(4000), bytes(4000)), "b": (b"1",)})
        if how == "replace":
            await payloads.put(lease_id, {"ü" * 50: (b"",)})
        if how == "delete":
            assert await payloads.delete(lease_id, ["ü" * 50, "b"]) == 2
        if how == "expire":
            await trio.sleep(5)
        else:
            await payloads.revoke(lease_id)
    assert "0 leases, 0 of 10000 bytes" in repr(payloads)


async def test_context_exit_closes_the_store_and_keeps_its_data() -> None:
    payloads = MemoryPayloads()
    async with payloads:
        lease_id = (await payloads.grant(5)).id
        await payloads.put(lease_id, {"a": (b"1",)})
    with pytest.raises(StoreClosed):
        payloads.get_now(lease_id, ["a"])
    async with payloads:
        assert payloads.get_now(lease_id, ["a"]) == {"a": (b"1",)}


async def test_lease_ids_are_deterministic_for_a_seed() -> None:
    one, other = MemoryPayloads(seed=7), MemoryPayloads(seed=7)
    assert [(await one.grant(5)).id for _ in range(3)] == [(await other.grant(5)).id for _ in range(3)]
    assert one.uid != other.uid
