"""Fixtures for the tests of `App`."""

from __future__ import annotations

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
