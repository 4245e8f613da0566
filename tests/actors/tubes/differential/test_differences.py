"""Each documented difference from beanstalkd occurs as described."""

from pathlib import Path

import pytest
import trio

from actors.testing import eventually
from actors.tubes import TubeClient
from tests.actors.tubes._oracle import split_replies

from ._conversations import say_all
from ._differences import LINES, REPLIES, Line, differs
from ._servers import Server, running


@pytest.mark.parametrize("line", LINES, ids=[line.said[:24].decode() for line in LINES])
async def test_lines(server: Server, kind: str, line: Line) -> None:
    assert differs(line.said)
    async with await server.connect() as stream:
        heard = split_replies(await say_all(stream, [line.said]))
    assert tuple(heard) == (line.beanstalkd if kind == "beanstalkd" else line.tenure)


async def test_a_malformed_pause_is_not_counted(server: Server, kind: str) -> None:
    client = await server.client()
    await client.exchange(b"pause-tube -x 0\r\n")
    assert (await client.stats())["cmd-pause-tube"] == (1 if kind == "beanstalkd" else 0)


async def test_ids(server: Server, kind: str) -> None:
    client, slow = await server.client(), await server.client()
    await client.exchange(b"put 0 0 9 0\r\nxx")
    assert await client.put(b"") == (2 if kind == "beanstalkd" else 1)
    await client.delete(2 if kind == "beanstalkd" else 1)
    await slow.exchange(b"put 0 0 9 4\r\nsl", 0)
    await eventually(lambda: two_produce(client))
    await client.put(b"fast", priority=0)
    await slow.exchange(b"ow\r\n")
    assert (await client.reserve()).body == (b"slow" if kind == "beanstalkd" else b"fast")


async def two_produce(client: TubeClient) -> bool:
    return (await client.stats())["current-producers"] == 2


async def test_quotes(server: Server, kind: str) -> None:
    (reply,) = await (await server.client()).exchange(b"stats-tube default\r\n")
    assert (b"\nname: default\n" if kind == "beanstalkd" else b'\nname: "default"\n') in reply


async def test_lists(server: Server, kind: str) -> None:
    client = await server.client()
    for name in ("a", "b"):
        await client.watch(name)
    await client.ignore("default")
    assert await client.list_tubes_watched() == (["b", "a"] if kind == "beanstalkd" else ["a", "b"])


async def test_delays(server: Server, kind: str) -> None:
    client = await server.client()
    await client.put(b"")
    await client.reserve()
    await client.exchange(b"put 0 100 9 0\r\n\r\nrelease 1 0 100\r\n", 2)
    assert (await client.peek_delayed()).id == (2 if kind == "beanstalkd" else 1)


async def test_waiting(server: Server, kind: str) -> None:
    clients = [await server.client() for _ in range(4)]
    producer = await server.client()
    served: list[int] = []

    async def reserve(number: int) -> None:
        await clients[number].reserve()
        served.append(number)

    async def is_so(waiting: int) -> bool:
        return (await producer.stats())["current-waiting"] == waiting and len(served) == 4 - waiting

    async with trio.open_nursery() as nursery:
        for number in range(4):
            nursery.start_soon(reserve, number)
            await eventually(lambda count=number + 1: _waits(producer, count))
        for left in (3, 2, 1, 0):
            await producer.put(b"")
            await eventually(lambda left=left: is_so(left))
    assert served == ([0, 1, 3, 2] if kind == "beanstalkd" else [0, 1, 2, 3])


async def _waits(client: TubeClient, count: int) -> bool:
    return (await client.stats())["current-waiting"] == count


async def test_expiry(server: Server, kind: str) -> None:
    """Reservations of many idle workers expire."""
    observer = await server.client()
    if kind != "beanstalkd":
        await _reserve_and_idle(server)
        await eventually(lambda: _are_back(observer), within=60)
        return
    await observer.watch("empty")
    await observer.ignore("default")
    for _ in range(6):  # Whether beanstalkd forgets a reservation depends on timing.
        await _reserve_and_idle(server)
        # The server's own timer shows that every reservation is overdue.
        assert await observer.exchange(b"reserve-with-timeout 2\r\n") == [b"TIMED_OUT\r\n"]
        if overdue := (await observer.stats())["current-jobs-reserved"]:
            break
    assert overdue


async def _reserve_and_idle(server: Server) -> None:
    for _ in range(100):
        client = await server.client()
        await client.put(b"", ttr=1)
        await client.reserve()


async def _are_back(observer: TubeClient) -> bool:
    return (await observer.stats())["job-timeouts"] == 100


def test_every_difference_has_a_test() -> None:
    assert all(f"test_{name}" in globals() for name in REPLIES)


async def test_persisted_state(kind: str, tmp_path: Path) -> None:
    """Compare recovery of release values, burial order, maximum-size jobs and the ID sequence."""
    is_reference = kind == "beanstalkd"
    async with running(kind, directory=tmp_path) as server:
        client = await server.client()
        for _ in range(3):
            await client.put(b"", priority=5)
        await client.reserve_job(3)
        await client.release(3, priority=1)
        for number in (2, 1):
            await client.reserve_job(number)
            await client.bury(number)
        await client.put(bytes(65535))
        await client.put(b"behind")
    async with running(kind, directory=tmp_path) as server:
        client = await server.client()
        assert (await client.stats_job(3))["pri"] == (5 if is_reference else 1)
        assert (await client.peek_buried()).id == (1 if is_reference else 2)
        found = await client.exchange(b"peek 5\r\n")
        assert found == [b"NOT_FOUND\r\n" if is_reference else b"FOUND 5 6\r\nbehind\r\n"]
        for number in range(1, 6):
            await client.exchange(b"delete %d\r\n" % number)
    for _ in range(3):
        async with running(kind, directory=tmp_path):
            pass
    async with running(kind, directory=tmp_path) as server:
        assert await (await server.client()).put(b"") == (1 if is_reference else 6)
