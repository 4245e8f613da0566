"""Fixtures that change how often a store checks for expired leases, missed changes and lost data."""

import pytest

from leases.postgres import _maintenance


@pytest.fixture
def frequent_checks(monkeypatch):
    monkeypatch.setattr(_maintenance, "CHECK_INTERVAL", 0.2)


@pytest.fixture
def no_checks(monkeypatch):
    monkeypatch.setattr(_maintenance, "CHECK_INTERVAL", 3600)
