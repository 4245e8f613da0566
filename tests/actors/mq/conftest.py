"""Stores that several clients share, in virtual time."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import pytest
import trio

from actors.testing import run_virtual
from leases import KeepaliveSettings

from ._clients import Process, Shared

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


@pytest.fixture
def virtual_time(request: pytest.FixtureRequest) -> None:
    """The test runs in virtual time, though it does not ask for a clock."""
    request.node.add_marker(pytest.mark.trio(run=run_virtual), append=False)


@pytest.fixture(autouse=True)
def never_suspended(monkeypatch: pytest.MonkeyPatch) -> None:
    """The managers of leases need not look for a suspended machine each second of virtual time, of which there are
    thousands. So a loss is announced in time only if they know when to wake."""
    monkeypatch.setattr("leases._keepalive._manager.KeepaliveSettings", partial(KeepaliveSettings, look_every=3600))


@pytest.fixture
async def shared(request: pytest.FixtureRequest, virtual_time: None) -> AsyncIterator[Shared]:
    """Nothing may be left in them when a test has succeeded and all leases have ended."""
    async with trio.open_nursery() as nursery:
        stores = Shared(nursery, getattr(request, "param", "inline"))
        yield stores
        await stores.close()


@pytest.fixture
async def a(shared: Shared) -> Process:
    """A process."""
    return await shared.process("a")


@pytest.fixture
async def b(shared: Shared) -> Process:
    """Another process."""
    return await shared.process("b")
