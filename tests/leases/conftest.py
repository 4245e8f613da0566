"""Session-wide servers and per-backend store fixtures."""

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager

import pytest
import trio.testing

from leases import CoordinationStore

from ._backends import ETCD, MEMORY, Backend
from ._etcd import EtcdServer


@pytest.fixture(scope="session")
def etcd_default() -> Iterator[EtcdServer]:
    """The default etcd, started when the first test needs it. A test that breaks it starts one of its own."""
    with EtcdServer("default", name="default") as server:
        yield server


@pytest.fixture(scope="session")
def etcd_alternate() -> Iterator[EtcdServer]:
    """A second server, on the alternate etcd binary if one is configured."""
    with EtcdServer("alternate", name="alternate") as server:
        yield server


@pytest.fixture(params=[*MEMORY, "sqlite", "postgres", *ETCD])
def backend(request: pytest.FixtureRequest) -> Backend:
    """Provide each backend with a per-test namespace. In-process backends use virtual time."""
    if request.param in MEMORY:
        # pytest-trio uses the closest mark. A clock fixture would have to appear in the test's arguments.
        request.node.add_marker(pytest.mark.trio(run=_run_virtual), append=False)
        return Backend(request.param)
    if request.param == "sqlite":
        return Backend("sqlite", url=f"sqlite:{request.getfixturevalue('tmp_path')}/state.db")
    if request.param == "postgres":
        return Backend("postgres", url=request.getfixturevalue("postgres_schema"))
    server: EtcdServer = request.getfixturevalue(
        "etcd_alternate" if request.param == "etcd-alternate" else "etcd_default"
    )
    return Backend(request.param, server)


@pytest.fixture
def virtual_time(request: pytest.FixtureRequest) -> None:
    """`usefixtures("virtual_time")`: all async tests of a module run in virtual time."""
    if inspect.iscoroutinefunction(request.function):
        request.node.add_marker(pytest.mark.trio(run=_run_virtual), append=False)


def _run_virtual(
    main: Callable[[], Awaitable[object]],
    clock: trio.abc.Clock | None = None,
    instruments: Sequence[trio.abc.Instrument] = (),
) -> object:
    clock = clock or trio.testing.MockClock(autojump_threshold=0)
    return trio.run(main, clock=clock, instruments=instruments)


@pytest.fixture
async def store(backend: Backend) -> AsyncIterator[CoordinationStore]:
    """Yield an open store with an empty namespace."""
    async with backend.open() as opened:
        yield opened


@pytest.fixture
def store_factory(backend: Backend) -> Callable[[str], AbstractAsyncContextManager[CoordinationStore]]:
    """Return a context manager factory for more named clients of the same data as `store`."""
    return backend.open
