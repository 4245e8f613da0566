"""`tenure tubes --processes`, including recovery from killed owner and frontend processes."""

import os
import random
import signal
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import attrs
import pytest
import trio

from actors.testing import eventually
from actors.tubes import TubeClient, TubeDisconnected, TubeDraining, TubeNotFound, TubeRefused, TubesError, TubeTimedOut
from actors.tubes._datadir._directory import inspect_directory, lock_slot
from actors.tubes._multiprocess._ipc_connection import IpcConnection
from lifecycle import LocalFiles

from ._programs import LONGEST, Program, children_of, running
from ._servers import outcome

SLOTS = 2


@attrs.frozen
class ProcessGroup:
    """A server in several processes."""

    program: Program
    directory: Path
    clients: list[TubeClient] = attrs.field(factory=list)

    def pid(self, name: str) -> int:
        """Return a child's process ID, or 0 while it is down."""
        return children_of(self.program.process.pid).get(name, 0)

    async def kill(self, name: str) -> int:
        """Kill a child and return its process ID."""
        pid = self.pid(name)
        os.kill(pid, signal.SIGKILL)
        await eventually(lambda: self.pid(name) != pid, within=LONGEST)
        return pid

    async def connect(self) -> TubeClient:
        """Connect a client that is closed at the end of the test."""
        client = await self.program.connect()
        self.clients.append(client)
        return client

    async def connect_to(self, name: str) -> TubeClient:
        """Connect a client to a specific frontend."""
        children = children_of(self.program.process.pid)
        others = [pid for other, pid in children.items() if other.startswith("frontend") and other != name]
        for pid in others:
            os.kill(pid, signal.SIGSTOP)
        try:
            with trio.fail_after(LONGEST):
                client = await self.connect()
                assert (await client.stats())["pid"] == self.program.process.pid
        finally:
            for pid in others:
                os.kill(pid, signal.SIGCONT)
        return client

    def names(self) -> list[str]:
        """Return one tube name per slot, other than `default`."""
        topology = inspect_directory(LocalFiles(), self.directory)
        assert topology is not None
        found = {topology.slot_of(b"t%d" % number): f"t{number}" for number in range(100)}
        return [found[slot] for slot in range(SLOTS)]


@asynccontextmanager
async def family(directory: Path, frontends: int = 1, *options: str) -> AsyncIterator[ProcessGroup]:
    async with running("--slots", SLOTS, "--processes", frontends, "-b", directory, "-f0", *options) as program:
        async with await program.connect() as client:
            await client.stats()
        server = ProcessGroup(program, directory)
        try:
            yield server
        finally:
            for client in server.clients:
                await client.aclose()
        pids = children_of(program.process.pid).values()
        status, errors = await program.end()
        assert status == 0, errors
        tracebacks = errors.count("Traceback") + errors.count("same traceback as")
        assert tracebacks == errors.count("crashed: ProcessDied"), errors
        assert not any(map(_exists, pids))


def _exists(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    (tmp_path / "data").mkdir()
    return tmp_path / "data"


@pytest.mark.row("tubes:C3")
@pytest.mark.row("tubes:C4")
@pytest.mark.row("tubes:H2")
@pytest.mark.row("tubes:H11")
@pytest.mark.row("tubes:S2")
async def test_killed_owner_recovers_while_others_keep_serving(directory: Path) -> None:
    async with family(directory) as server, trio.open_nursery() as nursery:
        one, two = server.names()
        connect = server.connect
        holder, other, waiter, stranger = [await connect() for _ in range(4)]
        await holder.use(one)
        await holder.watch(one)
        job = await holder.put(b"held")
        kept = await holder.put(b"kept", priority=2**31)
        assert (await holder.reserve(0)).id == job
        await waiter.watch(two)
        await waiter.watch("wanted")
        got: list[Any] = []

        async def wait() -> None:
            got.append(await waiter.reserve(int(LONGEST)))

        nursery.start_soon(wait)
        await eventually(lambda: _waits(other), within=LONGEST)

        found: list[Any] = []

        async def peek() -> None:
            found.append((await stranger.peek(kept)).body)

        pid = await server.kill("owner-0")
        nursery.start_soon(peek)
        await other.use(two)
        fast = await other.put(b"fast")  # its owner has not noticed
        await eventually(lambda: server.pid("owner-0") not in (0, pid), within=LONGEST)
        await eventually(lambda: found == [b"kept"], within=LONGEST)
        await eventually(lambda: [each.id for each in got] == [fast], within=LONGEST)
        assert await outcome(holder.touch(job)) is TubeDisconnected
        await other.watch(one)
        assert (await other.reserve(0)).body == b"held"
        with pytest.raises(TubesError, match="is in use by") as taken:
            lock_slot(LocalFiles(), server.directory, 0)
        assert f"in use by process {server.pid('owner-0')}." in str(taken.value)
        await other.delete(job)
        assert await outcome(other.delete(job)) is TubeNotFound
    async with family(directory) as server, await server.program.connect() as client:
        assert await client.put(b"") == fast + 1  # a clean shutdown leaves no gap
        assert (await client.peek(kept)).body == b"kept"


async def _connections(client: TubeClient, number: int) -> bool:
    return bool((await client.stats())["current-connections"] == number)


async def _is_draining(client: TubeClient) -> bool:
    return (await client.stats())["draining"] == "true"


async def _waits(client: TubeClient) -> bool:
    return bool((await client.stats())["current-waiting"])


@pytest.mark.row("tubes:A7")
@pytest.mark.row("tubes:H6")
@pytest.mark.row("tubes:H11")
async def test_killed_frontend_affects_only_its_own_clients(directory: Path) -> None:
    async with family(directory, 2) as server:
        one, two = server.names()
        mine, other = await server.connect_to("frontend-0"), await server.connect_to("frontend-1")
        for client in (mine, other):
            for tube in (one, two):
                await client.use(tube)
                await client.watch(tube)
                await client.put(b"", ttr=3600)
        held = [(await client.reserve(0)).id for client in (mine, mine, other)]
        puts = (await other.stats())["cmd-put"]
        pid = await server.kill("frontend-0")
        assert await outcome(mine.list_tube_used()) is TubeDisconnected
        back = [(await other.reserve(int(LONGEST))).id for _ in range(3)]  # includes jobs that were never reserved
        assert set(held[:2]) < set(back)
        assert (await other.stats_tube(one))["current-using"] == 0
        assert (await other.stats_job(held[2]))["state"] == "reserved"
        await eventually(lambda: server.pid("frontend-0") not in (0, pid), within=LONGEST)
        async with await server.connect_to("frontend-0") as client:
            await eventually(lambda: _connections(client, 2), within=LONGEST)
            assert (await client.stats())["cmd-put"] == puts
            await client.use(one)
            server.program.process.send_signal(signal.SIGUSR1)
            await eventually(lambda: _is_draining(other), within=LONGEST)
            assert [await outcome(each.put(b"")) for each in (client, other)] == [TubeDraining, TubeDraining]
        for job in (held[2], *back):
            await other.delete(job)


@pytest.mark.row("tubes:S1")
async def test_frontends_that_create_a_tube_at_the_same_time_share_it(directory: Path) -> None:
    async with family(directory, 2) as server:
        user, watcher = await server.connect_to("frontend-0"), await server.connect_to("frontend-1")
        for number in range(30):
            name = f"fresh{number}"
            async with trio.open_nursery() as nursery:
                nursery.start_soon(user.use, name)
                nursery.start_soon(watcher.watch, name)
            figures = await user.stats_tube(name)
            assert (figures["current-using"], figures["current-watching"]) == (1, 1)
            job = await user.put(b"")
            assert (await watcher.reserve(int(LONGEST))).id == job
            await watcher.delete(job)
            await watcher.ignore(name)


@pytest.mark.row("tubes:H5")
async def test_a_put_that_races_a_reserve_timeout_is_delivered_or_stays_ready(directory: Path) -> None:
    async with family(directory, 2) as server:
        dice = random.Random(0)

        async def race(number: int) -> None:
            """Make a reserve timeout coincide with a put."""
            name = f"race{number}"
            producer, worker = await server.connect(), await server.connect()
            await producer.use(name)
            await worker.watch(name)
            for _ in range(3):
                results: list[Any] = []

                async def reserve(results: list[Any] = results) -> None:
                    results.append(await outcome(worker.reserve(1)))

                async with trio.open_nursery() as nursery:
                    nursery.start_soon(reserve)
                    await trio.sleep(dice.uniform(0.9, 1.1))
                    job = await producer.put(b"", ttr=3600)
                state = (await producer.stats_job(job))["state"]
                assert state == ("ready" if results[0] is TubeTimedOut else "reserved")
                await worker.delete(job)

        async with trio.open_nursery() as nursery:
            for number in range(10):
                nursery.start_soon(race, number)


async def test_owners_that_need_many_ids_at_the_same_time_get_them_without_a_gap(directory: Path) -> None:
    """The owners need more IDs than one reserved block holds."""
    async with family(directory, 2) as server:
        found: list[int] = []

        async def put(name: str) -> None:
            client = await server.connect()
            await client.use(name)
            for _ in range(4):
                replies = await client.exchange(b"put 0 0 9 1\r\nx\r\n" * 250, 250)
                found.extend(int(reply.removeprefix(b"INSERTED ")) for reply in replies)

        async with trio.open_nursery() as nursery:
            for number in range(12):
                nursery.start_soon(put, f"t{number}")
        assert sorted(found) == [*range(1, 12_001)]


@pytest.mark.row("tubes:C5")
async def test_handshake_rejects_a_different_topology(directory: Path) -> None:
    async with family(directory) as server:
        folder = ipc_directory(server.pid("owner-0"))
        topology = inspect_directory(LocalFiles(), server.directory)
        assert topology is not None
        for fingerprint, is_right in ((b"another", False), (topology.fingerprint, True)):
            told: list[bytes] = []
            with trio.fail_after(LONGEST), socket.socket(socket.AF_UNIX) as connection:
                connection.connect(str(folder / "owner-0"))
                line = IpcConnection(connection)
                line.post(fingerprint)

                def take(letter: bytes, line: IpcConnection = line, told: list[bytes] = told) -> None:
                    told.append(letter)
                    line.hang_up()

                await line.run(take)
            assert told == [fingerprint] * is_right


def ipc_directory(owner: int) -> Path:
    """Return the directory of the process's IPC socket."""
    sockets = {os.readlink(link) for link in Path(f"/proc/{owner}/fd").iterdir()}
    lines = [line.split() for line in Path("/proc/net/unix").read_text().splitlines()]
    (folder,) = {Path(line[7]).parent for line in lines if len(line) > 7 and f"socket:[{line[6]}]" in sockets}
    return folder


async def test_client_state_and_limits_survive_a_killed_owner(directory: Path) -> None:
    async with family(directory, 1, "--max-memory", "2000", "--max-reserves", "1") as server:
        one, two = server.names()
        idle, other = await server.connect(), await server.connect()
        await idle.use(one)
        await idle.watch(one)
        await idle.pause_tube(one, 1000)
        await other.use(two)
        job = await other.put(bytes(1000))
        await other.pause_tube(two, 1000)
        await other.pause_tube(two, 0)
        for owner in ("owner-0", "owner-1"):
            await server.kill(owner)
        os.kill(server.pid("frontend-0"), signal.SIGUSR1)  # only the main process acts on it
        stats = await other.stats_tube(one)
        assert (stats["current-using"], stats["current-watching"], stats["pause"]) == (1, 1, 1000)
        assert 800 < stats["pause-time-left"] < 1000
        assert (await other.stats_tube(two))["pause"] == 0
        with pytest.raises(TubeRefused, match="OUT_OF_MEMORY"):
            await idle.put(bytes(1000))
        await other.reserve_job(job)
        await other.release(job)
        assert (await other.peek_buried()).id == job
        await other.delete(job)
        await idle.put(bytes(1000))
        assert await outcome(idle.reserve(0)) is TubeTimedOut
