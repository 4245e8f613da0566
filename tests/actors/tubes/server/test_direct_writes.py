"""A process that runs nothing but tubes writes small groups in its event loop. No other process does."""

from signal import SIGKILL, SIGTERM

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, Request, handles
from actors.testing import eventually, open_test_system
from actors.tubes import (
    GetAddresses,
    LogFailed,
    TubeClient,
    TubeDisconnected,
    TubeJob,
    TubeNotFound,
    TubeServer,
    TubeSettings,
)

from ._programs import LONGEST, running
from ._servers import outcome, serving, waiting
from ._watched_disk import WatchedDisk

ARRANGEMENTS = pytest.mark.parametrize("flags", [(), ("--processes",)], ids=["one process", "processes"])


@pytest.fixture
def data(tmp_path):
    (tmp_path / "data").mkdir()
    return tmp_path / "data"


@pytest.fixture
def disk(tmp_path, monkeypatch):
    disk = WatchedDisk(tmp_path)
    disk.install(monkeypatch.setattr)
    yield disk
    disk.resume()


async def start_segment(client, disk):
    """Make the first write to a segment, which always runs in a thread."""
    await client.delete(await client.put(b"first"))
    disk.take_calls()


def writes(disk):
    return [call for call in disk.take_calls() if call.endswith("write")]


# -- in an application


@attrs.frozen
class Ping(Request[str]):
    pass


class Neighbor(Actor[Ping]):
    @handles(Ping)
    def ping(self, msg: Ping) -> str:
        return "pong"


async def test_other_actors_of_an_application_run_while_the_disk_hangs(data, disk):
    async with open_test_system() as system:
        neighbor = await system.spawn(Neighbor)
        server = await system.spawn(lambda: TubeServer(TubeSettings(directory=data), listen=[("127.0.0.1", 0)]))
        async with await TubeClient.connect(*await server.ask(GetAddresses())) as client:
            await start_segment(client, disk)
            disk.hang()
            async with waiting(client.put(b"slow")) as put:
                await eventually(disk.is_hung, within=LONGEST)
                assert await neighbor.ask(Ping()) == "pong"
                assert (disk.is_hung(), put.is_over) == (True, False)
                disk.resume()
            assert (put.result, writes(disk)) == (2, ["threaded write"])


# -- a standalone server, in this process


async def test_only_small_appends_are_written_directly(data, disk):
    settings = {"directory": data, "file_size": 1_000_000, "max_job_size": 2_000_000}
    async with open_test_system() as system, serving(system, standalone=True, **settings) as served:
        client = await served.connect()
        disk.take_calls()
        for size, expected in [(10, "threaded"), (10, "direct"), (60_000, "direct"), (70_000, "threaded")]:
            await client.put(bytes(size))
            assert writes(disk) == [f"{expected} write"], size
        await client.put(bytes(1_500_000))  # It needs a new segment, and the old one is sealed.
        assert set(disk.take_calls()) == {"threaded write", "threaded fsync"}
        await client.put(b"small")
        calls = []
        await eventually(lambda: calls.extend(disk.take_calls()) or "threaded fsync" in calls, within=LONGEST)
        assert [call for call in calls if call.startswith("direct")] == ["direct write"]


async def test_small_group_waits_for_a_write_in_a_thread_and_is_then_written_directly(data, disk):
    settings = {"directory": data, "max_job_size": 100_000}
    async with open_test_system() as system, serving(system, standalone=True, **settings) as served:
        one, two = await served.connect(), await served.connect()
        await start_segment(one, disk)
        disk.hang()
        async with waiting(one.put(bytes(100_000))):
            await eventually(disk.is_hung, within=LONGEST)
            async with waiting(two.put(b"small")) as small:
                await eventually(lambda: len(served.jobs()) == 2, within=LONGEST)
                await wait_all_tasks_blocked()
                has_overtaken = small.is_over
                disk.resume()
        assert (has_overtaken, writes(disk)) == (False, ["threaded write", "direct write"])


@pytest.mark.actor_system(unread_failures=LogFailed)
async def test_failed_direct_write_is_not_acknowledged_and_restarts_the_owner(data, disk):
    async with (
        open_test_system() as system,
        serving(system, standalone=True, directory=data) as served,
    ):
        client = await served.connect()
        await start_segment(client, disk)
        kept = await client.put(b"kept")
        disk.fail_once()
        assert await outcome(client.put(b"lost")) is TubeDisconnected
        assert writes(disk)[:2] == ["direct write"] * 2
        client = await served.connect()
        assert await client.peek(kept) == TubeJob(kept, b"kept")
        assert (served.starts, list(served.jobs()), system.crashes) == ([0, 0], [kept], 1)


# -- tenure tubes


@pytest.mark.system
@pytest.mark.parametrize(
    ("flags", "expected"),
    [
        ("-f50", "direct"),
        ("-F", "direct"),
        ("", "threaded"),
        ("-f50 --claim-in embedded:", "threaded"),
        ("-f50 --claim-in embedded: --processes", "direct"),
    ],
)
async def test_server_writes_directly_unless_it_must_fsync_or_renew_a_claim(data, disk, flags, expected):
    async with running("-b", data, *flags.split(), variables=disk.variables()) as program:
        async with await program.connect() as client:
            await start_segment(client, disk)
            await client.delete(await client.put(b"job"))
            assert writes(disk) == [f"{expected} write"] * 2
        assert await program.end() == (0, "")


@pytest.mark.system
@ARRANGEMENTS
async def test_sigkill_during_a_direct_write_loses_no_acknowledged_change(data, disk, flags):
    async with (
        running("-b", data, "-f50", *flags, variables=disk.variables()) as program,
        await program.connect() as client,
    ):
        await start_segment(client, disk)
        deleted, kept = await client.put(b"deleted"), await client.put(b"kept")
        await client.delete(deleted)
        disk.hang()
        async with waiting(client.put(b"unwritten")) as put:
            await eventually(disk.is_hung, within=LONGEST)
            assert (await program.end(SIGKILL))[0] == -SIGKILL
        assert (put.result, writes(disk)) == (TubeDisconnected, ["direct write"] * 4)
    async with running("-b", data) as program, await program.connect() as client:
        assert await client.peek(kept) == TubeJob(kept, b"kept")
        assert await outcome(client.peek(deleted)) is TubeNotFound
        assert (await client.stats())["current-jobs-ready"] == 1


@pytest.mark.system
async def test_blocked_server_does_not_shorten_the_time_to_run(data, disk):
    """The workers finish in time, in the slot that writes and in others, but the server cannot read their commands."""
    async with (
        running("-b", data, "-f50", "--slots", 4, variables=disk.variables()) as program,
        trio.open_nursery() as nursery,
    ):
        producer, *workers = [await program.connect() for _ in range(9)]
        await start_segment(producer, disk)
        jobs = []
        for number, worker in enumerate(workers):
            await worker.use(f"tube{number}")
            jobs.append(await worker.put(b"", ttr=3))
        for worker, job in zip(workers, jobs, strict=True):
            await worker.reserve_job(job)
        disk.hang()
        async with waiting(producer.put(b"slow")):
            await eventually(disk.is_hung, within=LONGEST)
            for worker, job in zip(workers[1:], jobs[1:], strict=True):
                nursery.start_soon(worker.delete, job)
            await trio.sleep(3.1)
            disk.resume()
        assert (await producer.stats())["job-timeouts"] == 0
        # The job of the worker that does nothing still expires.
        await producer.watch("tube0")
        await producer.ignore("default")
        assert (await producer.reserve(30)).id == jobs[0]
        assert (await producer.stats())["job-timeouts"] == 1
        for client in (producer, *workers):
            await client.aclose()


@pytest.mark.system
@ARRANGEMENTS
async def test_sigterm_ends_a_server_whose_disk_hangs(data, disk, flags):
    async with (
        running("-b", data, "-f50", *flags, variables=disk.variables()) as program,
        await program.connect() as client,
    ):
        await start_segment(client, disk)
        disk.hang()
        async with waiting(client.put(b"unwritten")) as put:
            await eventually(disk.is_hung, within=LONGEST)
            status, errors = await program.end(SIGTERM)
        assert (status, put.result, writes(disk)) == (1 if flags else 70, TubeDisconnected, ["direct write"]), errors
        assert ("unclean shutdown" if flags else "_write_directly") in errors
