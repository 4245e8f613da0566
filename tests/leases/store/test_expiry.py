"""Store conformance: lease expiry. The cases run concurrently to share the wait."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from actors.testing import eventually
from leases import NO_LEASE, CoordinationStore, LeaseNotFound, Put, Removed

TTL = 2
LATE = 20.0  # allowed expiry delay of a loaded server, in seconds


async def gone(store: CoordinationStore, lease: int) -> bool:
    try:
        await store.time_to_live(lease)
    except LeaseNotFound:
        return True
    return False


async def granted(store: CoordinationStore, *keys: str) -> int:
    """Grant a lease with the minimum TTL and attach these keys. None may expire early."""
    lease = (await store.grant(TTL)).id
    await store.transact([], [Put(key, b"", lease=lease) for key in keys])
    return lease


async def all_keys_go_together(store: CoordinationStore) -> None:
    """Check that keys expire in one revision and batch, after the TTL. Keepalive then returns 0, and puts fail."""
    revision = await store.put("together/unbound", b"", lease=NO_LEASE)
    begun = trio.current_time()
    lease = await granted(store, *(f"together/{number}" for number in range(5)))
    async with store.watch("together/", after=revision) as stream:
        written = await stream.receive()
        assert len(written.changes) == 5
        batch = await stream.receive()
    assert trio.current_time() - begun >= TTL
    assert batch.changes == tuple(Removed(f"together/{number}", batch.revision) for number in range(5))
    assert [item.key for item in (await store.range("together/")).items] == ["together/unbound"]
    assert await store.keep_alive([lease]) == {lease: 0}
    with pytest.raises(LeaseNotFound):
        await store.put("together/late", b"", lease=lease)
    with pytest.raises(LeaseNotFound):
        await store.revoke(lease)


async def an_expired_key_is_gone_for_every_way_of_reading(store: CoordinationStore) -> None:
    await granted(store, "read/a", "read/b")

    async def empty() -> bool:
        return await store.count("read/") == 0

    await eventually(empty, within=LATE)
    assert (await store.range("read/")).items == ()
    assert await store.get("read/a") is None
    assert await store.delete("read/a") is False
    revision = await store.create("read/b", b"", lease=NO_LEASE)
    assert (await store.range("read/", revision=revision)).count == 1


async def a_lease_without_keys_goes_too(store: CoordinationStore) -> None:
    lease = await granted(store)
    await eventually(lambda: gone(store, lease), within=LATE)


async def a_rebound_key_stays(store: CoordinationStore) -> None:
    """Row A84: a key rebound to lease B survives the expiry of lease A."""
    first = await granted(store, "rebound/a", "rebound/only-a")
    second = (await store.grant(1000)).id
    revision = await store.put("rebound/a", b"B", lease=second)
    await eventually(lambda: gone(store, first), within=LATE)
    assert await store.get("rebound/only-a") is None
    item = await store.get("rebound/a")
    assert item is not None
    assert (item.value, item.lease, item.mod_revision) == (b"B", second, revision)
    assert (await store.time_to_live(second, keys=True)).keys == ("rebound/a",)
    await store.revoke(second)
    assert await store.get("rebound/a") is None


async def an_unbound_key_stays(store: CoordinationStore) -> None:
    lease = await granted(store, "unbound/a", "unbound/b")
    revision = await store.put("unbound/a", b"free", lease=NO_LEASE)
    await eventually(lambda: gone(store, lease), within=LATE)
    assert await store.get("unbound/b") is None
    item = await store.get("unbound/a")
    assert item is not None
    assert (item.lease, item.mod_revision) == (NO_LEASE, revision)


async def a_lease_that_is_kept_alive_stays(store: CoordinationStore) -> None:
    ttl = TTL + 1  # margin for a stalled machine
    lease = (await store.grant(ttl)).id
    await store.put("kept/a", b"", lease=lease)
    begun = trio.current_time()
    while trio.current_time() - begun < 1.5 * ttl:
        await trio.sleep(ttl / 6)
        assert await store.keep_alive([lease]) == {lease: ttl}
    assert await store.get("kept/a") is not None
    assert (await store.time_to_live(lease)).remaining > ttl / 2
    await store.revoke(lease)


async def the_rest_of_a_lease_shrinks_and_is_given_back(store: CoordinationStore) -> None:
    lease = (await store.grant(1000)).id
    await trio.sleep(1.2)
    remaining = (await store.time_to_live(lease)).remaining
    assert 1000 - 1.2 - LATE < remaining < 1000
    await store.keep_alive([lease])
    assert (await store.time_to_live(lease)).remaining > remaining
    await store.revoke(lease)


@pytest.mark.row("channels:A84")
async def test_expiry_deletes_attached_keys(store: CoordinationStore) -> None:
    cases: list[Callable[[CoordinationStore], Awaitable[None]]] = [
        all_keys_go_together,
        an_expired_key_is_gone_for_every_way_of_reading,
        a_lease_without_keys_goes_too,
        a_rebound_key_stays,
        an_unbound_key_stays,
        a_lease_that_is_kept_alive_stays,
        the_rest_of_a_lease_shrinks_and_is_given_back,
    ]
    async with trio.open_nursery() as nursery:
        for case in cases:
            nursery.start_soon(case, store)
