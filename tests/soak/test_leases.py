"""The lease soak passes in virtual time and detects injected bugs."""

from unittest.mock import AsyncMock

import pytest

from leases import Compare, HeldClaim
from leases._claims._attempt import Attempt
from leases._keepalive._registry import Registry
from leases._keepalive._settings import RenewalTiming
from tests.soak._run import soak


def test_all_lease_invariants_hold() -> None:
    ledger = soak("embedded", 100, 4, print)
    assert not ledger.broken
    for what in ("LeaseLost, excused", "leases: gone in time", "claim: holders", "ids: given", "faults: restart"):
        assert ledger.counts[what] > 0, what


@pytest.mark.parametrize(
    ("place", "name", "mutant"),
    [
        (Registry, "_wait", lambda registry, entry, due: None),  # skips renewals
        (Registry, "release", lambda registry, contribution: None),  # renews after release
        (RenewalTiming, "margin", lambda pace, ttl: -1.0),  # reports losses late
        (Attempt, "_confirmed", AsyncMock(return_value=True)),  # takes the claim without confirming it
        (HeldClaim, "compare", lambda held: Compare.absent("nothing")),
    ],
)
def test_soak_detects_an_injected_bug(monkeypatch: pytest.MonkeyPatch, place: type, name: str, mutant: object) -> None:
    monkeypatch.setattr(place, name, mutant)
    assert soak("embedded", 30, 4, print).broken
