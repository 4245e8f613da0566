"""Fixtures for clients that share stores in virtual time."""

from collections.abc import AsyncIterator
from functools import partial

import pytest
import trio

from actors.testing import run_virtual
from leases import KeepaliveSettings

from ._clients import Process, SharedStores


@pytest.fixture
def virtual_time(request: pytest.FixtureRequest) -> None:
    """Run the test in virtual time."""
    request.node.add_marker(pytest.mark.trio(run=run_virtual), append=False)


@pytest.fixture(autouse=True)
def never_suspended(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the lease manager's suspend check hourly.

    This speeds up virtual time, and tests that its timers alone report a lost lease on time.
    """
    monkeypatch.setattr("leases._keepalive._manager.KeepaliveSettings", partial(KeepaliveSettings, look_every=3600))


@pytest.fixture
async def shared(request: pytest.FixtureRequest, virtual_time: None) -> AsyncIterator[SharedStores]:
    """Provide shared stores, and check them for leaks after the test."""
    async with trio.open_nursery() as nursery:
        stores = SharedStores(nursery, getattr(request, "param", "inline"))
        yield stores
        await stores.close()


@pytest.fixture
async def a(shared: SharedStores) -> Process:
    """Provide a simulated process."""
    return await shared.process("a")


@pytest.fixture
async def b(shared: SharedStores) -> Process:
    """Provide a second simulated process."""
    return await shared.process("b")
