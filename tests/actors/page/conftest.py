import pytest


@pytest.fixture
def long_backoff(monkeypatch):
    """Retry no reminder or message of an entity during the test."""
    monkeypatch.setattr("actors.entities._runtime._attempts.FIRST_RETRY_DELAY", 3000.0)
