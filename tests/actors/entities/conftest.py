"""PostgreSQL fixtures."""

from __future__ import annotations

import pytest

from tests._postgres import PostgresServer, sql


@pytest.fixture(scope="session")
def postgres():
    """A shared server. A test that stops its server needs its own `PostgresServer`."""
    with PostgresServer(max_wal_size="64MB", min_wal_size="32MB") as server:
        yield server


@pytest.fixture
def postgres_url(postgres):
    """The URL of an empty database, with a timeout that suits a loaded machine."""
    url = postgres.create_database()
    yield f"{url}?timeout=60"
    sql(postgres.url(), f"DROP DATABASE {url.rpartition('/')[2]} WITH (FORCE)")
