"""Tube lifetime, user and watcher counts, listings and statistics."""

import pytest
import trio
from trio.testing import memory_stream_pair, wait_all_tasks_blocked

from actors import System
from actors.testing import simulated
from actors.tubes import TubeClient, TubeNotFound, TubeNotIgnored
from tests._scale import scaled

from ._servers import Served, outcome, serving, waiting

# -- tube lifetime


@pytest.mark.row("tubes:T5")
@pytest.mark.parametrize("last", ["ready", "delayed", "reserved", "buried", "use", "watch", "waiting"])
async def test_tube_exists_while_it_has_jobs_or_clients(served: Served, last: str) -> None:
    tube = served.apart(1)[0]
    client, other = await served.connect(), await served.connect()
    await client.use(tube)
    if last in ("watch", "waiting"):
        await client.watch(tube)
        await client.use("default")
        if last == "waiting":
            await client.exchange(b"reserve\r\n", 0)
    elif last != "use":
        await client.put(b"", delay=60 * (last == "delayed"))
        await client.use("default")
        if last in ("reserved", "buried"):
            await client.reserve_job(1)
        if last == "buried":
            await client.bury(1)
    await wait_all_tasks_blocked()
    assert (await other.stats_tube(tube))["name"] == tube

    if last in ("use", "watch", "waiting"):
        await client.aclose()
        await wait_all_tasks_blocked()
    else:
        await client.delete(1)
    assert await outcome(other.stats_tube(tube)) is TubeNotFound
    assert await other.list_tubes() == ["default"]


@pytest.mark.row("tubes:A4")
async def test_a_reserved_job_keeps_its_tube_when_everybody_has_left_it(served: Served) -> None:
    tube = served.apart(1)[0]
    producer, worker = await served.connect(), await served.connect()
    await producer.use(tube)
    await worker.watch(tube)
    await producer.put(b"")
    await worker.reserve()
    await producer.aclose()
    await worker.ignore(tube)
    await wait_all_tasks_blocked()
    figures = await worker.stats_tube(tube)
    assert (figures["current-jobs-reserved"], figures["current-using"], figures["current-watching"]) == (1, 0, 0)
    await worker.delete(1)
    assert await outcome(worker.stats_tube(tube)) is TubeNotFound


@pytest.mark.row("tubes:A5")
async def test_recreated_tube_has_fresh_state_and_the_same_slot(served: Served) -> None:
    tube = served.apart(1)[0]
    slot = served.state.slot_of(tube.encode())
    for _ in range(2):
        client = await served.connect()
        await client.use(tube)
        assert tube.encode() in served.owners[slot]._store.tubes
        figures = await client.stats_tube(tube)
        assert (figures["total-jobs"], figures["cmd-delete"], figures["cmd-pause-tube"]) == (0, 0, 0)
        number = await client.put(b"")
        await client.delete(number)
        await client.pause_tube(tube, 9)
        await client.aclose()
        await wait_all_tasks_blocked()
        assert tube.encode() not in served.owners[slot]._store.tubes


async def test_using_the_same_tube_again_changes_nothing(served: Served) -> None:
    tube = served.apart(1)[0]
    client = await served.connect()
    await client.use(tube)
    await client.pause_tube(tube, 60)
    await client.delete(await client.put(b""))
    await client.use(tube)
    figures = await client.stats_tube(tube)
    assert (figures["total-jobs"], figures["cmd-delete"], figures["pause"]) == (1, 1, 60)


@pytest.mark.row("tubes:T2")
@pytest.mark.row("tubes:A3")
async def test_only_use_and_watch_create_tubes(served: Served) -> None:
    client = await served.connect()
    for number in range(50):
        name = f"nosuch{number}"
        assert await outcome(client.stats_tube(name)) is TubeNotFound
        assert await outcome(client.pause_tube(name, 1)) is TubeNotFound
        assert await client.ignore(name) == 1
    for call in (client.peek_ready(), client.peek_delayed(), client.peek_buried(), client.peek(7)):
        assert await outcome(call) is TubeNotFound
    assert await client.kick(5) == 0
    assert served.references() == {"default": (1, 1)}


@pytest.mark.row("tubes:T3")
async def test_each_tube_exists_in_one_slot(served: Served) -> None:
    clients = [await served.connect() for _ in range(2)]
    names = [f"name{number}" for number in range(200)]
    for number, name in enumerate(names):
        await clients[number % 2].watch(name)
        await clients[1 - number % 2].watch(name)
    listed = await clients[0].list_tubes()
    assert listed == ["default", *names]
    found = {slot: sorted(name.decode() for name in owner._store.tubes) for slot, owner in served.owners.items()}
    assert found == {
        slot: sorted(name for name in listed if served.state.slot_of(name.encode()) == slot) for slot in served.owners
    }
    assert len(found) == served.slots


# -- default


@pytest.mark.row("tubes:T6")
@pytest.mark.row("tubes:A6")
@pytest.mark.row("tubes:H9")
async def test_default_tube_is_shared_by_all_clients(served: Served) -> None:
    clients = [await served.connect() for _ in range(50)]
    figures = await clients[0].stats_tube("default")
    assert (figures["current-using"], figures["current-watching"]) == (50, 50)
    assert await clients[0].list_tubes() == ["default"]
    home = served.state.slot_of(b"default")
    assert [slot for slot, owner in served.owners.items() if b"default" in owner._store.tubes] == [home]

    first = clients.pop(0)
    for client in clients:
        await client.aclose()
    await wait_all_tasks_blocked()
    tube = served.apart(1)[0]
    await first.use(tube)
    await first.watch(tube)
    await first.ignore("default")
    figures = await first.stats_tube("default")
    assert (figures["current-using"], figures["current-watching"]) == (0, 0)
    assert await first.list_tubes() == ["default", tube]


# -- concurrent creation


@pytest.mark.row("tubes:S1")
@pytest.mark.row("tubes:A2")
@pytest.mark.parametrize("slots", [1, 4])
@simulated(examples=scaled(1, 4))
async def test_concurrent_creation_yields_one_tube(system: System, slots: int) -> None:
    async with serving(system, slots) as served:
        users = [await served.connect() for _ in range(8)]
        watchers = [await served.connect() for _ in range(8)]
        for number in range(5):
            name = f"emails{number}"
            async with trio.open_nursery() as nursery:
                for user, watcher in zip(users, watchers, strict=True):
                    nursery.start_soon(user.use, name)
                    nursery.start_soon(watcher.watch, name)
            figures = await users[0].stats_tube(name)
            assert (figures["current-using"], figures["current-watching"]) == (8, 8)
            assert served.references()[name] == (8, 8)
            async with waiting(watchers[0].reserve()) as wait:
                job = await users[0].put(b"")
            assert wait.result.id == job
            await watchers[0].delete(job)
        for client in [*users, *watchers]:
            await client.aclose()
        await wait_all_tasks_blocked()
        assert served.references() == {"default": (0, 0)}
        served.check_idle()


# -- lists


@pytest.mark.row("tubes:H14")
async def test_tubes_are_listed_in_creation_order(served: Served) -> None:
    client = await served.connect()
    names = served.apart(4)
    names.reverse()
    for name in names[:2]:
        await client.watch(name)
    await client.use(names[2])
    await client.watch(names[3])
    assert await client.list_tubes() == ["default", *names]
    assert await client.list_tubes_watched() == ["default", names[0], names[1], names[3]]
    assert await client.list_tube_used() == names[2]


async def test_the_last_watched_tube_cannot_be_ignored(served: Served) -> None:
    one, two = served.apart(2)
    client = await served.connect()
    assert [await client.watch(name) for name in (one, two, one)] == [2, 3, 3]
    assert [await client.ignore(name) for name in ("default", "nosuch", one, one)] == [2, 2, 1, 1]
    assert await outcome(client.ignore(two)) is TubeNotIgnored
    assert await client.list_tubes_watched() == [two]


# -- statistics


@pytest.mark.row("tubes:H8")
async def test_stats_aggregate_all_slots(served: Served) -> None:
    """Each command and each waiting client counts once, however many owners are involved."""
    one, two, three = served.apart(3)
    client, waiter, watcher = [await served.connect() for _ in range(3)]
    for tube in (one, two, three):
        await client.use(tube)
        await client.watch(tube)
        await waiter.watch(tube)
        await client.put(b"", priority=0, ttr=100)
        await client.put(b"", delay=100)
    for number in (1, 3, 5):
        assert (await client.reserve()).id == number
    await client.bury(1)
    await client.release(3)
    await client.touch(5)
    await client.peek(6)
    await outcome(client.peek(99))
    await client.peek_delayed()
    await client.kick(1)
    await client.kick_job(1)
    await client.delete(1)
    await client.pause_tube(one, 50)
    await client.pause_tube(two, 50)
    await outcome(client.stats_tube("nosuch"))
    await client.stats_job(5)
    await client.list_tubes()
    await waiter.reserve()
    await waiter.exchange(b"reserve-with-timeout 1000\r\n", 0)
    await trio.sleep(2)

    figures = await watcher.stats()
    assert {name: value for name, value in figures.items() if value and name.startswith(("c", "j", "t"))} == {
        "current-jobs-ready": 1, "current-jobs-reserved": 2, "current-jobs-delayed": 2, "cmd-put": 6, "cmd-peek": 2,
        "cmd-peek-delayed": 1, "cmd-reserve": 4, "cmd-reserve-with-timeout": 1, "cmd-delete": 1, "cmd-release": 1,
        "cmd-use": 3, "cmd-watch": 6, "cmd-bury": 1, "cmd-kick": 1, "cmd-touch": 1, "cmd-stats": 1, "cmd-stats-job": 1,
        "cmd-stats-tube": 1, "cmd-list-tubes": 1, "cmd-pause-tube": 2, "total-jobs": 6, "current-tubes": 4,
        "current-connections": 3, "current-producers": 1, "current-workers": 2, "current-waiting": 1,
        "total-connections": 3,
    }  # fmt: skip
    assert (figures["uptime"], figures["draining"], figures["binlog-current-index"]) == (2, "false", 0)
    assert [(await watcher.stats_tube(tube))["current-waiting"] for tube in (one, two, three, "default")] == [1] * 4
    figures = await watcher.stats_tube(one)
    assert (figures["pause"], figures["pause-time-left"], figures["cmd-delete"]) == (50, 48, 1)

    await waiter.aclose()
    await client.aclose()
    await wait_all_tasks_blocked()
    figures = await watcher.stats()
    assert [figures[f"current-{what}"] for what in ("connections", "producers", "workers", "waiting")] == [1, 0, 0, 0]
    assert figures["current-jobs-ready"] == 3
    assert figures["cmd-put"] == 6


@pytest.mark.row("tubes:H8")
async def test_client_reads_its_own_writes(served: Served) -> None:
    client = await served.connect()
    for number, tube in enumerate(served.apart(8), 1):
        replies = await client.exchange(f"use {tube}\r\nput 0 0 9 1\r\nx\r\nlist-tubes\r\nstats\r\n".encode(), 4)
        assert f"- {tube}\n".encode() in replies[2]
        assert b"total-jobs: %d\n" % number in replies[3]


async def test_partial_put_creates_no_job(served: Served) -> None:
    ours, theirs = memory_stream_pair()
    client: TubeClient = await served.connect(ours, theirs)
    other = await served.connect()
    await client.exchange(b"put 0 0 9 10\r\n12345", 0)
    await wait_all_tasks_blocked()
    figures = await other.stats()
    assert (figures["total-jobs"], figures["current-producers"]) == (0, 1)
    await client.aclose()
    await wait_all_tasks_blocked()
    figures = await other.stats()
    assert (figures["total-jobs"], figures["current-producers"]) == (0, 0)
