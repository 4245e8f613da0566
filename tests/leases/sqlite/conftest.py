"""Fixtures for the SQLite store."""

import pytest


@pytest.fixture
def path(tmp_path):
    return tmp_path / "state.db"


@pytest.fixture
def url(path):
    return f"sqlite:{path}"
