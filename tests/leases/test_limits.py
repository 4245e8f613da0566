"""Leases, claims, membership and payloads at a store's limits."""

import pytest
import trio

from leases import MemberInfo, MemoryStore, StoreLimits, open_leases
from leases.payload._coordinated import CoordinatedPayloads


@pytest.mark.parametrize("limits", [StoreLimits(min_ttl=60), StoreLimits(max_ttl=10)])
async def test_default_ttls_fit_the_limits(limits, autojump_clock):
    async with (
        open_leases("embedded:", limits=limits) as leases,
        leases.claim("a"),
        leases.join(MemberInfo("a", "tcp://127.0.0.1:1")),
    ):
        assert [lease.ttl for lease in leases.manager.snapshot().leases] == [min(60, limits.max_ttl)] * 2


@pytest.mark.parametrize("limits", [StoreLimits(max_operations=4), StoreLimits(max_transaction=200)])
async def test_payload_transactions_fit_the_limits(limits):
    payloads = CoordinatedPayloads(MemoryStore(limits=limits))
    lease_id, values = (await payloads.grant(60)).id, {f"é{number}": (b"1",) for number in range(50)}
    await payloads.put(lease_id, values)
    assert await payloads.get(lease_id, values) == values
    assert await payloads.delete(lease_id, values) == 50


async def test_a_long_lease_is_renewed_at_the_pace_of_its_registered_ttl(autojump_clock):
    async with open_leases("embedded:") as leases:
        lease_id = (await leases.store.grant(leases.store.limits.max_ttl)).id
        handle = await leases.register(lease_id, 30)
        await leases.store.revoke(lease_id)
        await trio.sleep(12)
        assert handle.reason == "gone"
        await leases.store.grant(leases.store.limits.max_ttl, lease_id=lease_id)
        handle = await leases.register(lease_id, 30)
        await trio.sleep(60)
        handle.check()


async def test_concurrent_registrations_of_one_lease_do_not_time_out_in_a_busy_loop(mock_clock):
    handles = []

    async def register():
        handles.append(await leases.register(lease_id, 5))

    async with open_leases("embedded:") as leases, trio.open_nursery() as nursery:
        lease_id = (await leases.store.grant(5)).id
        for _ in range(256):
            nursery.start_soon(register)
        while nursery.child_tasks:
            mock_clock.jump(0.02)
            await trio.lowlevel.checkpoint()
    assert len(handles) == 256
