"""Lease manager registration, grants, restart and shutdown, in virtual time."""

import logging
from collections.abc import Collection
from types import SimpleNamespace

import pytest
import trio
import trio.testing
from trio.testing import MockClock

from leases import (
    ArgumentRefused,
    KeepaliveSettings,
    LeaseContractViolation,
    LeaseGrant,
    LeaseLost,
    LeaseManager,
    LeaseNotFound,
    LeasesError,
    LoginRefused,
    ManagerClosed,
    OutcomeUnknown,
    ServerError,
    StoreClosed,
    StoreLimits,
    StoreUnavailable,
    TtlMismatch,
)
from leases._keepalive._suspend_clock import SuspendMeter
from leases.memory import MemoryStore

from ._fake_backends import Answers, FakeBackend, Recorder, after, answer, fail, hang, running

TTL = 90


# -- one entry per lease


@pytest.mark.row("channels:A72")
async def test_a_lease_that_is_registered_a_hundred_times_is_renewed_once_per_cadence(
    autojump_clock: MockClock,
) -> None:
    backend = FakeBackend()
    backend.make(1, TTL)
    async with running() as manager:
        handles = [await manager.register(1, TTL, backend, label=f"part {n}") for n in range(100)]
        assert len(backend.calls) == 1  # one probe
        await trio.sleep(10 * TTL)
        assert {handle.reason for handle in handles} == {None}
        (lease,) = manager.snapshot().leases
        assert (lease.contributions, lease.ttl, lease.generation) == (100, TTL, 1)
        assert lease.labels == tuple(f"part {n}" for n in range(8))
        assert manager.snapshot().handles == 100
    assert all(call.ids == (1,) for call in backend.calls)
    assert all(27 <= gap <= 33 for gap in backend.gaps(1)[1:])
    assert 28 <= len(backend.calls) <= 34


@pytest.mark.row("channels:A72")
async def test_concurrent_registrations_share_a_lease(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=after(1.0))
    backend.make(1, TTL)
    handles: list[object] = []
    async with running() as manager:

        async def register() -> None:
            handles.append(await manager.register(1, TTL, backend))

        async with trio.open_nursery() as nursery:
            for _ in range(20):
                nursery.start_soon(register)
        (lease,) = manager.snapshot().leases
        assert lease.contributions == len(handles) == 20
        assert len(backend.calls) == 1


async def test_registration_continues_if_the_first_prober_is_canceled(
    autojump_clock: MockClock,
) -> None:
    backend = FakeBackend(script=[hang])
    backend.make(1, TTL)
    async with running() as manager, trio.open_nursery() as nursery:
        first = trio.CancelScope()

        async def cancelled() -> None:
            with first:
                await manager.register(1, TTL, backend)

        nursery.start_soon(cancelled)
        await trio.testing.wait_all_tasks_blocked()
        with trio.move_on_after(1):
            nursery.start_soon(_cancel_in, first, 0.5)
            handle = await manager.register(1, TTL, backend)
            assert handle.remaining() > 80
        assert [lease.contributions for lease in manager.snapshot().leases] == [1]


async def _cancel_in(scope: trio.CancelScope, seconds: float) -> None:
    await trio.sleep(seconds)
    scope.cancel()


@pytest.mark.row("channels:A71")
async def test_releasing_one_of_two_handles_changes_nothing_and_the_last_ends_the_renewals(
    autojump_clock: MockClock,
) -> None:
    store = MemoryStore()
    recorder = Recorder(store)
    async with running() as manager:
        grant = await store.grant(TTL)
        await store.put("k", b"v", lease=grant.id)
        first = await manager.register(grant.id, TTL, recorder)  # type: ignore[arg-type]
        second = await manager.register(grant.id, TTL, recorder)  # type: ignore[arg-type]
        await trio.sleep(TTL)
        first.release()
        first.release()
        assert manager.snapshot().leases[0].contributions == 1
        renewals = recorder.count("keep_alive")
        await trio.sleep(TTL)
        assert recorder.count("keep_alive") - renewals >= 2
        await trio.sleep(3)
        second.release()
        assert manager.snapshot().leases == ()
        renewals = recorder.count("keep_alive")
        left = (await store.time_to_live(grant.id)).remaining
        await trio.sleep(left - 0.1)
        assert await store.get("k") is not None
        await trio.sleep(0.2)
        assert await store.get("k") is None
        assert recorder.count("keep_alive") == renewals
        assert {name for name, _ in recorder.log} == {"keep_alive"}  # no revoke, no delete
        with pytest.raises(LeaseNotFound):
            await store.time_to_live(grant.id)


@pytest.mark.row("channels:A73")
async def test_two_clients_of_one_name_are_two_backends(autojump_clock: MockClock) -> None:
    one, two = FakeBackend("kv:shop/instance-1"), FakeBackend("kv:shop/instance-2")
    async with running() as manager:
        first = await manager.register(one.make(7, TTL), TTL, one)
        second = await manager.register(two.make(7, TTL), TTL, two)
        snapshot = manager.snapshot()
        assert {(lease.backend, lease.lease_id) for lease in snapshot.leases} == {(one.uid, 7), (two.uid, 7)}
        assert {(kept.uid, kept.leases) for kept in snapshot.backends} == {(one.uid, 1), (two.uid, 1)}
        await trio.sleep(2 * TTL)
        assert len(one.calls) > 5
        assert len(two.calls) > 5
        one.closed = True
        await trio.sleep(4 * TTL)
        assert first.reason == "expired"
        assert second.reason is None
        assert all(27 <= gap <= 33 for gap in two.gaps(7)[1:])
        calls = len(one.calls)
        # A new client is a separate backend even with the same instance name.
        three = FakeBackend("kv:shop/instance-3")
        third = await manager.register(three.make(7, TTL), TTL, three)
        await trio.sleep(TTL)
        assert third.reason is None
        assert len(one.calls) == calls


async def test_ttl_mismatch_is_rejected(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        for probe in (True, False):
            with pytest.raises(TtlMismatch) as caught:
                await manager.register(1, 60, backend, probe=probe)
            assert (caught.value.registered, caught.value.given) == (TTL, 60)
        assert len(backend.calls) == 1
        handle.release()
        backend.make(1, 60)
        again = await manager.register(1, 60, backend)
        assert (again.ttl, manager.snapshot().leases[0].generation) == (60, 2)


@pytest.mark.parametrize(
    ("lease_id", "ttl", "what"),
    [(0, 90, "lease"), (-1, 90, "lease"), (True, 90, "lease"), (2**63, 90, "lease"),
     (1, 4, "TTL"), (1, True, "TTL"), (1, 90.0, "TTL"), (1, 0, "TTL")],
)  # fmt: skip
async def test_invalid_registration_makes_no_call(
    autojump_clock: MockClock, lease_id: int, ttl: int, what: str
) -> None:
    backend = FakeBackend(limits=StoreLimits(min_ttl=5))
    async with running() as manager:
        with pytest.raises(LeaseContractViolation, match=f"^Invalid {what}"):
            await manager.register(lease_id, ttl, backend)
        assert manager.snapshot().leases == ()
    assert backend.calls == []


async def test_handles_are_bounded(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running(KeepaliveSettings(max_handles=3)) as manager:
        handles = [await manager.register(backend.make(n, TTL), TTL, backend) for n in (1, 2, 3)]
        for n in (1, 4):
            with pytest.raises(LeasesError, match="increase max_handles") as caught:
                await manager.register(n, TTL, backend)
            assert "its limit of 3 handles" in str(caught.value)
        assert len(backend.calls) == 3
        handles.pop().release()
        await manager.register(backend.make(4, TTL), TTL, backend)


# -- the probe


@pytest.mark.row("channels:A74")
async def test_a_dead_lease_cannot_be_registered(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        with pytest.raises(LeaseNotFound) as caught:
            await manager.register(999, TTL, backend)
        assert caught.value.lease_id == 999
        assert len(backend.calls) == 1
        assert manager.snapshot().leases == ()
        assert manager.snapshot().backends == ()
        await trio.sleep(TTL)
    assert len(backend.calls) == 1


@pytest.mark.row("channels:A74")
@pytest.mark.parametrize(("ttl", "budget"), [(90, 10.0), (6, 3.0), (1, 0.5)])
@pytest.mark.parametrize("failure", [hang, fail])
async def test_probe_attempts_share_one_timeout(
    autojump_clock: MockClock, ttl: int, budget: float, failure: object
) -> None:
    backend = FakeBackend(behaves=failure)  # type: ignore[arg-type]
    async with running() as manager:
        start = trio.current_time()
        with pytest.raises(StoreUnavailable) as caught:
            await manager.register(backend.make(1, ttl), ttl, backend)
        assert trio.current_time() - start <= budget + 1e-6
        assert 2 <= len(backend.calls) <= 3
        assert caught.value.store == "fake:1"
        assert manager.snapshot().leases == ()
        calls = len(backend.calls)
        await trio.sleep(TTL)
    assert len(backend.calls) == calls
    assert backend.in_flight == 0


@pytest.mark.row("channels:A74")
async def test_a_probe_succeeds_at_the_last_try(autojump_clock: MockClock) -> None:
    async def nothing(backend: FakeBackend, ids: Collection[int]) -> Answers:
        return {}

    backend = FakeBackend(script=[hang, nothing])
    async with running() as manager:
        start = trio.current_time()
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        assert len(backend.calls) == 3
        assert start < backend.calls[-1].time
        assert handle.deadline == pytest.approx(backend.calls[-1].time + TTL - 9)


async def test_permanent_error_is_not_retried(autojump_clock: MockClock) -> None:
    async def refuse(backend: FakeBackend, ids: Collection[int]) -> Answers:
        raise LoginRefused(backend.uid, None, "planted")

    async with running() as manager:
        backend = FakeBackend(behaves=refuse)
        with pytest.raises(LoginRefused):
            await manager.register(1, TTL, backend)
        assert len(backend.calls) == 1
        backend.closed = True
        with pytest.raises(StoreClosed):
            await manager.register(1, TTL, backend)
        assert len(backend.calls) == 2
        assert manager.snapshot().leases == ()


async def test_a_registration_that_is_cancelled_registers_nothing(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=hang)
    async with running() as manager:
        with trio.move_on_after(1) as scope:
            await manager.register(backend.make(1, TTL), TTL, backend)
        assert scope.cancelled_caught
        assert trio.current_time() == 1
        assert manager.snapshot().leases == ()
        backend.behaves = answer
        await manager.register(1, TTL, backend)


async def test_probe_of_a_missing_lease_notifies_its_holders(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        held = await manager.register(backend.make(1, TTL), TTL, backend)
        backend.behaves = fail
        await trio.sleep(50)
        assert manager.snapshot().leases[0].state == "retrying"
        backend.ends[1] = 0.0
        backend.behaves = answer
        with pytest.raises(LeaseNotFound):
            await manager.register(1, TTL, backend)
        assert held.reason == "gone"


@pytest.mark.row("channels:A75")
async def test_a_registration_without_a_probe_makes_no_call(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False, label="validated")
        assert backend.calls == []
        await trio.sleep(26)
        assert backend.calls == []
        assert handle.remaining() == pytest.approx(TTL - 9 - 26)
        (lease,) = manager.snapshot().leases
        assert (lease.labels, lease.state, lease.calls, lease.renewals) == (("validated",), "kept", 0, 0)
        await trio.sleep(10)
        assert len(backend.calls) == 1
        other = await manager.register(1, TTL, backend, probe=False)
        assert len(backend.calls) == 1
        assert other.deadline == handle.deadline


@pytest.mark.row("channels:A75")
async def test_unprobed_registration_does_not_refresh_a_failing_lease(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=fail)
    async with running() as manager:
        first = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        await trio.sleep(60)
        second = await manager.register(1, TTL, backend, probe=False)
        assert second.deadline == first.deadline == TTL - 9
        await trio.sleep(22)
        assert (first.reason, second.reason) == ("expired", "expired")


async def test_since_sets_the_last_renewal_time(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        backend.make(1, TTL)
        await trio.sleep(20)
        handle = await manager.register(1, TTL, backend, probe=False, since=0.0)
        assert handle.deadline == TTL - 9
        await trio.sleep(14)
        assert len(backend.calls) == 1


# -- grants


async def test_grant_deadline_counts_from_the_send_time(autojump_clock: MockClock) -> None:
    class Slow(MemoryStore):
        async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
            await trio.sleep(5)
            return await super().grant(ttl, lease_id=lease_id)

    store = Slow()
    async with running() as manager:
        handle = await manager.grant(store, TTL, label="mine")
        assert (handle.ttl, handle.label, handle.backend, handle.deadline) == (TTL, "mine", store.uid, TTL - 9)
        assert store.state().leases == (handle.lease_id,)
        async with handle:
            await store.put("k", b"", lease=handle.lease_id)
            await trio.sleep(10 * TTL)
            assert await store.get("k") is not None
        await trio.sleep(TTL + 1)
        assert await store.get("k") is None


async def test_canceled_grant_is_revoked(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    client = store.client("one")
    async with running() as manager:
        client.faults.next("grant", "lost_reply")
        with pytest.raises(OutcomeUnknown):
            await manager.grant(client, TTL)
        await trio.sleep(1)
        assert store.state().leases == ()

        class Stuck(MemoryStore):
            async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
                await store.grant(ttl, lease_id=lease_id)
                await trio.sleep_forever()
                raise AssertionError

            async def revoke(self, lease_id: int) -> None:
                await store.revoke(lease_id)

        with trio.move_on_after(1):
            await manager.grant(Stuck(), TTL)
        assert len(store.state().leases) == 1
        await trio.sleep(0.1)
        assert store.state().leases == ()
        assert manager.snapshot().leases == ()


async def test_late_grant_is_revoked(autojump_clock: MockClock) -> None:
    class Late(MemoryStore):
        async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
            grant = await super().grant(ttl, lease_id=lease_id)
            await trio.sleep(82)
            return grant

    store = Late()
    async with running() as manager:
        with pytest.raises(StoreUnavailable):
            await manager.grant(store, TTL)
        await trio.sleep(1)
        assert store.state().leases == ()


async def test_a_ttl_below_the_minimum_is_not_granted(autojump_clock: MockClock) -> None:
    store = MemoryStore(limits=StoreLimits(min_ttl=5))
    async with running() as manager:
        with pytest.raises(LeaseContractViolation, match="Invalid TTL"):
            await manager.grant(store, 4)
        assert store.state().leases == ()


# -- running and shutdown


async def test_a_manager_that_does_not_run_registers_nothing(autojump_clock: MockClock) -> None:
    manager = LeaseManager()
    backend = FakeBackend()
    with pytest.raises(LeaseContractViolation, match=r"Lease manager .* is not running"):
        await manager.register(backend.make(1, TTL), TTL, backend)
    with pytest.raises(LeaseContractViolation, match=r"Lease manager .* is not running"):
        await manager.grant(MemoryStore(), TTL)
    assert backend.calls == []
    assert trio.current_time() == 2
    async with trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)  # not yet scheduled when registration starts
        await manager.register(1, TTL, backend)
        with pytest.raises(LeaseContractViolation, match=r"Lease manager .* is already running"):
            await manager.run()
        nursery.cancel_scope.cancel()


async def test_restart_resumes_renewals(autojump_clock: MockClock) -> None:
    class Crash(BaseException):
        pass

    async def crash(backend: FakeBackend, ids: Collection[int]) -> Answers:
        raise Crash

    backend, stuck = FakeBackend(), FakeBackend("stuck:1", behaves=hang)
    manager = LeaseManager(settings=KeepaliveSettings(jitter=0.0), seed=1, suspended=lambda: 0.0)
    told: list[float] = []
    with pytest.raises(BaseExceptionGroup):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(manager.run)
            handle = await manager.register(backend.make(1, TTL), TTL, backend)
            other = await manager.register(stuck.make(2, TTL), TTL, stuck, probe=False)
            short = await manager.register(backend.make(3, 10), 10, backend, probe=False)
            short.on_lost(lambda: told.append(trio.current_time()))
            await trio.sleep(29)
            backend.script = [crash] * 3
            await trio.sleep_forever()
    assert not manager.running
    now = trio.current_time()
    await trio.sleep(15)
    calls = len(backend.times(1))
    assert told == []
    assert not short.lost.is_set()
    with pytest.raises(LeaseLost):
        short.check()  # checks the clock even when the manager is not running
    assert told == [now + 15]
    backend.script = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        await trio.testing.wait_all_tasks_blocked()
        assert handle.reason is None
        assert {lease.generation for lease in manager.snapshot().leases} == {1, 2}
        await trio.sleep(2 * TTL)
        assert len(backend.times(1)) - calls >= 5
        assert (handle.reason, other.reason, short.reason) == (None, "expired", "expired")
        assert len(told) == 1
        nursery.cancel_scope.cancel()


async def test_restart_reports_overdue_leases(
    autojump_clock: MockClock,
) -> None:
    backend = FakeBackend()
    manager = LeaseManager(suspended=lambda: 0.0)
    told: list[float] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        handle.on_lost(lambda: told.append(trio.current_time()))
        nursery.cancel_scope.cancel()
    await trio.sleep(2 * TTL)
    assert told == []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        await trio.testing.wait_all_tasks_blocked()
        assert told == [2 * TTL]
        assert handle.reason == "expired"
        nursery.cancel_scope.cancel()
    assert len(backend.calls) == 1


async def test_close_loses_held_leases_and_rejects_calls(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    async with running() as manager:
        handle = await manager.grant(store, TTL)
        with pytest.raises(LeaseLost) as caught:
            async with handle:
                manager.close()
                manager.close()
                await trio.sleep_forever()
        assert caught.value.reason == handle.reason == "unkept"
        with pytest.raises(ManagerClosed):
            await manager.grant(store, TTL)
        with pytest.raises(ManagerClosed):
            await manager.register(1, TTL, store)
        assert store.state().leases == (handle.lease_id,)  # nothing is revoked
    with pytest.raises(ManagerClosed):
        await manager.run()


async def test_registration_racing_with_close_fails(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=after(1.0))
    async with running() as manager, trio.open_nursery() as nursery:
        nursery.start_soon(_close_in, manager, 0.5)
        with pytest.raises(ManagerClosed):
            await manager.register(backend.make(1, TTL), TTL, backend)
        assert manager.snapshot().leases == ()


async def _close_in(manager: LeaseManager, seconds: float) -> None:
    await trio.sleep(seconds)
    manager.close()


# -- suspended machines


async def test_time_in_which_the_machine_was_suspended_counts(autojump_clock: MockClock) -> None:
    suspended = 0.0
    backend = FakeBackend()
    async with running(suspended=lambda: suspended) as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        other = await manager.register(backend.make(2, TTL), TTL, backend)
        assert handle.deadline == TTL - 9
        await trio.sleep(10)
        suspended = 60.0  # the machine wakes: renewals are overdue, and a little time is left
        assert handle.deadline == TTL - 9 - 60
        assert handle.remaining() == pytest.approx(11)
        await trio.sleep(1.1)
        assert backend.times(1)[-1] == pytest.approx(10.5, abs=0.6)
        assert handle.remaining() > 79
        suspended += 81
        with pytest.raises(LeaseLost):
            handle.check()
        assert other.reason == "expired"  # one check expires all handles
    # Without a check by the holder, the loss is reported within a second.
    async with running(suspended=lambda: suspended) as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        suspended += 100
        with trio.move_on_after(1.01):
            await handle.lost.wait()
        assert handle.reason == "expired"


@pytest.mark.parametrize(("clocks", "expected"), [({"CLOCK_MONOTONIC_RAW": 0, "CLOCK_UPTIME_RAW": 1}, 7.0), ({}, 0.0)])
def test_the_meter_works_without_clock_boottime(monkeypatch, clocks, expected):
    readings = [0, 0]
    monkeypatch.setattr(
        "leases._keepalive._suspend_clock.time", SimpleNamespace(clock_gettime_ns=readings.__getitem__, **clocks)
    )
    meter = SuspendMeter()
    readings[:] = [9 * 10**9, 2 * 10**9]
    assert meter() == expected


def test_suspend_meter_counts_from_its_creation(monkeypatch: pytest.MonkeyPatch) -> None:
    import leases._keepalive._suspend_clock as module

    assert SuspendMeter()() == 0.0
    offset = 1000.0
    monkeypatch.setattr(module, "_offset", lambda: offset)
    meter = SuspendMeter()
    offset = 1000.009  # noise
    assert meter() == 0.0
    offset = 1005.5
    assert meter() == 5.5
    offset = 1005.495
    assert meter() == 5.5


# -- settings and reporting


@pytest.mark.parametrize(
    "wrong",
    [{"cadence": 0.0}, {"cadence": 0.6}, {"cadence": "a"}, {"jitter": -0.1}, {"jitter": 0.5}, {"margin": 0.5},
     {"batch": 0}, {"batch": 1.5}, {"batch": True}, {"call_timeout": 0.0}, {"call_timeout": float("inf")},
     {"concurrency": 2}, {"per_backend": 0}, {"max_handles": 0}, {"least_margin": -1.0},
     {"look_every": float("nan")}],
)  # fmt: skip
def test_invalid_setting_is_rejected(wrong: dict[str, float]) -> None:
    with pytest.raises(ArgumentRefused) as caught:
        KeepaliveSettings(**wrong)  # type: ignore[arg-type]
    assert next(iter(wrong)) in str(caught.value)


async def test_snapshot_lists_leases_up_to_the_limit(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handles = [
            await manager.register(backend.make(n, ttl), ttl, backend, label="shared")
            for n, ttl in ((1, 90), (2, 6), (3, 1800))
        ]
        await trio.sleep(1)
        snapshot = manager.snapshot(most=2)
        assert [(lease.lease_id, lease.ttl) for lease in snapshot.leases] == [(2, 6), (1, 90)]
        assert (snapshot.name, snapshot.running, snapshot.left_out, snapshot.handles) == ("leases", True, 1, 3)
        lease = snapshot.leases[1]
        assert (lease.last_success, lease.deadline_in) == (pytest.approx(1), pytest.approx(80))
        assert lease.due_in is not None
        assert 26 <= lease.due_in <= 32
        assert (snapshot.losses, snapshot.failures, snapshot.calls_in_flight) == (0, 0, 0)
        backend.behaves = hang
        await trio.sleep(2)
        assert manager.snapshot().calls_in_flight == 1
        assert manager.snapshot().backends[0].calls_in_flight == 1
        backend.behaves = fail
        await trio.sleep(5)
        assert handles[1].reason == "expired"
        assert manager.snapshot().losses == 1
        assert repr(manager) == "<LeaseManager leases running, 2 leases>"
    assert not manager.snapshot().running


async def test_success_logs_nothing(autojump_clock: MockClock, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "tenure.leases")
    async with running() as manager:
        handle = await manager.grant(MemoryStore(), TTL)
        await trio.sleep(TTL)
        handle.release()
        await trio.sleep(TTL)
    assert caplog.records == []


async def test_a_lease_that_ended_while_the_machine_slept_cannot_be_registered(autojump_clock: MockClock) -> None:
    asleep, store = 0.0, MemoryStore()
    manager = LeaseManager(suspended=lambda: asleep)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(manager.run)
        first = await manager.grant(store, 10)
        await store.revoke(first.lease_id)
        await trio.testing.wait_all_tasks_blocked()
        asleep = 60.0
        with pytest.raises(LeaseNotFound):  # the loss has not been reported yet
            await manager.register(first.lease_id, 10, store)
        assert first.reason == "expired"
        nursery.cancel_scope.cancel()


async def test_rejected_lease_does_not_affect_others(autojump_clock: MockClock) -> None:
    async def refuse(backend: FakeBackend, ids: Collection[int]) -> Answers:
        if 1 in ids:
            raise ServerError(backend.uid, "keep_alive", 3, "planted")
        return await answer(backend, ids)

    backend = FakeBackend()
    async with running() as manager:
        handles = [await manager.register(backend.make(n, 10), 10, backend, probe=False) for n in range(1, 301)]
        backend.behaves = refuse
        await trio.sleep(200)
        assert [handle.lease_id for handle in handles if handle.reason] == [1]
