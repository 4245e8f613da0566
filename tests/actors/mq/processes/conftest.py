"""Shared etcd and Redis servers. A test that disrupts a server starts its own."""

from collections.abc import AsyncIterator, Iterator

import pytest

from tests.leases._etcd import EtcdServer
from tests.leases.payload._redis import RedisServer

from ._children import Site, open_site


@pytest.fixture(scope="session")
def etcd() -> Iterator[EtcdServer]:
    with EtcdServer(name="channels") as server:
        yield server


@pytest.fixture(scope="session")
def redis() -> Iterator[RedisServer]:
    with RedisServer() as server:
        yield server


@pytest.fixture
async def site(etcd: EtcdServer, redis: RedisServer) -> AsyncIterator[Site]:
    async with open_site(etcd, redis) as site:
        yield site
