"""The tube soak passes in virtual time and detects injected bugs."""

import pytest

from actors.tubes._job_store._store import TubeStore
from actors.tubes._job_store._tube import ClientState
from actors.tubes._wal._buffer import WalBuffer
from tests.soak._tubes import soak_tubes

SEED = 5


def test_every_job_is_accounted_for() -> None:
    ledger = soak_tubes("played", 12, SEED, print)
    assert not ledger.broken
    for what in ("jobs: taken back in time", "faults: crash of an owner", "faults: restart", "clients: left"):
        assert ledger.counts[what] > 0, what
    assert ledger.counts["jobs: put"] > 1000


def leave_with_jobs(store: TubeStore, guest: ClientState) -> None:
    """Inject a bug: do not release a disconnected client's jobs."""
    guest.reserved.clear()
    leave(store, guest)


leave = TubeStore.leave


@pytest.mark.parametrize(
    ("place", "name", "mutant"),
    [
        (TubeStore, "leave", leave_with_jobs),
        (WalBuffer, "change", lambda notes, job: None),  # state changes are not logged
    ],
)
def test_soak_detects_an_injected_bug(monkeypatch: pytest.MonkeyPatch, place: type, name: str, mutant: object) -> None:
    monkeypatch.setattr(place, name, mutant)
    assert soak_tubes("played", 12, SEED, lambda text: None).broken
