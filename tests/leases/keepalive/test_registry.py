"""The keepalive registry by itself: no clock, no I/O."""

from collections.abc import Collection
from random import Random

import pytest

from leases import KeepaliveSettings, LeasesError, ServerError, StoreClosed, StoreLimits, StoreUnavailable, TtlMismatch
from leases._keepalive._registry import Registry
from leases._keepalive._registry_entry import REBUILD_SLACK, HandleState, LeaseEntry

TTL = 90
STEADY = KeepaliveSettings(jitter=0.0, retry_jitter=0.0)


class StubBackend:
    """A placeholder backend that is never called."""

    limits = StoreLimits(min_ttl=1)

    def __init__(self, uid: str = "b") -> None:
        self.uid = uid

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        raise AssertionError("the registry makes no calls")


def registry(settings: KeepaliveSettings = STEADY, **options: object) -> Registry:
    return Registry(settings, Random(1), **options)  # type: ignore[arg-type]


def add(registry: Registry, backend: StubBackend, lease_id: int, ttl: int = TTL, now: float = 0.0) -> HandleState:
    return registry.add(backend, lease_id, ttl, label="", sent_at=now, answered=float(ttl), now=now)


def down(uid: str = "b") -> StoreUnavailable:
    return StoreUnavailable(uid, "keep_alive", "planted")


def test_a_lease_is_due_after_a_third_of_its_ttl() -> None:
    leases = registry()
    entry = add(leases, StubBackend(), 1).entry
    assert leases.due(0.0) == leases.due(29.9) == []
    assert leases.next_time(0.0) == 30
    (renewal,) = leases.due(30.0)
    assert (renewal.entries, renewal.lease_ids(), renewal.limit) == ((entry,), [1], 3.0)
    assert leases.due(31.0) == []  # it is in flight
    assert leases.next_time(31.0) == 81
    leases.finished(renewal, {1: 90.0}, None, 30.0, 31.0)
    assert (entry.deadline, leases.next_time(31.0)) == (30 + 81, 60)


def test_success_failure_and_loss_one_by_one() -> None:
    lost: list[tuple[LeaseEntry, str]] = []
    leases = registry(on_lost=lambda entry, reason: lost.append((entry, reason)))
    one, two = add(leases, StubBackend(), 1).entry, add(leases, StubBackend(), 2).entry
    leases.due(30.0)
    leases.succeeded(one, 30.0, 90.0, 31.0)
    leases.failed(two, down(), 31.0)
    assert (one.deadline, two.deadline, one.consecutive_failures, two.consecutive_failures) == (111, 81, 0, 1)
    (renewal,) = leases.due(31.0)
    assert renewal.entries == (two,)
    leases.gone(two, 31.0, 32.0)
    assert lost == [(two, "gone")]
    for late in (
        lambda: leases.succeeded(two, 31.0, 90.0, 33.0),
        lambda: leases.failed(two, down(), 33.0),
        lambda: leases.unanswered(two, 33.0),
        lambda: leases.gone(two, 31.0, 33.0),
    ):
        late()
    assert leases.due(40.0) == []
    leases.expire(111.0)
    assert lost == [(two, "gone"), (one, "expired")]
    assert len(leases) == 0


def test_expired_lease_is_reported_lost_before_reregistration() -> None:
    leases = registry()
    backend = StubBackend()
    first = add(leases, backend, 1)
    second = add(leases, backend, 1, now=85.0)
    assert (first.reason, second.reason) == ("expired", None)
    assert (second.entry.generation, second.entry.deadline) == (2, 166)


def test_release_just_before_the_deadline_reports_no_loss() -> None:
    leases = registry()
    contribution = add(leases, StubBackend(), 1)
    contribution.released = True  # simulates garbage collection during the loss notification
    assert not contribution.lose("gone")
    assert contribution.reason is None


def test_success_clears_the_backoff() -> None:
    leases = registry(KeepaliveSettings(jitter=0.0, retry_jitter=0.0, batch=10))
    backend = StubBackend()
    for number in range(1, 41):
        add(leases, backend, number)
    one, other = leases.due(30.0)
    leases.finished(one, {}, down(), 30.0, 30.0)
    assert leases.due(30.0) == []
    leases.finished(other, dict.fromkeys(other.lease_ids(), 90.0), None, 30.0, 30.0)
    assert len(leases.due(30.0)) == 2


def test_stale_generation_is_ignored() -> None:
    leases = registry()
    backend = StubBackend()
    first = add(leases, backend, 1)
    (renewal,) = leases.due(30.0)
    leases.release(first)
    second = add(leases, backend, 1, now=30.0)
    assert (first.entry.generation, second.entry.generation) == (1, 2)
    leases.finished(renewal, {1: 0.0}, None, 30.0, 31.0)
    assert second.reason is None
    assert (second.entry.deadline, leases.next_time(31.0)) == (111, 60)


def test_stale_reply_does_not_undo_a_renewal() -> None:
    leases = registry()
    entry = add(leases, StubBackend(), 1).entry
    (renewal,) = leases.due(30.0)
    leases.confirm(entry, 31.0, 90.0, 32.0)  # a probe, while the call is in flight
    assert (entry.deadline, leases.due(32.0)) == (112, [])
    leases.finished(renewal, {1: 0.0}, None, 30.0, 33.0)
    assert (entry.live, entry.consecutive_failures, entry.deadline) == (True, 1, 112)  # it is asked for again
    (renewal,) = leases.due(34.0)
    leases.finished(renewal, {1: 0.0}, None, 34.0, 35.0)
    assert not entry.live


def test_out_of_order_reply_does_not_extend_the_deadline() -> None:
    leases = registry()
    entry = add(leases, StubBackend(), 1).entry
    (renewal,) = leases.due(30.0)
    leases.confirm(entry, 31.0, 90.0, 32.0)
    leases.finished(renewal, {1: 90.0}, None, 30.0, 33.0)
    assert (entry.sent_at, entry.deadline, leases.next_time(33.0)) == (31, 112, 61)


def test_empty_reply_is_a_backend_failure() -> None:
    leases = registry()
    backend = StubBackend()
    for number in range(1, 11):
        add(leases, backend, number)
    (renewal,) = leases.due(30.0)
    leases.finished(renewal, {}, None, 30.0, 30.0)
    (kept,) = leases.snapshot(30.0, running=True, most=9).backends
    assert (kept.failures_in_a_row, kept.paused_for) == (1, pytest.approx(0.2))


def test_nan_ttl_counts_as_unanswered() -> None:
    leases = registry()
    one, two = add(leases, StubBackend(), 1), add(leases, StubBackend(), 2)
    (renewal,) = leases.due(30.0)
    leases.finished(renewal, {1: float("nan"), 2: 90.0}, None, 30.0, 30.0)
    assert (one.reason, one.entry.consecutive_failures, two.entry.consecutive_failures) == (None, 1, 0)


def test_shorter_ttl_brings_the_deadline_forward() -> None:
    leases = registry()
    contribution = add(leases, StubBackend(), 1)
    other = add(leases, StubBackend(), 2, ttl=60)
    assert leases.due(20.0)[0].entries == (other.entry,)  # its deadline of 54 precedes the other's 81
    (renewal,) = leases.due(30.0)
    leases.finished(renewal, {1: 12.0}, None, 30.0, 30.0)
    assert leases.next_time(30.0) == 34  # a third of it
    leases.due(34.0)
    assert leases.next_time(34.0) == pytest.approx(40.8)
    leases.expire(40.7)
    assert contribution.reason is None
    leases.expire(40.8)
    assert (contribution.reason, other.reason) == ("expired", None)


def test_another_ttl_and_too_many_handles_are_refused() -> None:
    leases = registry(KeepaliveSettings(max_handles=2))
    backend = StubBackend()
    first = add(leases, backend, 1)
    with pytest.raises(TtlMismatch):
        add(leases, backend, 1, ttl=60)
    add(leases, backend, 2)
    with pytest.raises(LeasesError, match="increase max_handles"):
        add(leases, backend, 1)
    leases.release(first)
    add(leases, backend, 1, ttl=60)


def test_leases_that_are_due_soon_are_renewed_with_those_that_are_due() -> None:
    leases = registry(KeepaliveSettings())
    backend = StubBackend()
    entries = [add(leases, backend, n).entry for n in range(1, 201)]
    first = min(entry.due for entry in entries)
    assert first >= 28.5
    assert max(entry.due for entry in entries) <= 33
    (renewal,) = leases.due(first)
    assert 60 < len(renewal.entries) < 140
    assert all(entry.due <= first + 1.5 + 1e-6 for entry in renewal.entries)
    assert leases.due(first) == []


def test_a_backend_that_fails_is_asked_by_one_call_at_a_time() -> None:
    leases = registry(KeepaliveSettings(jitter=0.0, retry_jitter=0.0, batch=10, per_backend=3))
    backend = StubBackend()
    for number in range(1, 101):
        add(leases, backend, number)
    flights = leases.due(30.0)
    assert [len(flight.entries) for flight in flights] == [10, 10, 10]
    assert not any(flight.degraded for flight in flights)
    for flight in flights:
        leases.finished(flight, {}, down(), 30.0, 30.5)
    assert leases.due(30.5) == []
    assert leases.next_time(30.5) == pytest.approx(30.5 + 0.8)
    (renewal,) = leases.due(31.3)
    assert renewal.degraded
    assert renewal.lease_ids() == list(range(31, 41))  # those that have waited longest
    leases.finished(renewal, dict.fromkeys(range(31, 41), 90.0), None, 31.3, 31.3)
    assert [len(flight.entries) for flight in leases.due(31.3)] == [10, 10, 10]


@pytest.mark.parametrize("granted", [5, 6])
def test_a_short_lease_is_renewed_in_time_though_long_ones_have_failed_for_long(granted: int) -> None:
    """The short lease is granted during or after the last failing call."""
    leases = registry()
    backend = StubBackend()
    add(leases, backend, 1, ttl=60)
    now = 0.0
    for failures in range(6):
        now = leases.next_time(now)
        (renewal,) = leases.due(now)
        if failures == granted:
            add(leases, backend, 2, ttl=3, now=now)
        leases.finished(renewal, {}, down(), now, now)
    short = add(leases, backend, 2, ttl=3, now=now).entry
    while not short.in_flight and now < short.deadline:
        now = leases.next_time(now)
        for renewal in leases.due(now):
            if short not in renewal.entries:
                leases.finished(renewal, {}, down(), now, now)
    assert now < short.deadline


def test_degraded_backends_use_half_the_concurrency() -> None:
    leases = registry(KeepaliveSettings(jitter=0.0, retry_jitter=0.0, concurrency=6))
    for number in range(5):
        add(leases, StubBackend(f"down:{number}"), 1)
    flights = leases.due(30.0)
    assert len(flights) == 5
    for flight in flights:
        leases.finished(flight, {}, down(), 30.0, 30.0)
    for number in range(5):
        add(leases, StubBackend(f"up:{number}"), 1, now=0.5)
    flights = leases.due(30.5)
    assert [flight.state.uid for flight in flights if flight.degraded] == ["down:0", "down:1", "down:2"]
    assert sum(not flight.degraded for flight in flights) == 3  # six in all
    assert leases.next_time(30.5) == 81  # no call slot is free, so the next event is an expiry
    for flight in flights:
        leases.finished(flight, {1: 90.0}, None, 30.5, 30.6)
    assert len(leases.due(30.6)) == 4


def test_rejected_or_partial_batches_shrink() -> None:
    settings = KeepaliveSettings(jitter=0.0, retry_jitter=0.0, batch=16)
    for error, answers, later in (
        (ServerError("b", "keep_alive", 3, "planted"), {}, 8),
        (None, {1: 90.0}, 8),
        (down(), {}, 16),
    ):
        leases = registry(settings)
        backend = StubBackend()
        for number in range(1, 101):
            add(leases, backend, number)
        renewal, other = leases.due(30.0)
        assert len(renewal.entries) == 16
        leases.finished(renewal, answers, error, 30.0, 30.0)
        leases.finished(other, dict.fromkeys(other.lease_ids(), 90.0), None, 30.0, 30.0)
        leases._scheduler.get("b").batch //= 2  # what the complete answer has given back
        (renewal, *_) = leases.due(31.0)
        assert len(renewal.entries) == min(later, 8)


def test_closed_client_fails_over_to_another_client() -> None:
    leases = registry()
    one, two = StubBackend(), StubBackend()
    first = add(leases, one, 1)
    second = add(leases, two, 1)
    (renewal,) = leases.due(30.0)
    assert renewal.backend is one
    leases.finished(renewal, {}, StoreClosed("b"), 30.0, 30.0)
    (renewal,) = leases.due(30.0)
    assert renewal.backend is two
    leases.finished(renewal, {}, StoreClosed("b"), 30.0, 30.0)
    assert leases.due(30.0) == []  # now handled as an ordinary failure
    (renewal,) = leases.due(30.2)
    leases.finished(renewal, {1: 90.0}, None, 30.2, 30.2)
    leases.release(first)
    (renewal,) = leases.due(60.2)
    assert renewal.backend is two
    leases.release(second)
    assert len(leases) == 0


def test_failing_client_is_rotated_out() -> None:
    leases = registry()
    one, two = StubBackend(), StubBackend()
    add(leases, one, 1)
    add(leases, two, 1)
    (renewal,) = leases.due(30.0)
    leases.finished(renewal, {}, down(), 30.0, 30.0)
    (renewal,) = leases.due(30.2)
    assert renewal.backend is two


def test_idle_backend_is_removed() -> None:
    leases = registry()
    backend = StubBackend()
    first = add(leases, backend, 1)
    (renewal,) = leases.due(30.0)
    leases.release(first)
    assert len(leases) == 0
    assert [kept.calls_in_flight for kept in leases.snapshot(30.0, running=True, most=9).backends] == [1]
    leases.abandoned(renewal, 31.0)
    snapshot = leases.snapshot(30.0, running=True, most=9)
    assert (snapshot.backends, snapshot.calls_in_flight, snapshot.handles) == ((), 0, 0)


def test_restart_reschedules_renewals_in_flight() -> None:
    leases = registry()
    backend = StubBackend()
    first, second = add(leases, backend, 1), add(leases, backend, 2)
    leases.due(30.0)
    leases.release(second)
    leases.resumed(40.0)
    assert leases.next_time(40.0) == 40
    (renewal,) = leases.due(40.0)
    assert renewal.entries == (first.entry,)
    assert leases.snapshot(40.0, running=True, most=9).calls_in_flight == 1


def test_the_heaps_stay_small() -> None:
    leases = registry()
    backend = StubBackend()
    kept = [add(leases, backend, n) for n in range(1, 11)]
    for number in range(11, 5011):
        leases.release(add(leases, backend, number))
        assert len(kept[0].entry.state.deadlines._heap) <= 2 * 11 + REBUILD_SLACK
        assert len(kept[0].entry.state.waiting._heap) <= 2 * 11 + REBUILD_SLACK
    for turn in range(1000):  # a shorter answer each time, and a failure each time
        now = 30.0 + turn / 1000
        leases.confirm(kept[0].entry, now, 90.0 - turn / 100, now)
        assert len(kept[0].entry.state.deadlines._heap) <= 2 * 11 + REBUILD_SLACK
        assert len(kept[0].entry.state.waiting._heap) <= 2 * 11 + REBUILD_SLACK
    assert len(leases) == 10


def test_a_callback_may_use_the_registry() -> None:
    leases = registry()
    backend = StubBackend()
    contributions = [add(leases, backend, n, ttl=30 + n % 2) for n in range(6)]
    told: list[str] = []

    def look() -> None:
        told.append(f"{len(leases)} left")
        leases.release(contributions[1])
        leases.expire(200.0)
        add(leases, backend, 7, now=200.0)

    contributions[0].loss_callbacks[1] = look
    leases.expire(27.0)
    assert told == ["5 left"]
    assert [contribution.reason for contribution in contributions] == ["expired", None, *["expired"] * 4]
    assert [entry.lease_id for entry in leases._entries.values()] == [7]


def test_margins_and_limits_of_small_ttls() -> None:
    pace = registry(KeepaliveSettings()).timing
    assert [pace.margin(ttl) for ttl in (90.0, 10.0, 2.0, 1.0, 0.2)] == [9.0, 1.0, 0.2, 0.2, 0.1]
    assert [pace.limit(ttl) for ttl in (1800.0, 90.0, 6.0, 1.0)] == [3.0, 3.0, 1.5, 0.25]
    for failures in range(1, 2000):
        assert 0.04 <= pace.retry(failures, 0.5) <= 0.06
        assert pace.retry(failures, 1800.0) <= 6.0
        assert pace.retry(failures, 1800.0, 3.0) <= 1.2
        assert pace.retry(failures, 1800.0, -1.0) >= 0.04
    assert [pace.limit(90.0, left) for left in (60.0, 4.0, 0.01, -1.0)] == [3.0, 2.0, 0.1, 0.1]
