"""IPC encoding, connections, proxies and shared memory of the multiprocess server."""

import socket
import subprocess
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from itertools import chain
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from actors.testing import eventually
from actors.tubes._datadir._topology import new_topology
from actors.tubes._errors import JobIdsExhausted
from actors.tubes._multiprocess._ipc_connection import (
    IpcConnection,
    RequestFrame,
    pack,
    unpack_requests,
    unpack_response,
)
from actors.tubes._multiprocess._owner_proxy import OwnerProxy
from actors.tubes._multiprocess._shared_memory import (
    END,
    FAILING,
    NEEDED,
    NEXT,
    UNLIMITED,
    SharedConnectionCounters,
    SharedCounters,
    SharedIdSequences,
)
from actors.tubes._owner._messages import (
    AddWaiter,
    ClaimJob,
    Execute,
    FindBest,
    GetStats,
    Offered,
    OwnerReply,
    OwnerStats,
    RemoveWaiter,
    Served,
    StopUsing,
)
from tools.conformance import ROOT
from transport._beanstalk import Delete, Peek, Put, RefusedPut, Reserve, ReserveWithTimeout, StatsTube, Use

from ._servers import FakeSession

FAR = (2**32 - 1, 2**64 - 1)
"""The largest possible job rank."""


@pytest.mark.parametrize(
    "message",
    [
        Execute([Put(1, 2, 3, b"\0\xff"), Use(b"a"), Reserve(), ReserveWithTimeout(5), RefusedPut(b"x")], 0.5),
        Execute([]), StopUsing(), FindBest(True), FindBest(False), ClaimJob(FAR), ClaimJob((0, 0)), AddWaiter(7),
        RemoveWaiter(), GetStats(),
    ],
)  # fmt: skip
def test_ipc_request_round_trip(message: Any) -> None:
    frame = RequestFrame([(1, 2**62, message)], [7])
    assert unpack_requests(pack(frame)) == frame


@pytest.mark.parametrize(
    "message",
    [
        OwnerReply(1, [b"FOUND 1\r\n", b""]),
        OwnerReply(2**60, [], True, True, FAR, True, kind="dismissed"),
        OwnerReply(1, [], stats=OwnerStats(((1, b"default"), (2, b"a")), ready=5, written=2**40)),
        Served(b"DEADLINE_SOON\r\n"),
        Offered(1, 2),
        Offered(1, 2, FAR),
    ],
)
def test_ipc_response_round_trip(message: Any) -> None:
    assert unpack_response(pack((3, message))) == (3, message)


@pytest.fixture
def board(tmp_path: Path) -> Iterator[SharedCounters]:
    board = SharedCounters(tmp_path, 2, create=True)
    board.numbers[NEXT], board.numbers[END] = 1, UNLIMITED
    yield board
    board.close()


TAKE = """
import sys
from pathlib import Path
from types import SimpleNamespace
from actors.tubes._multiprocess._shared_memory import SharedCounters, SharedIdSequences
numbers = SharedIdSequences(SharedCounters(Path(sys.argv[1]), 2))
print(*[numbers.job() for _ in range(3000)])
"""


@pytest.mark.system
def test_ids_are_unique_and_consecutive_across_processes(board: SharedCounters, tmp_path: Path) -> None:
    command = [sys.executable, "-c", TAKE, str(tmp_path)]
    takers = [subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) for _ in range(3)]
    found = [[int(word) for word in taker.communicate()[0].split()] for taker in takers]
    assert all(ids == sorted(ids) for ids in found)
    assert sorted(chain.from_iterable(found)) == [*range(1, 9001)]


def test_unused_ids_are_returned(board: SharedCounters) -> None:
    one, other = SharedIdSequences(board), SharedIdSequences(board)
    assert one.has(5)
    assert (one.job(), other.job()) == (1, 6)
    one.return_unused()
    assert [one.job(), one.job(), other.job()] == [2, 3, 7]
    assert other.has(3)
    other.return_unused()
    assert [one.job(), one.job(), one.job(), other.job()] == [4, 5, 8, 9]


async def test_owner_requests_and_waits_for_more_ids(board: SharedCounters) -> None:
    numbers, shared = SharedIdSequences(board), board.numbers
    shared[END] = 3
    assert [numbers.job(), numbers.job()] == [1, 2]
    with pytest.raises(JobIdsExhausted):
        numbers.job()
    results: list[bool] = []

    async def make() -> None:
        results.append(await numbers.wait_for_ids(5))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(make)
        await eventually(lambda: shared[NEEDED] == 5)
        await trio.lowlevel.wait_readable(board.wakeup_fd)  # the main process is woken
        shared[END] = 8
    shared[FAILING] = 1
    assert [*results, await numbers.wait_for_ids(50), numbers.job()] == [True, False, 3]


def test_counters_are_summed_and_survive_frontend_restarts(board: SharedCounters) -> None:
    one, two = SharedConnectionCounters(board.frontend(0)), SharedConnectionCounters(board.frontend(1))
    one.count([Put(0, 0, 0, b""), RefusedPut(b""), Delete(1)])
    two.count([Put(0, 0, 0, b"")])
    one.connections += 3
    two.connections += 2
    one.total_connections += 3
    again = SharedConnectionCounters(board.frontend(0))
    again.begin()
    total = board.total_counters()
    assert dict(total.stats())["cmd-put"] == 3
    assert (total.connections, total.total_connections) == (2, 3)


async def test_frames_of_any_size_arrive_in_order() -> None:
    """Both sides write more than the socket buffers hold."""
    here, there = map(IpcConnection, socket.socketpair())
    letters = [bytes([number % 251]) * (number**7 % 5003) for number in range(2000)]
    letters[100] = bytes(3_000_000)
    answers: list[bytes] = []

    def take(letter: bytes) -> None:
        answers.append(letter)
        if len(answers) == len(letters):
            here.hang_up()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(here.run, take)
        nursery.start_soon(there.run, lambda letter: there.post(letter[:1000], letter[1000:]) and None)
        for letter in letters:
            here.post(letter)
            if not letter:
                await trio.lowlevel.checkpoint()
    assert answers == letters
    assert here.left == here.posted == len(letters)


async def test_connection_tracks_unsent_frames() -> None:
    one, other = socket.socketpair()
    line = IpcConnection(one)
    line.post(b"gone")
    other.close()
    with trio.fail_after(10):
        await line.run(lambda letter: None)
    assert (line.posted, line.left) == (1, 0)


@asynccontextmanager
async def owner_port(place: Path) -> AsyncGenerator[tuple[OwnerProxy, Callable[[], Awaitable[socket.socket]]]]:
    """Provide an owner proxy and a way to accept its next connection."""
    plan: Any = SimpleNamespace(folder=place, topology=new_topology(1))
    port = OwnerProxy(plan, 0)
    with socket.socket(socket.AF_UNIX) as door:
        door.bind(str(place / "owner-0"))
        door.listen(1)
        listener = trio.socket.from_stdlib_socket(door)

        async def accept() -> socket.socket:
            return socket.socket(fileno=(await listener.accept())[0].detach())

        async with trio.open_nursery() as nursery:
            nursery.start_soon(port.run)
            with trio.fail_after(10):
                yield port, accept
            nursery.cancel_scope.cancel()


async def owner(connection: socket.socket, answer: OwnerReply | None) -> None:
    """Complete the handshake and send a fixed reply to each request or, without one, disconnect at the first."""
    line = IpcConnection(connection)

    def take(letter: bytes) -> None:
        if not line.posted:
            line.post(letter)
        elif answer is None:
            line.hang_up()
        else:
            for number, _, _ in unpack_requests(letter).requests:
                line.post(pack((number, answer)))

    await line.run(take)


async def test_proxy_waits_for_a_completed_handshake(tmp_path: Path) -> None:
    """The previous owner exits before the handshake."""
    figures = OwnerStats(((1, b"default"),))
    async with owner_port(tmp_path) as (port, accept), trio.open_nursery() as nursery:
        found: list[Any] = []

        async def ask() -> None:
            found.append((await FakeSession().ask(port, 0, GetStats())).stats)

        nursery.start_soon(ask)
        (await accept()).close()
        nursery.start_soon(owner, await accept(), OwnerReply(1, [], stats=figures))
        await eventually(lambda: found == [figures])
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("question", "is_repeated"),
    [
        (Execute([Peek(1), StatsTube(b"default")]), True),
        (Execute([Peek(1), Delete(1)]), False),
        (Execute([Put(0, 0, 1, b"")]), False),
        (StopUsing(), True),
        (ClaimJob((0, 5)), False),
        (RemoveWaiter(), False),  # the dead owner may have served the session
    ],
)
async def test_only_idempotent_requests_are_retried(tmp_path: Path, question: Any, is_repeated: bool) -> None:
    """The first owner exits with the request in flight."""
    answer = OwnerReply(1, [b"OK\r\n"])
    async with owner_port(tmp_path) as (port, accept), trio.open_nursery() as nursery:

        async def owners() -> None:
            await owner(await accept(), None)
            await owner(await accept(), answer)

        nursery.start_soon(owners)
        found = await FakeSession().ask(port, 1, question)
        assert (found.kind, found.replies) == (("done", answer.replies) if is_repeated else ("lost", []))
        nursery.cancel_scope.cancel()
