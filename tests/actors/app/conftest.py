"""Fixtures for the tests of `App`."""

import pytest


@pytest.fixture(autouse=True)
def _no_overrides(monkeypatch):
    for name in ("STORE", "JOBS", "THREADS", "ADDRESS", "TOKEN", "ADMIN_TOKEN_FILE"):
        monkeypatch.delenv(f"TENURE_{name}", raising=False)


@pytest.fixture(params=["sqlite", "postgresql"])
def url(request, tmp_path):
    """A new real store."""
    if request.param == "sqlite":
        return f"sqlite:{tmp_path}/app.db"
    return request.getfixturevalue("postgres").create_database()


@pytest.fixture(params=["embedded", "sqlite", "postgresql"])
def any_url(request, tmp_path):
    """A new store of each kind that has the job table."""
    if request.param == "postgresql":
        return request.getfixturevalue("postgres").create_database()
    return "embedded:" if request.param == "embedded" else f"sqlite:{tmp_path}/app.db"
