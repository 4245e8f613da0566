"""Store conformance: granting, renewing and revoking leases."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from typing import Any

import pytest

from leases import (
    NO_LEASE,
    ArgumentRefused,
    CoordinationStore,
    LeaseContractViolation,
    LeaseExists,
    LeaseNotFound,
    Put,
    Removed,
)

TTL = 1000


async def lease_of(store: CoordinationStore, key: str) -> int:
    item = await store.get(key)
    assert item is not None
    return item.lease


async def keys_of(store: CoordinationStore, lease: int) -> tuple[str, ...]:
    return (await store.time_to_live(lease, keys=True)).keys


# -- grant


async def test_the_store_chooses_an_id(store: CoordinationStore) -> None:
    first, second = await store.grant(TTL), await store.grant(TTL)
    assert first.id != second.id
    for granted in (first, second):
        assert 0 < granted.id < 2**63
        assert granted.ttl >= TTL
        assert (await store.time_to_live(granted.id)).ttl == granted.ttl
        await store.revoke(granted.id)


@pytest.mark.parametrize("lease_id", [1, 4711, 2**31, 2**53 + 1, 2**63 - 1])
async def test_the_caller_chooses_an_id(store: CoordinationStore, lease_id: int) -> None:
    granted = await store.grant(TTL, lease_id=lease_id)
    assert granted.id == lease_id
    await store.put("a", b"", lease=lease_id)
    assert await lease_of(store, "a") == lease_id
    assert (await store.time_to_live(lease_id)).id == lease_id
    assert await store.keep_alive([lease_id]) == {lease_id: granted.ttl}
    with pytest.raises(LeaseExists) as caught:
        await store.grant(TTL, lease_id=lease_id)
    assert caught.value.lease_id == lease_id
    assert await lease_of(store, "a") == lease_id
    await store.revoke(lease_id)
    # The ID can be granted again, without its former keys.
    assert (await store.grant(TTL, lease_id=lease_id)).id == lease_id
    assert await keys_of(store, lease_id) == ()
    assert await store.get("a") is None
    await store.revoke(lease_id)


@pytest.mark.parametrize("ttl", [0, -1, 1, 9_000_000_001, True, False, 2.0, 2.5, "5", None, float("inf"), float("nan")])
async def test_a_ttl_outside_the_limits_is_refused(store: CoordinationStore, ttl: Any) -> None:
    with pytest.raises(LeaseContractViolation, match="Invalid TTL") as caught:
        await store.grant(ttl, lease_id=77)
    assert f"TTL {ttl!r}: must be an integer from 2 to 9000000000 " in str(caught.value)
    with pytest.raises(LeaseNotFound):
        await store.time_to_live(77)


async def test_a_ttl_at_the_limits_is_granted(store: CoordinationStore) -> None:
    for ttl in (store.limits.min_ttl, store.limits.max_ttl):
        granted = await store.grant(ttl)
        info = await store.time_to_live(granted.id)
        assert info.ttl == granted.ttl >= ttl
        assert 0 < info.remaining <= granted.ttl
        await store.revoke(granted.id)


# -- key attachment


async def test_lease_keys_are_returned_sorted(store: CoordinationStore) -> None:
    lease, other = (await store.grant(TTL)).id, (await store.grant(TTL)).id
    assert await keys_of(store, lease) == ()
    for key in ("b", "\U00010000", "\uffff", "a/é"):
        await store.put(key, b"", lease=lease)
    await store.put("other", b"", lease=other)
    await store.put("unbound", b"", lease=NO_LEASE)
    info = await store.time_to_live(lease, keys=True)
    assert info.keys == ("a/é", "b", "\uffff", "\U00010000")
    assert 0 < info.remaining <= info.ttl
    assert (await store.time_to_live(lease)).keys == ()
    await store.delete("b")
    assert await keys_of(store, lease) == ("a/é", "\uffff", "\U00010000")
    await store.revoke(lease)
    await store.revoke(other)


async def test_a_put_without_a_lease_unbinds(store: CoordinationStore) -> None:
    lease = (await store.grant(TTL)).id
    await store.put("a", b"bound", lease=lease)
    await store.put("b", b"bound", lease=lease)
    await store.put("a", b"free", lease=NO_LEASE)
    assert await lease_of(store, "a") == NO_LEASE
    assert await keys_of(store, lease) == ("b",)
    await store.revoke(lease)
    assert await store.get("b") is None
    item = await store.get("a")
    assert item is not None
    assert (item.value, item.version) == (b"free", 2)


async def test_a_key_follows_its_latest_lease(store: CoordinationStore) -> None:
    first, second = (await store.grant(TTL)).id, (await store.grant(TTL)).id
    for key in ("a", "b"):
        await store.put(key, b"", lease=first)
    await store.put("a", b"", lease=second)
    assert (await keys_of(store, first), await keys_of(store, second)) == (("b",), ("a",))
    await store.revoke(first)
    assert await store.get("b") is None
    assert await lease_of(store, "a") == second
    # Rebind the key to its original lease.
    third = (await store.grant(TTL)).id
    await store.put("a", b"", lease=third)
    await store.put("a", b"", lease=second)
    await store.revoke(third)
    assert await lease_of(store, "a") == second
    await store.revoke(second)
    assert await store.get("a") is None


async def test_a_deleted_key_that_is_made_again_is_not_bound(store: CoordinationStore) -> None:
    lease = (await store.grant(TTL)).id
    await store.put("a", b"", lease=lease)
    await store.delete("a")
    await store.put("a", b"", lease=NO_LEASE)
    assert await keys_of(store, lease) == ()
    await store.revoke(lease)
    assert await store.get("a") is not None


async def test_leases_are_shared_between_clients(
    store: CoordinationStore, store_factory: Callable[[str], AbstractAsyncContextManager[CoordinationStore]]
) -> None:
    async with store_factory("other") as other:
        lease = (await other.grant(TTL)).id
        await other.put("a", b"", lease=lease)
        assert await keys_of(store, lease) == ("a",)
        assert (await store.keep_alive([lease]))[lease] > 0
        with pytest.raises(LeaseExists):
            await store.grant(TTL, lease_id=lease)
    # Closing a client does not affect stored data.
    await store.put("b", b"", lease=lease)
    assert await keys_of(store, lease) == ("a", "b")
    await store.revoke(lease)
    assert await store.count("") == 0


# -- keep alive


async def test_keep_alive_of_known_and_unknown_leases(store: CoordinationStore) -> None:
    granted = await store.grant(TTL)
    revoked = (await store.grant(TTL)).id
    await store.revoke(revoked)
    assert await store.keep_alive([]) == {}
    assert await store.keep_alive([granted.id]) == {granted.id: granted.ttl}
    assert await store.keep_alive([4711]) == {4711: 0}
    assert await store.keep_alive({granted.id, revoked, 4711}) == {granted.id: granted.ttl, revoked: 0, 4711: 0}
    await store.revoke(granted.id)
    assert await store.keep_alive([granted.id]) == {granted.id: 0}


async def test_a_hundred_leases_in_one_call_are_all_answered(store: CoordinationStore) -> None:
    leases = {2**62 + number: TTL + number for number in range(100)}  # 19 digits each: the longest bodies
    for lease_id, ttl in leases.items():
        assert (await store.grant(ttl, lease_id=lease_id)).ttl == ttl
    unknown = [2**61 + number for number in range(20)]
    mixed = [*list(leases)[:50], *unknown, *list(leases)[50:]]
    assert await store.keep_alive(mixed) == {**leases, **dict.fromkeys(unknown, 0)}
    for lease_id in leases:
        await store.revoke(lease_id)
    assert await store.keep_alive(tuple(leases)) == dict.fromkeys(leases, 0)


@pytest.mark.parametrize("lease_id", [0, -5, True, 2**63, "7", None, 1.0])
async def test_invalid_lease_id_rejects_the_whole_batch(store: CoordinationStore, lease_id: Any) -> None:
    good = (await store.grant(TTL)).id
    with pytest.raises(ArgumentRefused):
        await store.keep_alive([good, lease_id])
    with pytest.raises(ArgumentRefused):
        await store.time_to_live(lease_id)
    with pytest.raises(ArgumentRefused):
        await store.revoke(lease_id)
    await store.revoke(good)


# -- revoke


async def test_revoke_ends_a_lease_and_its_keys_at_one_revision(store: CoordinationStore) -> None:
    lease = (await store.grant(TTL)).id
    await store.transact([], [Put(key, b"", lease=lease) for key in "abc"])
    last = await store.put("unbound", b"", lease=NO_LEASE)
    async with store.watch("", after=last) as stream:
        await store.revoke(lease)
        batch = await stream.receive()
    assert batch.changes == tuple(Removed(key, batch.revision) for key in "abc")
    assert batch.revision > last
    assert [item.key for item in (await store.range("")).items] == ["unbound"]
    assert (await store.range("", revision=batch.revision - 1)).count == 4


async def test_missing_lease(store: CoordinationStore) -> None:
    lease = (await store.grant(TTL)).id
    await store.revoke(lease)
    for lease_id in (lease, 4711):
        for call in (
            lambda lease_id=lease_id: store.revoke(lease_id),
            lambda lease_id=lease_id: store.time_to_live(lease_id),
            lambda lease_id=lease_id: store.time_to_live(lease_id, keys=True),
            lambda lease_id=lease_id: store.put("a", b"", lease=lease_id),
        ):
            with pytest.raises(LeaseNotFound) as caught:
                await call()
            assert caught.value.lease_id == lease_id
    assert await store.get("a") is None
