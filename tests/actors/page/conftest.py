from __future__ import annotations

import pytest


@pytest.fixture(autouse=True)
def no_rebuild_cooldown(request, monkeypatch):
    """Keep the tree current. On a loaded machine any rebuild can look slow, which would postpone the next one."""
    if "rebuild_cooldown" not in request.fixturenames:
        monkeypatch.setattr("actors.page._tree_index.COOLDOWN_FACTOR", 0)


@pytest.fixture
def rebuild_cooldown():
    """Leave the cooldown after a slow rebuild enabled."""


@pytest.fixture
def long_backoff(monkeypatch):
    """Retry no reminder or message of an entity during the test."""
    monkeypatch.setattr("actors.entities._runtime._attempts.FIRST_RETRY_DELAY", 3000.0)
