"""Renewal intervals, batching, backoff and loss detection, in virtual time."""

import logging
from collections import Counter
from collections.abc import Collection

import pytest
import trio
from trio.testing import MockClock

from actors.testing import eventually
from leases import KeepaliveSettings, LeaseLost
from tests._scale import scaled

from ._fake_backends import (
    Answers,
    FakeBackend,
    after,
    answer,
    fail,
    hang,
    lose_reply,
    running,
    silent,
)

TTL = 90


# -- cadence


@pytest.mark.row("channels:A76")
async def test_a_lease_is_renewed_each_third_of_its_ttl_and_not_at_once(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        await trio.sleep(20 * TTL)
        assert not handle.lost.is_set()
    gaps = backend.gaps(1)
    assert all(27 <= gap <= 33 for gap in gaps)
    assert 55 <= len(gaps) <= 66
    assert len({round(gap, 3) for gap in gaps}) > 40  # jitter


@pytest.mark.row("channels:A76")
async def test_jitter_depends_on_the_seed(autojump_clock: MockClock) -> None:
    async def times(seed: int) -> list[float]:
        backend = FakeBackend()
        start = trio.current_time()
        async with running(seed=seed) as manager:
            handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
            await trio.sleep(5 * TTL)
            handle.release()
        return [round(call.time - start, 6) for call in backend.calls]

    assert await times(1) == await times(1) != await times(2)


async def test_leases_of_one_backend_share_calls(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handles = [
            await manager.register(backend.make(number, TTL), TTL, backend, probe=False) for number in range(1, 101)
        ]
        await trio.sleep(10 * TTL)
        assert {handle.reason for handle in handles} == {None}
    renewals = Counter(lease_id for call in backend.calls for lease_id in call.ids)
    assert all(27 <= count <= 33 for count in renewals.values())
    assert len(renewals) == 100
    assert len(backend.calls) < 30 * 30 < sum(renewals.values())
    for lease_id in range(1, 101):
        assert all(27 <= gap <= 33 for gap in backend.gaps(lease_id))


async def test_batch_size_is_limited(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running(KeepaliveSettings(batch=7, jitter=0.0)) as manager:
        handles = [await manager.register(backend.make(n, TTL), TTL, backend, probe=False) for n in range(1, 51)]
        await trio.sleep(31)
        assert len(handles) == 50
    assert sorted(len(call.ids) for call in backend.calls) == [1, 7, 7, 7, 7, 7, 7, 7]


async def test_shorter_reported_ttl_is_honored(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        backend.make(1, 30.0)
        handle = await manager.register(1, TTL, backend)
        assert handle.ttl == TTL
        assert handle.remaining() == pytest.approx(27)
        await trio.sleep(100)
        assert not handle.lost.is_set()
        assert all(9 <= gap <= 11 for gap in backend.gaps(1)[1:])
        backend.ttls[1] = 500.0
        await trio.sleep(40)
        assert handle.remaining() <= TTL - 9  # capped by the granted TTL


# -- failure


@pytest.mark.row("channels:A77")
@pytest.mark.parametrize("failure", [fail, hang, lose_reply])
async def test_a_lease_survives_a_failure_of_half_its_ttl(autojump_clock: MockClock, failure: object) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        told: list[str] = []
        handle.on_lost(lambda: told.append("lost"))
        async with handle:
            await trio.sleep(25)
            backend.behaves = failure  # type: ignore[assignment]
            await trio.sleep(TTL / 2)
            (lease,) = manager.snapshot().leases
            assert lease.state == "retrying"
            assert lease.failures >= 4
            backend.behaves = answer
            await trio.sleep(10)
            (lease,) = manager.snapshot().leases
            assert (lease.state, lease.lease_id, lease.generation) == ("kept", 1, 1)
            await trio.sleep(2 * TTL)
            handle.check()
        assert told == []
        assert backend.alive(1)


@pytest.mark.row("channels:A78")
@pytest.mark.parametrize("failure", [fail, hang, lose_reply])
async def test_a_loss_is_announced_at_the_local_deadline_and_ends_the_retries(
    autojump_clock: MockClock, failure: object
) -> None:
    backend = FakeBackend(behaves=failure)  # type: ignore[arg-type]
    told: list[float] = []
    async with running() as manager:
        start = trio.current_time()
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        handle.on_lost(lambda: told.append(trio.current_time() - start))
        with pytest.raises(LeaseLost) as caught:
            async with handle:
                await trio.sleep_forever()
        assert trio.current_time() - start == pytest.approx(TTL - 9)
        assert backend.alive(1)  # the client's deadline precedes expiry on the server
        assert (caught.value.reason, handle.reason, handle.lost.is_set()) == ("expired", "expired", True)
        calls = len(backend.calls)
        assert calls > 8
        await trio.sleep(10 * TTL)
        assert len(backend.calls) == calls
        assert told == [pytest.approx(TTL - 9)]
        assert manager.snapshot().leases == ()
        assert manager.snapshot().losses == 1


@pytest.mark.row("channels:A78")
async def test_the_deadline_counts_from_when_the_renewal_was_sent(autojump_clock: MockClock) -> None:
    backend = FakeBackend(script=[after(2.5)], behaves=fail)
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        await trio.sleep(40)
        (sent, *_) = backend.times(1)
        assert handle.deadline == pytest.approx(sent + TTL - 9)
        await handle.lost.wait()
        assert trio.current_time() == pytest.approx(sent + TTL - 9)


@pytest.mark.row("channels:A78")
async def test_missing_lease_is_reported_immediately_and_once(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    told: list[str] = []
    async with running() as manager:
        handles = [await manager.register(backend.make(1, TTL), TTL, backend) for _ in range(3)]
        for handle in handles:
            handle.on_lost(lambda: told.append("lost"))
        await trio.sleep(1)
        backend.ends[1] = 0.0
        with pytest.raises(LeaseLost) as caught:
            async with handles[0]:
                await trio.sleep_forever()
        assert caught.value.reason == "gone"
        assert trio.current_time() == backend.calls[-1].time <= 34
        assert len(told) == 3
        await trio.sleep(2 * TTL)
        assert len(told) == 3
        assert len(backend.calls) == 2


async def test_unanswered_lease_is_retried(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handles = [await manager.register(backend.make(n, TTL), TTL, backend, probe=False) for n in range(1, 6)]
        await trio.sleep(20)
        backend.behaves = silent
        await trio.sleep(20)
        backend.behaves = answer
        await trio.sleep(TTL)
        assert {handle.reason for handle in handles} == {None}
        assert all(backend.alive(n) for n in range(1, 6))
    assert all(gap < 34 for n in range(1, 6) for gap in backend.gaps(n))


async def test_unanswered_lease_does_not_affect_others(autojump_clock: MockClock) -> None:
    async def all_but_one(backend: FakeBackend, ids: Collection[int]) -> Answers:
        return await answer(backend, [lease_id for lease_id in ids if lease_id != 3])

    backend = FakeBackend(behaves=all_but_one)
    async with running() as manager:
        handles = [await manager.register(backend.make(n, TTL), TTL, backend, probe=False) for n in range(1, 21)]
        await trio.sleep(3 * TTL)
        assert [handle.lease_id for handle in handles if handle.lost.is_set()] == [3]
        assert handles[2].reason == "expired"


async def test_rejected_lease_does_not_affect_others(autojump_clock: MockClock) -> None:
    async def refuse(backend: FakeBackend, ids: Collection[int]) -> Answers:
        if 3 in ids:
            raise RuntimeError("planted")
        return await answer(backend, ids)

    backend = FakeBackend(behaves=refuse)
    async with running() as manager:
        handles = [await manager.register(backend.make(n, TTL), TTL, backend, probe=False) for n in range(1, 201)]
        await trio.sleep(3 * TTL)
        assert [handle.lease_id for handle in handles if handle.lost.is_set()] == [3]


# -- bounds


@pytest.mark.row("channels:A79")
@pytest.mark.parametrize("failure", [fail, hang])
async def test_a_backend_that_is_down_gets_few_calls(autojump_clock: MockClock, failure: object) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handles = [await manager.register(backend.make(n, TTL), TTL, backend, probe=False) for n in range(1, 1001)]
        await trio.sleep(10)
        backend.behaves = failure  # type: ignore[assignment]
        await trio.sleep(60)
        calls = [call.time for call in backend.calls]
        assert 5 <= len(calls) <= 25
        assert max(sum(start <= time < start + 1 for time in calls) for start in calls) <= 4
        assert backend.most_in_flight <= 2
        gaps = [later - earlier for earlier, later in zip(calls[-4:], calls[-3:], strict=False)]
        assert all(2.9 <= gap <= 9 for gap in gaps)
        assert len({round(gap, 6) for gap in gaps}) == len(gaps)  # jitter
        backend.behaves = answer
        await trio.sleep(10)
        assert {handle.reason for handle in handles} == {None}
        assert {lease.state for lease in manager.snapshot().leases} == {"kept"}


@pytest.mark.row("channels:A79")
async def test_back_off_grows_and_ends_with_the_first_success(autojump_clock: MockClock) -> None:
    backend = FakeBackend(script=[fail] * 6)
    async with running(KeepaliveSettings(jitter=0.0, retry_jitter=0.0)) as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        await trio.sleep(80)
        assert handle.reason is None
    assert backend.gaps(1) == [pytest.approx(gap) for gap in (30, 0.2, 0.4, 0.8, 1.6, 3.2, 5, 30)]


@pytest.mark.row("channels:A79")
async def test_backoff_leaves_short_leases_time_to_retry(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=fail)
    async with running() as manager:
        handle = await manager.register(backend.make(1, 1), 1, backend, probe=False)
        await handle.lost.wait()
    assert 5 <= len(backend.calls) <= 10


@pytest.mark.row("channels:A77")
@pytest.mark.parametrize("ttl", [90, 6, 2])
@pytest.mark.parametrize("seed", range(scaled(1, 5)))
async def test_a_lease_survives_a_failure_of_half_its_ttl_whenever_it_begins(
    autojump_clock: MockClock, ttl: int, seed: int
) -> None:
    for tenth in range(1, 12):
        backend = FakeBackend()
        async with running(seed=seed) as manager:
            handle = await manager.register(backend.make(1, ttl), ttl, backend)
            await trio.sleep(ttl / 3 * tenth / 10)
            backend.behaves = fail
            await trio.sleep(ttl / 2)
            backend.behaves = answer
            await trio.sleep(ttl)
            assert handle.reason is None
            assert handle.remaining() > 0


@pytest.mark.row("channels:A80")
async def test_renewal_calls_are_limited_globally_and_per_backend(autojump_clock: MockClock) -> None:
    settings = KeepaliveSettings(batch=1, concurrency=12, per_backend=3, jitter=0.0)
    backends = [FakeBackend(f"fake:{number}", behaves=after(0.01)) for number in range(8)]
    together: list[int] = []
    async with running(settings) as manager:
        handles = [
            await manager.register(backend.make(number, TTL), TTL, backend, probe=False)
            for number in range(1, 126)
            for backend in backends
        ]
        assert len(handles) == 1000
        await trio.sleep(29.999)
        while len(together) < 1000:
            together.append(sum(backend.in_flight for backend in backends))
            await trio.sleep(0.001)
        assert max(together) == 12
        assert {backend.most_in_flight for backend in backends} == {3}
        assert {len(backend.calls) for backend in backends} == {125}
        assert {handle.reason for handle in handles} == {None}


@pytest.mark.row("channels:A80")
async def test_backends_that_hang_delay_no_lease_of_another(autojump_clock: MockClock) -> None:
    stuck = [FakeBackend(f"stuck:{number}", behaves=hang) for number in range(40)]
    backend = FakeBackend()
    async with running() as manager:
        others = [await manager.register(one.make(1, TTL), TTL, one, probe=False) for one in stuck]
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        for _ in range(10 * (TTL - 8)):
            await trio.sleep(0.1)
            assert sum(one.in_flight for one in stuck) <= 32
        assert {other.reason for other in others} == {"expired"}
        assert handle.reason is None
        # If all hang at once, the delay is one call timeout and does not recur.
        assert all(gap <= 33 + 3.1 for gap in backend.gaps(1))
        snapshot = manager.snapshot()
        assert [lease.backend for lease in snapshot.leases] == ["fake:1"]


@pytest.mark.row("channels:A80")
async def test_hung_backend_adds_no_renewal_delay(autojump_clock: MockClock) -> None:
    stuck, backend = FakeBackend("stuck:1", behaves=hang), FakeBackend()
    async with running(KeepaliveSettings(batch=1)) as manager:
        others = [await manager.register(stuck.make(n, TTL), TTL, stuck, probe=False) for n in range(1, 101)]
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        await trio.sleep(8 * TTL)
        assert {other.reason for other in others} == {"expired"}
        assert handle.reason is None
    assert all(27 <= gap <= 33 for gap in backend.gaps(1))
    assert stuck.most_in_flight == 2


async def test_renewal_timeout_is_capped_at_a_quarter_of_the_ttl(autojump_clock: MockClock) -> None:
    settings = KeepaliveSettings(jitter=0.0, retry_jitter=0.0)
    for ttl, limit in ((90, 3.0), (6, 1.5)):
        backend = FakeBackend(script=[hang])
        async with running(settings) as manager:
            handle = await manager.register(backend.make(1, ttl), ttl, backend, probe=False)
            await trio.sleep(ttl * 0.8)
            assert handle.reason is None
        first, second = backend.times(1)[:2]
        assert second - first == pytest.approx(limit + 0.2)


# -- replacement and shutdown


@pytest.mark.row("channels:A81")
async def test_late_reply_does_not_affect_a_reregistered_lease(autojump_clock: MockClock) -> None:
    async def is_gone(backend: FakeBackend, ids: Collection[int]) -> Answers:
        await trio.sleep(1)
        return dict.fromkeys(ids, 0.0)

    for late in (is_gone, after(1.0), after(1.0, fail)):
        backend = FakeBackend(script=[late])
        async with running(KeepaliveSettings(jitter=0.0)) as manager:
            start = trio.current_time()
            first = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
            await trio.sleep(30.5)
            assert backend.in_flight == 1
            first.release()
            second = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
            before = manager.snapshot().leases
            deadline = second.deadline
            await trio.sleep(2)
            assert backend.in_flight == 0
            (old,), (new,) = before, manager.snapshot().leases
            assert (old.generation, new.generation) == (2, 2)
            assert (new.renewals, new.failures, new.calls, new.state) == (0, 0, 0, "kept")
            assert second.reason is None
            assert second.deadline == deadline
            await trio.sleep(28.4)
        assert [call.time - start for call in backend.calls] == [pytest.approx(30), pytest.approx(60.5)]


@pytest.mark.row("channels:A82")
async def test_stopping_cancels_a_hung_renewal() -> None:
    backend = FakeBackend(behaves=hang)
    backend.make(1, 1)
    async with running(KeepaliveSettings(cadence=0.01, jitter=0.0)) as manager:
        handle = await manager.register(1, 1, backend, probe=False)
        await eventually(lambda: backend.in_flight)
        failures = manager.snapshot().failures
    assert manager.snapshot().failures == failures, "the call was cancelled; it did not time out"
    assert backend.in_flight == 0
    assert handle.reason is None
    assert not manager.running
    assert manager.snapshot().calls_in_flight == 0


async def test_closed_client_fails_over_to_another_client(autojump_clock: MockClock) -> None:
    one, other = FakeBackend("same"), FakeBackend("same")
    other.ttls, other.ends = one.ttls, one.ends
    async with running() as manager:
        first = await manager.register(one.make(1, TTL), TTL, one)
        second = await manager.register(1, TTL, other)
        await trio.sleep(5)
        one.closed = True
        await trio.sleep(2 * TTL)
        assert (first.reason, second.reason) == (None, None)
        calls = len(one.calls)
        await trio.sleep(2 * TTL)
        assert len(one.calls) == calls
        assert len(manager.snapshot().leases) == 1
        other.closed = True
        await trio.sleep(TTL)
        assert (first.reason, second.reason) == ("expired", "expired")


async def test_warnings_are_rate_limited(autojump_clock: MockClock, caplog: pytest.LogCaptureFixture) -> None:
    backend = FakeBackend(behaves=fail)
    async with running() as manager:
        handles = [await manager.register(backend.make(n, TTL), TTL, backend, probe=False) for n in range(1, 101)]
        await trio.sleep(TTL)
        assert {handle.reason for handle in handles} == {"expired"}
    warnings = [record for record in caplog.records if record.levelno == logging.WARNING]
    assert 3 <= len(warnings) <= 4  # two or three failures and one loss
    assert all("fake:1" in record.getMessage() for record in warnings)
    assert warnings[-1].__dict__["reason"] == "expired"
