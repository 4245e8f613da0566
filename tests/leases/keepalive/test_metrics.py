"""Prometheus metrics of the lease manager."""

import pytest
import trio
import trio.testing
from prometheus_client import generate_latest
from trio.testing import MockClock

from leases import LeaseMetrics
from tests._prometheus import numbers_of

from ._fake_backends import FakeBackend, fail, running


def parsed(metrics: LeaseMetrics) -> dict[str, float]:
    """Return the samples of a single manager by metric name."""
    text = metrics.page()[2]
    assert text == generate_latest(metrics)  # type: ignore[arg-type]  # it only calls `collect`
    return {name: number for (name,), number in numbers_of(text, "tenure_leases_", manager="leases").items()}


async def test_metrics_match_the_manager(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    for lease, ttl in ((1, 30), (2, 90)):
        backend.make(lease, ttl)
    async with running() as manager:
        metrics = LeaseMetrics(manager)
        await trio.testing.wait_all_tasks_blocked()
        found = parsed(metrics)
        assert (found["running"], found["kept"], found["handles"]) == (1, 0, 0)
        assert "first_loss_seconds" not in found  # absent without leases
        handles = [await manager.register(lease, ttl, backend) for lease, ttl in ((1, 30), (2, 90), (2, 90))]
        found = parsed(metrics)
        assert (found["kept"], found["handles"], found["lost_total"]) == (2, 3, 0)
        assert found["first_loss_seconds"] == pytest.approx(30, abs=4)  # includes the safety margin
        await trio.sleep(95)
        found = parsed(metrics)
        assert found["renewals_total"] == manager.snapshot().renewals > 10
        assert found["calls_total"] == manager.snapshot().calls > 5
        assert found["first_loss_seconds"] > 15
        backend.behaves = fail
        await trio.sleep(200)
        found = parsed(metrics)
        assert (found["kept"], found["lost_total"]) == (0, 2)
        assert all(handle.reason is not None for handle in handles)
    assert parsed(metrics)["running"] == 0
