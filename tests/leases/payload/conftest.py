"""Fixtures for the payload store tests."""

from collections.abc import AsyncIterator, Iterator

import pytest

from leases import PayloadStore

from ._backends import REAL, VIRTUAL, Backend
from ._redis import RedisServer


@pytest.fixture(scope="session")
def redis_server() -> Iterator[RedisServer]:
    """Yield a shared server. Tests that reconfigure or stop a server must start their own."""
    with RedisServer() as server:
        yield server


@pytest.fixture(params=[*VIRTUAL, *REAL])
def payload_backend(request: pytest.FixtureRequest) -> Backend:
    """Provide each backend. In-process backends use virtual time."""
    if request.param in VIRTUAL:
        request.getfixturevalue("virtual_time")
        return Backend(request.param)
    if request.param == "sqlite":
        return Backend("sqlite", url=f"sqlite:{request.getfixturevalue('tmp_path')}/state.db")
    if request.param == "postgres":
        return Backend("postgres", url=request.getfixturevalue("postgres_schema"))
    return Backend(
        request.param, request.getfixturevalue("redis_server" if request.param == "redis" else "etcd_default")
    )


@pytest.fixture
async def payloads(payload_backend: Backend) -> AsyncIterator[PayloadStore]:
    """An open store."""
    async with payload_backend.open() as opened:
        yield opened


@pytest.fixture
def own_server() -> Iterator[RedisServer]:
    """Yield a dedicated server that the test may break or reconfigure."""
    with RedisServer() as server:
        yield server
