"""Stopping, killing and restarting a server process with a data directory."""

import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from actors.tubes import TubeClient
from actors.tubes._datadir._directory import inspect_directory
from actors.tubes._datadir._ids import ID_BLOCK_SIZE
from lifecycle import LocalFiles
from tests._scale import scaled
from tools.conformance import ROOT

SLOTS = 4


def command(path: Path, *flags: str) -> list[str]:
    arguments = ["-l", f"unix:{path / 'socket'}", "-b", str(path / "data"), "-f0", "--slots", str(SLOTS), *flags]
    return [sys.executable, "-m", "actors.cli", "tubes", *arguments]


@asynccontextmanager
async def serving(path: Path, end: signal.Signals = signal.SIGKILL) -> AsyncIterator[TubeClient]:
    """Start a server, yield a client, then signal the server."""
    process = await trio.lowlevel.open_process(command(path), cwd=ROOT)
    try:
        with trio.fail_after(60):
            while True:
                assert process.poll() is None
                try:
                    client = await TubeClient.connect(f"unix:{path / 'socket'}")
                    break
                except OSError:
                    await trio.sleep(0.01)
            async with client:
                yield client
                process.send_signal(end)
                status = await process.wait()
        assert status == (0 if end == signal.SIGTERM else -end)
    finally:
        process.kill()


@pytest.fixture
def place(tmp_path: Path) -> Path:
    (tmp_path / "data").mkdir()
    return tmp_path


@pytest.mark.row("tubes:C3")
@pytest.mark.row("tubes:C4")
@pytest.mark.system
async def test_another_process_has_every_tube_in_the_same_slot(place: Path) -> None:
    names = [f"tube-{number:02}" for number in range(20)]
    async with serving(place) as client:
        for name in names:
            await client.use(name)
            await client.put(name.encode())
    topology = inspect_directory(LocalFiles(), place / "data")
    assert topology is not None
    for slot in range(SLOTS):
        log = (place / "data" / "slots" / str(slot) / "log.1").read_bytes()
        assert [name for name in names if name.encode() in log] == [
            name for name in names if topology.slot_of(name.encode()) == slot
        ]
    async with serving(place) as client:
        for name in names:
            await client.watch(name)
        assert [(await client.reserve(0)).body for _ in names] == [name.encode() for name in names]
    assert inspect_directory(LocalFiles(), place / "data") == topology


@pytest.mark.row("tubes:H1")
@pytest.mark.system
async def test_ids_continue_after_restart_even_without_jobs(place: Path) -> None:
    last = 0
    most = 0  # IDs that may be skipped
    term, kill = signal.SIGTERM, signal.SIGKILL
    for end in scaled((term, kill, term), (term, term, kill, kill, term, term)):
        async with serving(place, end) as client:
            for name in ("a", "b", "c", "d"):
                await client.use(name)
                job = await client.put(b"x")
                assert last < job <= last + 1 + most
                last, most = job, 0
                await client.delete(job)
        most = ID_BLOCK_SIZE if end == signal.SIGKILL else 0


@pytest.mark.row("tubes:C5")
@pytest.mark.row("tubes:C6")
@pytest.mark.system
async def test_server_with_an_invalid_directory_does_not_listen(place: Path) -> None:
    async with serving(place) as client:
        await client.put(b"x")
    (place / "socket").unlink()
    for flags in (("--slots", "3"), ()):
        refused = await trio.run_process(command(place, *flags), cwd=ROOT, capture_stderr=True, check=False)
        if flags:
            assert "has slots 4 (expected 3)" in refused.stderr.decode()
            (place / "data" / "topology.json").rename(place / "topology.json")
        else:
            assert f"{str(place / 'data' / 'topology.json')!r} is missing" in refused.stderr.decode()
        assert refused.returncode == 2
        assert not (place / "socket").exists()
    (place / "topology.json").rename(place / "data" / "topology.json")
    async with serving(place) as client:
        assert (await client.reserve(0)).body == b"x"
