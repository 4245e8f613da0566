"""Fixtures that run each test against beanstalkd and against this server with one and four slots."""

from collections.abc import AsyncIterator

import pytest

from ._servers import KINDS, Server, running


@pytest.fixture(params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    """Select the server implementation."""
    return str(request.param)


@pytest.fixture
async def server(kind: str) -> AsyncIterator[Server]:
    """Run a fresh server and check its invariants at the end."""
    async with running(kind) as server:
        yield server
        server.check()
