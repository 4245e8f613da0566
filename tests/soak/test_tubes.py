"""The soak of tubes: it runs, in virtual time, and notices what it is there to notice."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from actors.tubes._jobs._store import TubeStore
from actors.tubes._wal._buffer import WalBuffer
from tests.soak._tubes import soak_tubes

if TYPE_CHECKING:
    from actors.tubes._jobs._tube import ClientState

SEED = 5


def test_every_job_is_accounted_for() -> None:
    ledger = soak_tubes("played", 12, SEED, print)
    assert not ledger.broken
    for what in ("jobs: taken back in time", "faults: crash of an owner", "faults: restart", "clients: left"):
        assert ledger.counts[what] > 0, what
    assert ledger.counts["jobs: put"] > 1000


def leave_with_jobs(store: TubeStore, guest: ClientState) -> None:
    """What a guest has is nobody's afterwards."""
    guest.reserved.clear()
    leave(store, guest)


leave = TubeStore.leave


@pytest.mark.parametrize(
    ("place", "name", "mutant"),
    [
        (TubeStore, "leave", leave_with_jobs),
        (WalBuffer, "change", lambda notes, job: None),  # a job is as it was put
    ],
)
def test_a_broken_promise_is_noticed(monkeypatch: pytest.MonkeyPatch, place: type, name: str, mutant: object) -> None:
    monkeypatch.setattr(place, name, mutant)
    assert soak_tubes("played", 12, SEED, lambda text: None).broken
