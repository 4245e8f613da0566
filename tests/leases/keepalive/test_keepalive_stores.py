"""Leases kept alive on every store: embedded, and etcd over each transport."""

from collections.abc import AsyncIterator

import pytest
import trio

from actors.testing import eventually
from leases import CoordinationStore, KeepaliveSettings, LeaseLost, LeaseManager, LeaseNotFound
from leases.memory import MemoryStore

from ._fake_backends import Recorder, running

TTL = 3  # seconds, in real time on etcd
MARGIN = 0.3


@pytest.fixture
async def manager() -> AsyncIterator[LeaseManager]:
    async with running(seed=None) as manager:
        yield manager


@pytest.fixture
async def recorder(store: CoordinationStore) -> Recorder:
    return Recorder(store)


@pytest.mark.row("channels:A71")
@pytest.mark.row("channels:A72")
async def test_lease_is_renewed_while_any_handle_exists(
    store: CoordinationStore, recorder: Recorder, manager: LeaseManager
) -> None:
    grant = await store.grant(TTL)
    await store.put("k", b"value", lease=grant.id)
    handles = [await manager.register(grant.id, TTL, recorder) for _ in range(20)]  # type: ignore[arg-type]
    assert recorder.count("keep_alive") == 1
    start = trio.current_time()
    await trio.sleep(2 * TTL)
    assert await store.get("k") is not None
    assert 4 <= recorder.count("keep_alive") - 1 <= (trio.current_time() - start) / (TTL / 3 * 0.9) + 1
    for handle in handles[:-1]:
        handle.release()
    await trio.sleep(1.5 * TTL)
    assert await store.get("k") is not None
    handles[-1].release()
    calls = recorder.count("keep_alive")
    released = trio.current_time()
    await eventually(lambda: _is_gone(store, "k"), within=3 * TTL, poll=0.1)
    assert trio.current_time() - released > TTL / 2  # it expired by TTL
    assert recorder.count("keep_alive") == calls
    assert {name for name, _ in recorder.log} == {"keep_alive"}


async def _is_gone(store: CoordinationStore, key: str) -> bool:
    return await store.get(key) is None


@pytest.mark.row("channels:A74")
async def test_nonexistent_lease_cannot_be_registered(store: CoordinationStore, manager: LeaseManager) -> None:
    with pytest.raises(LeaseNotFound):
        await manager.register(999, TTL, store)
    grant = await store.grant(TTL)
    await store.revoke(grant.id)
    with pytest.raises(LeaseNotFound):
        await manager.register(grant.id, TTL, store)
    assert manager.snapshot().leases == ()


@pytest.mark.row("channels:A75")
@pytest.mark.row("channels:A76")
async def test_without_a_probe_the_first_call_is_the_first_renewal(
    store: CoordinationStore, recorder: Recorder, manager: LeaseManager
) -> None:
    grant = await store.grant(TTL)
    start = trio.current_time()
    handle = await manager.register(grant.id, TTL, recorder, probe=False)  # type: ignore[arg-type]
    assert recorder.log == []
    await eventually(lambda: recorder.count("keep_alive") == 1)
    assert trio.current_time() - start >= 0.9 * TTL / 3
    await trio.sleep(TTL)
    handle.check()
    assert (await store.time_to_live(grant.id)).remaining > 0


@pytest.mark.row("channels:A77")
@pytest.mark.parametrize("state", ["down", "hung"])
async def test_lease_survives_an_outage_of_half_its_ttl(
    store: CoordinationStore, recorder: Recorder, manager: LeaseManager, state: str
) -> None:
    async with await manager.grant(recorder, TTL) as handle:  # type: ignore[arg-type]
        await store.put("k", b"", lease=handle.lease_id)
        recorder.state = state  # type: ignore[assignment]
        await trio.sleep(TTL / 2)
        recorder.state = "up"
        await trio.sleep(TTL)
        handle.check()
        assert await store.get("k") is not None


@pytest.mark.row("channels:A78")
@pytest.mark.parametrize("state", ["down", "hung"])
async def test_a_loss_is_announced_while_the_store_still_has_the_lease(
    store: CoordinationStore, recorder: Recorder, manager: LeaseManager, state: str
) -> None:
    handle = await manager.grant(recorder, TTL)  # type: ignore[arg-type]
    recorder.state = state  # type: ignore[assignment]
    with pytest.raises(LeaseLost) as caught:
        async with handle:
            await trio.sleep_forever()
    late = trio.current_time() - handle.deadline
    assert caught.value.reason == "expired"
    assert -0.001 < late < MARGIN
    await store.time_to_live(handle.lease_id)  # raises if the lease has expired
    calls = recorder.count("keep_alive")
    recorder.state = "up"
    await trio.sleep(TTL)
    assert recorder.count("keep_alive") == calls


@pytest.mark.row("channels:A78")
async def test_a_lease_that_is_revoked_is_lost_at_the_next_renewal(
    store: CoordinationStore, manager: LeaseManager
) -> None:
    with pytest.raises(LeaseLost) as caught:
        async with await manager.grant(store, TTL) as handle:
            await store.revoke(handle.lease_id)
            revoked = trio.current_time()
            await trio.sleep_forever()
    assert caught.value.reason == "gone"
    assert trio.current_time() - revoked < TTL / 2


@pytest.mark.row("channels:A80")
async def test_many_leases_are_renewed_in_bounded_batches(store: CoordinationStore, recorder: Recorder) -> None:
    settings = KeepaliveSettings(batch=20)
    async with running(settings, seed=None) as manager:
        handles = [await manager.grant(recorder, TTL + 3) for _ in range(100)]  # type: ignore[arg-type]
        start = trio.current_time()
        while trio.current_time() - start < TTL + 3:
            assert manager.snapshot().calls_in_flight <= settings.per_backend
            await trio.sleep(0.01)
        for handle in handles:
            handle.check()
        snapshot = manager.snapshot()
        assert snapshot.renewals >= 200
        assert snapshot.calls <= snapshot.renewals / 3


@pytest.mark.row("channels:A82")
async def test_stopping_cancels_a_hung_renewal(store: CoordinationStore, recorder: Recorder) -> None:
    async with running(seed=None) as manager:
        handle = await manager.grant(recorder, TTL)  # type: ignore[arg-type]
        recorder.state = "hung"
        await eventually(lambda: manager.snapshot().calls_in_flight)
        failures = manager.snapshot().failures
    assert manager.snapshot().failures == failures, "the call was cancelled; it did not time out"
    assert handle.reason is None


async def test_partition_only_affects_the_isolated_process(
    autojump_clock: trio.testing.MockClock,
) -> None:
    from leases.memory import MemoryStore

    store: MemoryStore = MemoryStore()
    here, there = store.client("here"), store.client("there")
    async with running(seed=None) as one, running(seed=None) as other:
        shared = await store.grant(30)
        mine = await one.grant(here, 30)
        first = await one.register(shared.id, 30, here)
        second = await other.register(shared.id, 30, there)
        here.partition()
        await trio.sleep(20)
        here.heal()
        await trio.sleep(30)
        assert (mine.reason, first.reason, second.reason) == (None, None, None)
        here.partition()
        await trio.sleep(40)
        assert (mine.reason, first.reason, second.reason) == ("expired", "expired", None)
        here.heal()
        assert store.state().leases == (shared.id,)
        again = await one.register(shared.id, 30, here)  # the other manager kept it alive
        assert again.reason is None
        store.restart(empty=True)
        await second.lost.wait()
        await again.lost.wait()
        assert (again.reason, second.reason) == ("gone", "gone")
