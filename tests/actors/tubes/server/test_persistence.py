"""With a data directory, acknowledged changes survive owner, server and process restarts."""

import hashlib
import os
import threading
from pathlib import Path
from signal import SIGKILL
from typing import Any

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import StartFailed
from actors.testing import eventually, open_test_system
from actors.tubes import TubeClient, TubeDisconnected, TubeJob, TubeNotFound, TubesError
from tests._scale import scaled

from ._programs import running
from ._servers import Served, outcome, serving, waiting
from .test_crashes import crash_owner, home_of

# Blocking calls run in threads, so these tests need the real clock.


def contents(directory: Path) -> dict[str, str]:
    """Return the contents of all files in a directory."""
    return {
        str(path.relative_to(directory)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in sorted(directory.rglob("*"))
        if path.is_file()
    }


async def fill(served: Served, client: TubeClient) -> list[str]:
    """Create jobs in every state, across several slots."""
    tubes = served.apart(4)
    for tube in tubes:
        await client.use(tube)
        await client.watch(tube)
        for priority in range(4):
            await client.put(tube.encode() + b"\r\n\0", priority=priority, delay=1000 * (priority == 3), ttr=100)
    for number in (1, 5, 9, 13):
        await client.reserve_job(number)
        await client.bury(number, priority=7)
        await client.reserve_job(number + 1)
    await client.delete(14)
    return tubes


@pytest.mark.row("tubes:H13")
async def test_restart_restores_jobs(tmp_path: Path, slots: int) -> None:
    settings: dict[str, Any] = {"directory": tmp_path / "jobs", "sync": "always"}
    (tmp_path / "jobs").mkdir()
    async with open_test_system() as system, serving(system, slots, **settings) as served:
        client = await served.connect()
        tubes = await fill(served, client)
        assert (await client.stats())["binlog-current-index"] >= 1
    async with open_test_system() as system, serving(system, slots, **settings) as served:
        client = await served.connect()
        states = {
            **dict.fromkeys((1, 5, 9, 13), "buried"), **dict.fromkeys((2, 3, 6, 7, 10, 11, 15), "ready"),
            **dict.fromkeys((4, 8, 12, 16), "delayed"),
        }  # fmt: skip
        assert served.jobs() == states
        served.check()
        assert sorted(await client.list_tubes()) == sorted(["default", *tubes])
        assert (await client.stats_job(5))["pri"] == 7
        assert 900 < int((await client.stats_job(4))["time-left"]) < 1000
        assert await client.peek(15) == TubeJob(15, tubes[3].encode() + b"\r\n\0")
        for number in states:
            await client.delete(number)
        assert await client.put(b"") == 17
        await client.delete(17)
    async with open_test_system() as system, serving(system, slots, **settings) as served:
        client = await served.connect()
        assert await client.list_tubes() == ["default"]
        assert await client.put(b"") == 18, "IDs must keep increasing after all jobs are deleted"


@pytest.mark.row("tubes:H13")
async def test_an_owner_that_crashes_finds_its_jobs_in_its_log(tmp_path: Path, slots: int) -> None:
    async with open_test_system() as system, serving(system, slots, directory=tmp_path) as served:
        client = await served.connect()
        tubes = await fill(served, client)
        before = served.jobs()
        for tube in tubes:
            await crash_owner(served, home_of(served, tube))
        served.check()
        after = served.jobs()
        assert after == {number: "ready" if state == "reserved" else state for number, state in before.items()}
        assert await outcome(client.touch(2)) is TubeDisconnected
        client = await served.connect()
        assert await client.put(b"") == 17
        assert await outcome(client.delete(14)) is TubeNotFound


@pytest.mark.row("tubes:H13")
async def test_job_is_invisible_until_durable(tmp_path: Path, slots: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """One owner's slow disk also must not delay the others."""
    sync, syncing, gate, slow = os.fdatasync, threading.Event(), threading.Event(), "/slots/none/"

    def sync_slowly(descriptor: int) -> None:
        if slow in os.readlink(f"/proc/self/fd/{descriptor}"):
            syncing.set()
            assert gate.wait(60)
        sync(descriptor)

    monkeypatch.setattr(os, "fdatasync", sync_slowly)
    async with open_test_system() as system, serving(system, slots, directory=tmp_path, sync="always") as served:
        one, two = served.apart(2)
        producer, worker, watcher, lister, elsewhere = [await served.connect() for _ in range(5)]
        await producer.use(one)
        await worker.watch(one)
        await elsewhere.use(two)
        slow = f"/slots/{home_of(served, one)}/"
        calls = producer.put(b"x"), worker.reserve(), watcher.stats(), lister.stats_tube(one)
        async with waiting(calls[0]) as put, waiting(calls[1]) as got, waiting(calls[2]) as stats, waiting(calls[3]):
            if slots > 1:
                assert await elsewhere.put(b"y") == 2
            await eventually(syncing.is_set, within=60)
            await wait_all_tasks_blocked()
            assert 1 in served.jobs()
            assert [wait.is_over for wait in (put, got, stats)] == [False] * 3
            gate.set()
        assert (put.result, got.result) == (1, TubeJob(1, b"x"))
        assert stats.result["total-jobs"] >= 1


async def test_mismatched_directory_is_refused_and_unchanged(tmp_path: Path) -> None:
    async with open_test_system() as system, serving(system, 4, directory=tmp_path) as served:
        await fill(served, await served.connect())
        async with open_test_system(unhealthy=True) as other:
            with pytest.raises(StartFailed) as caught:
                async with serving(other, 4, directory=tmp_path):
                    pass
            assert isinstance(caught.value.cause, TubesError), "a second server must be rejected"
        assert await (await served.connect()).put(b"") == 17
    before = contents(tmp_path)
    async with open_test_system(unhealthy=True) as system:
        with pytest.raises(StartFailed) as caught:
            async with serving(system, 2, directory=tmp_path):
                pass
        assert isinstance(caught.value.cause, TubesError)
    assert contents(tmp_path) == before


# -- as a process


@pytest.mark.row("tubes:H1")
@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize(
    ("slots", "policy"),
    [
        pytest.param(4, ["-f", 50], id="soon"),
        *scaled([], [pytest.param(1, ["-f", 0], id="always"), pytest.param(4, ["-F"], id="never")]),
    ],
)
async def test_acknowledged_jobs_survive_sigkill(tmp_path: Path, slots: int, policy: list[object]) -> None:
    put: dict[int, bytes] = {}
    deleted: set[int] = set()
    arguments = ["-b", tmp_path, "--slots", slots, *policy]

    async def work(client: TubeClient, number: int) -> None:
        """Put jobs and delete every third one until disconnected."""
        await client.use(f"tube{number}")
        while True:
            body = b"%d of %d" % (len(put), number)
            job = await client.put(body)
            put[job] = body
            if job % 3 == 0:
                unsure.add(job)
                await client.delete(job)
                unsure.discard(job)
                deleted.add(job)

    unsure: set[int] = set()
    async with running(*arguments) as program:  # type: ignore[arg-type]
        clients = [await program.connect() for _ in range(4)]

        async with trio.open_nursery() as nursery:
            for number, client in enumerate(clients):
                nursery.start_soon(outcome, work(client, number))
            await eventually(lambda: len(put) >= scaled(60, 300), within=60)
            assert (await program.end(SIGKILL))[0] == -SIGKILL

    async with running(*arguments) as program, await program.connect() as client:  # type: ignore[arg-type]
        for job, body in put.items():
            if job in deleted:
                assert await outcome(client.peek(job)) is TubeNotFound
            elif job not in unsure:
                assert await client.peek(job) == TubeJob(job, body)
        assert max(put) < await client.put(b"") <= max(put) + 1001


@pytest.mark.system
async def test_unusable_directory_gives_a_one_line_error(tmp_path: Path) -> None:
    """The server exits with status 2 without listening or changing anything."""
    jobs, foreign = tmp_path / "jobs", tmp_path / "foreign"
    jobs.mkdir()
    foreign.mkdir()
    (foreign / "binlog.1").write_bytes(b"\7\0\0\0")
    async with running("-b", jobs, "--slots", 4) as program, await program.connect() as client:
        await client.put(b"")
        assert await program.end() == (0, "")
    before = contents(tmp_path)
    for directory, slots in ((jobs, 2), (foreign, 1), (tmp_path / "none", 1)):
        async with running("-b", directory, "--slots", slots) as program:
            status, errors = await program.ended()
        assert (status, errors.count("\n")) == (2, 1), errors
        assert str(directory) in errors
    assert contents(tmp_path) == before


@pytest.mark.system
async def test_data_directory_can_be_a_symlink(tmp_path: Path) -> None:
    """The first start finds the target empty and skips validation. The second validates it."""
    target, link = tmp_path / "jobs", tmp_path / "link"
    target.mkdir()
    link.symlink_to(target)
    async with running("-b", link) as program, await program.connect() as client:
        number = await client.put(b"kept")
        assert await program.end() == (0, "")
    assert link.is_symlink()
    assert (target / "topology.json").is_file()
    async with running("-b", link) as program, await program.connect() as client:
        assert await client.reserve(0) == TubeJob(number, b"kept")
        assert await program.end() == (0, "")


async def test_second_server_on_a_directory_exits(tmp_path: Path) -> None:
    async with running("-b", tmp_path) as program, await program.connect() as client:
        await client.put(b"")
        async with running("-b", tmp_path) as second:
            status, errors = await second.ended()
        assert status == 2
        assert str(tmp_path) in errors.splitlines()[-1]
        assert await client.put(b"") == 2
        assert await program.end() == (0, "")


async def test_locked_directory_gives_a_one_line_error(tmp_path: Path) -> None:
    async with running("-b", tmp_path) as program, await program.connect() as client:
        await client.put(b"")
        async with running("-b", tmp_path) as second:
            _, errors = await second.ended()
        assert errors.count("\n") == 1, errors
