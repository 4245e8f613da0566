"""Fixtures that run each server test with one and four slots."""

from collections.abc import AsyncIterator

import pytest

from actors import System
from tests.leases.conftest import etcd_default

from ._servers import Served, serving

__all__ = ["etcd_default"]


@pytest.fixture(params=[1, 4], ids=["slots1", "slots4"])
def slots(request: pytest.FixtureRequest) -> int:
    """Select the slot count."""
    return int(request.param)


@pytest.fixture
async def served(actor_system: System, slots: int) -> AsyncIterator[Served]:
    """A server on the virtual clock, whose stores are checked at the end."""
    async with serving(actor_system, slots) as served:
        yield served
        served.check()
