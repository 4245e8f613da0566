"""Pipelined commands that need more log space than is preallocated."""

import errno
from contextlib import suppress
from pathlib import Path

import pytest

from actors.testing import FailingFiles, eventually, open_test_system
from actors.tubes import TubeDisconnected
from actors.tubes._datadir import _fence
from tests.actors.tubes.server._servers import serving

FILE_SIZE = 65_536


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("size", [10, 10_000, 60_000])
async def test_pipelined_large_puts_wait_for_log_space(tmp_path: Path, size: int) -> None:
    """Together they are larger than a log file."""
    async with open_test_system() as system, serving(system, 1, directory=tmp_path, file_size=FILE_SIZE) as served:
        client = await served.connect()
        for turn in range(5):
            replies = await client.exchange(b"put 0 0 9 %d\r\n%b\r\n" % (size, bytes(size)) * 40, 40)
            assert replies == [b"INSERTED %d\r\n" % number for number in range(40 * turn + 1, 40 * turn + 41)]


@pytest.mark.row("tubes:H13")
async def test_pipelined_changes_wait_for_log_space(tmp_path: Path) -> None:
    async with open_test_system() as system, serving(system, 1, directory=tmp_path, file_size=FILE_SIZE) as served:
        client = await served.connect()
        for _ in range(200):
            await client.put(b"")
        for _ in range(30):
            assert all(reply.startswith(b"RESERVED") for reply in await client.exchange(b"reserve\r\n" * 200, 200))
            data = b"".join(b"release %d 0 0\r\n" % number for number in range(1, 201))
            assert await client.exchange(data, 200) == [b"RELEASED\r\n"] * 200


@pytest.mark.row("tubes:H13")
async def test_large_kick_waits_for_log_space(tmp_path: Path) -> None:
    async with open_test_system() as system, serving(system, 1, directory=tmp_path, file_size=FILE_SIZE) as served:
        client = await served.connect()
        for _ in range(300):
            await client.put(b"")
        for _ in range(20):
            data = b"".join(b"reserve-job %d\r\nbury %d 0\r\n" % (number, number) for number in range(1, 301))
            assert (await client.exchange(data + b"kick 1000\r\n", 601))[-1] == b"KICKED 300\r\n"


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("at", [2, 3, 4])
async def test_disk_failure_is_not_reported_as_a_full_disk(
    tmp_path: Path, at: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Creating a segment fails while clients wait for space."""
    disk = FailingFiles(at=at, errno=errno.EIO, only={"preallocate"})
    monkeypatch.setattr(_fence, "LocalFiles", lambda: disk)
    async with (
        open_test_system() as system,
        serving(system, 1, directory=tmp_path, file_size=FILE_SIZE) as served,
    ):
        client = await served.connect()
        replies: list[bytes] = []
        with suppress(TubeDisconnected):
            for _ in range(10):
                replies += await client.exchange(b"put 0 0 9 9000\r\n%b\r\n" % bytes(9000) * 40, 40)
        assert {reply.split()[0] for reply in replies} <= {b"INSERTED"}
        assert len(disk.calls) >= at
        await eventually(lambda: served.starts == [0, 0], within=30)
        assert system.crashes == 1, "only the owner crashes, not the session that waited for it"
