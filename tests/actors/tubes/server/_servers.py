"""A tube server for one test: clients over streams in memory, and a look at what the owners have."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, final

import trio
from trio.testing import memory_stream_pair, wait_all_tasks_blocked

from actors.tubes import Connect, Drain, TubeClient, TubeServer, TubeSettings
from actors.tubes._frontend._frontend import Frontend
from actors.tubes._frontend._session import Session
from actors.tubes._owner._owner import Owner
from tests.actors.tubes._invariants import check

if TYPE_CHECKING:
    import socket
    from collections.abc import AsyncIterator, Awaitable, Iterator

    from actors import Ref, System
    from actors.testing import FaultPlan
    from actors.tubes._frontend._server_state import ServerState


@final
class Served:
    """A server that runs, with what its actors are at this moment."""

    def __init__(self, slots: int) -> None:
        self.slots = slots
        self.ref: Ref[Any]
        self.owners: dict[int, Owner] = {}
        """The living owner of each slot."""
        self.starts: list[int] = []
        """The slots whose owners have started, in order."""
        self.state: ServerState
        self.away = 0.0
        """Seconds that an owner is away after a crash."""

    def __repr__(self) -> str:
        return f"<Served by {self.slots} owners>"

    # ---------------------------------------------------------------- clients

    async def connect(self, ours: trio.abc.Stream | None = None, theirs: trio.abc.Stream | None = None) -> TubeClient:
        """A client, over a pair of streams in memory if none is given."""
        if ours is None or theirs is None:
            ours, theirs = memory_stream_pair()
        await self.ref.ask(Connect(theirs))
        return TubeClient(ours)

    async def drain(self) -> None:
        """Let it refuse new jobs."""
        await self.ref.ask(Drain())

    # ---------------------------------------------------------------- names

    def names(self, slot: int) -> Iterator[str]:
        """Names of tubes that are at this slot; with a single one, any."""
        number = 0
        while True:
            name = f"t{number}"
            if self.state.slot_of(name.encode()) == slot % self.slots:
                yield name
            number += 1

    def apart(self, count: int) -> list[str]:
        """Names of tubes, each at another slot as far as there are slots, and none at that of `default` if possible."""
        home = self.state.slot_of(b"default")
        taken: set[str] = set()
        found: list[str] = []
        for number in range(count):
            name = next(name for name in self.names(home + 1 + number) if name not in taken)
            taken.add(name)
            found.append(name)
        return found

    # ---------------------------------------------------------------- what the owners have

    def check(self) -> None:
        """What must be true of every owner's store at any moment, and of all together."""
        ids: list[int] = []
        for number, owner in self.owners.items():
            store = owner._store
            store.advance(trio.current_time())
            check(store, owner._clients.values())
            owner._settle()
            ids += store.jobs
            for name in store.tubes:
                assert self.state.slot_of(name) == number, f"{name!r} is at owner {number}, and not its own"
        assert len(ids) == len(set(ids)), "a job is at two owners"

    def jobs(self) -> dict[int, str]:
        """The state of every job."""
        return {job.id: job.state for owner in self.owners.values() for job in owner._store.jobs.values()}

    def references(self) -> dict[str, tuple[int, int]]:
        """How many use, and how many watch, each tube."""
        return {
            name.decode(): (len(tube.users), len(tube.watchers))
            for owner in self.owners.values()
            for name, tube in owner._store.tubes.items()
        }

    def check_idle(self) -> None:
        """Nobody is connected, and nothing is left of those who were."""
        self.check()
        counters = self.state.counters
        assert (counters.connections, counters.producers, counters.workers, counters.waiting) == (0, 0, 0, 0)
        assert self.state.connection_permits.value == self.state.settings.max_connections
        assert not any(owner._clients for owner in self.owners.values())
        assert set(self.jobs().values()) <= {"ready", "delayed", "buried"}


@asynccontextmanager
async def serving(
    system: System,
    slots: int = 1,
    *,
    owners: FaultPlan | None = None,
    frontends: FaultPlan | None = None,
    sessions: FaultPlan | None = None,
    name: str = "tubes",
    listen: tuple[tuple[str, int], ...] = (),
    listeners: tuple[socket.socket, ...] = (),
    **settings: Any,
) -> AsyncIterator[Served]:
    """A tube server; it ends with the block. The plans say what goes wrong in which of its actors."""
    served = Served(slots)

    class SeenOwner(Owner):
        async def started(self) -> None:
            if served.starts.count(self._slot.number):
                await trio.sleep(served.away)
            await super().started()
            served.owners[self._slot.number] = self
            served.starts.append(self._slot.number)

        async def restarting(self, cause: BaseException) -> None:
            served.owners.pop(self._slot.number, None)
            await super().restarting(cause)

    session = Session if sessions is None else sessions.wrap(Session)

    class SeenFrontend(Frontend):
        def __init__(self, state: ServerState, listeners: Any) -> None:
            super().__init__(state, listeners, session)
            served.state = state

    served.ref = await system.spawn(
        lambda: TubeServer(
            TubeSettings(slots=slots, **settings),
            listen=listen,
            listeners=listeners,
            owner=SeenOwner if owners is None else owners.wrap(SeenOwner),
            frontend=SeenFrontend if frontends is None else frontends.wrap(SeenFrontend),
        ),
        name=name,
    )
    yield served
    await served.ref.stop()


async def outcome(call: Awaitable[Any]) -> Any:
    """What a call returns, or the class of what it raises."""
    try:
        return await call
    except Exception as error:
        return type(error)


@final
class Wait:
    """A call that goes on beside the test."""

    def __init__(self) -> None:
        self.is_over = False
        self.result: Any = None


@asynccontextmanager
async def waiting(call: Awaitable[Any]) -> AsyncIterator[Wait]:
    """Let a call wait while the block runs; the block ends when the call has returned."""
    wait = Wait()

    async def run() -> None:
        wait.result = await outcome(call)
        wait.is_over = True

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        await wait_all_tasks_blocked()
        yield wait
