"""An in-process tube server for tests, with in-memory clients and access to the owners' state."""

import socket
from collections.abc import AsyncIterator, Awaitable, Iterator
from contextlib import asynccontextmanager
from math import inf
from pathlib import Path
from typing import Any, final

import trio
from trio.testing import memory_stream_pair, wait_all_tasks_blocked

from actors import Ref, System
from actors.testing import FaultPlan, InjectedCrash, eventually
from actors.tubes import Connect, Drain, TubeClient, TubeServer, TubeSettings
from actors.tubes._frontend._frontend import Frontend
from actors.tubes._frontend._server_state import ServerState
from actors.tubes._frontend._session_task import SessionTask
from actors.tubes._owner._owner import Owner
from tests.actors.tubes._invariants import check


@final
class Served:
    """A running server and its current actors."""

    def __init__(self, slots: int) -> None:
        self.slots = slots
        self.ref: Ref[Any]
        self.owners: dict[int, Owner] = {}
        """The current owner of each slot."""
        self.starts: list[int] = []
        """The slots whose owners have started, in order."""
        self.state: ServerState
        self.away = 0.0
        """Seconds that an owner stays down after a crash."""

    def __repr__(self) -> str:
        return f"<Served by {self.slots} owners>"

    # -- clients

    async def connect(self, ours: trio.abc.Stream | None = None, theirs: trio.abc.Stream | None = None) -> TubeClient:
        """Connect a client, by default over in-memory streams."""
        if ours is None or theirs is None:
            ours, theirs = memory_stream_pair()
        await self.ref.ask(Connect(theirs))
        return TubeClient(ours)

    async def drain(self) -> None:
        """Enter drain mode."""
        await self.ref.ask(Drain())

    # -- names

    def names(self, slot: int) -> Iterator[str]:
        """Return tube names that map to the slot. With one slot, any name does."""
        number = 0
        while True:
            name = f"t{number}"
            if self.state.slot_of(name.encode()) == slot % self.slots:
                yield name
            number += 1

    def apart(self, count: int) -> list[str]:
        """Return tube names in distinct slots, avoiding that of `default`, as far as the slot count allows."""
        home = self.state.slot_of(b"default")
        taken: set[str] = set()
        found: list[str] = []
        for number in range(count):
            name = next(name for name in self.names(home + 1 + number) if name not in taken)
            taken.add(name)
            found.append(name)
        return found

    # -- owner state

    def check(self) -> None:
        """Check the invariants of each store and across stores."""
        ids: list[int] = []
        for number, owner in self.owners.items():
            store = owner._store
            store.advance(trio.current_time())
            check(store, owner._clients.values())
            owner._notify_clients()
            ids += store.jobs
            for name in store.tubes:
                assert self.state.slot_of(name) == number, f"{name!r} is at owner {number}, and not its own"
        assert len(ids) == len(set(ids)), "a job has two owners"

    def jobs(self) -> dict[int, str]:
        """Return the state of every job."""
        return {job.id: job.state for owner in self.owners.values() for job in owner._store.jobs.values()}

    def references(self) -> dict[str, tuple[int, int]]:
        """Return each tube's user and watcher counts."""
        return {
            name.decode(): (len(tube.users), len(tube.watchers))
            for owner in self.owners.values()
            for name, tube in owner._store.tubes.items()
        }

    def check_idle(self) -> None:
        """Check that no connections or client state remain."""
        self.check()
        counters = self.state.counters
        assert (counters.connections, counters.producers, counters.workers, counters.waiting) == (0, 0, 0, 0)
        assert self.state.connection_permits.value == self.state.settings.max_connections
        assert not any(owner._clients for owner in self.owners.values())
        assert set(self.jobs().values()) <= {"ready", "delayed", "buried"}


def with_faults(plan: FaultPlan) -> type[SessionTask]:
    """Return a class of sessions that crash or pause when they get an event from an owner."""

    class FaultyTask(SessionTask):
        def next_event(self, deadline=inf):
            event = yield from super().next_event(deadline)
            fault = None if event is None else plan.decide("session", event)
            if fault is not None:
                if fault.kind == "crash":
                    raise InjectedCrash(fault.path, event, fault.number)
                yield from self.wait("output", trio.current_time() + fault.seconds)  # no write is in flight
            return event

    return FaultyTask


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
    standalone: bool = False,
    directory: Path | None = None,
    **settings: Any,
) -> AsyncIterator[Served]:
    """Run a tube server for the block, with fault plans for its actors. `tenure tubes -f 50` is `standalone`."""
    if standalone:
        settings.setdefault("sync", 0.05)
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

    session = SessionTask if sessions is None else with_faults(sessions)

    class SeenFrontend(Frontend):
        owns_thread = standalone

        def __init__(self, state: ServerState, listeners: Any) -> None:
            super().__init__(state, listeners, session)
            served.state = state

    served.ref = await system.spawn(
        lambda: TubeServer(
            TubeSettings(slots=slots, directory=directory, **settings),
            listen=listen,
            listeners=listeners,
            owner=SeenOwner if owners is None else owners.wrap(SeenOwner),
            frontend=SeenFrontend if frontends is None else frontends.wrap(SeenFrontend),
        ),
        name=name,
    )
    yield served
    await served.ref.stop()


class CrashingConnect(Connect):
    """A `Connect` request that crashes the frontend."""


class FakeSession:
    """A session that records the replies of an owner."""

    def __init__(self) -> None:
        self.alive = True
        self.replies: list[Any] = []

    def reply(self, answer) -> None:
        self.replies.append(answer)

    def notify(self, event) -> None:
        pass

    async def ask(self, channel, generation, request):
        channel.requests.append((self, generation, request))
        channel.flush()
        await eventually(lambda: self.replies, within=60)
        return self.replies.pop()


async def outcome(call: Awaitable[Any]) -> Any:
    """Return a call's result, or the class of its exception."""
    try:
        return await call
    except Exception as error:
        return type(error)


@final
class Wait:
    """A call that runs in the background."""

    def __init__(self) -> None:
        self.is_over = False
        self.result: Any = None


@asynccontextmanager
async def waiting(call: Awaitable[Any]) -> AsyncIterator[Wait]:
    """Run a call in the background during the block, and wait for it at the end."""
    wait = Wait()

    async def run() -> None:
        wait.result = await outcome(call)
        wait.is_over = True

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        await wait_all_tasks_blocked()
        yield wait
