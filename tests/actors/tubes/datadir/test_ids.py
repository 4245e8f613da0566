"""Job IDs are consecutive across the server and never reused, even after a crash or power loss."""

import errno
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio

from actors.testing import FailingFiles, PowerCut, PowerCutFailed
from actors.tubes._datadir import _ids, _ids_file
from actors.tubes._datadir._directory import open_directory
from actors.tubes._datadir._ids import ID_BLOCK_SIZE, RETRY_INTERVAL, IdSequences
from actors.tubes._datadir._ids_file import IdsFile
from actors.tubes._datadir._topology import Topology
from actors.tubes._errors import JobIdsExhausted
from lifecycle import FileLayer
from tests._scale import scaled
from tests.lifecycle._metadata import run_inline

DATA = Path("/data")
TOPOLOGY = Topology("0" * 32, 1, (0,))
FEW = 10
BLOCK = 256
"""A block size in bytes that lets a torn write split a page's content."""


@pytest.fixture(autouse=True)
def known_topology(monkeypatch: pytest.MonkeyPatch) -> None:
    """Initialize every directory with `TOPOLOGY`, whose small file also leaves fewer states after a power loss."""
    monkeypatch.setattr("actors.tubes._datadir._directory.new_topology", lambda slots: TOPOLOGY)


def ids(files: FileLayer) -> IdsFile:
    return open_directory(files, DATA).ids


@pytest.mark.row("tubes:H1")
async def test_without_a_directory_ids_are_dense_from_1() -> None:
    numbers = IdSequences()
    assert numbers.has(10**9)
    assert await numbers.wait_for_ids(10**9)
    assert [numbers.job() for _ in range(3)] == [1, 2, 3]
    assert [numbers.tube() for _ in range(3)] == [1, 2, 3]
    with trio.move_on_after(0):
        await numbers.run(run_inline)
    await numbers.close(run_inline)


@pytest.mark.row("tubes:H1")
async def test_a_clean_stop_leaves_no_gap(autojump_clock: object) -> None:
    cut = PowerCut()
    expected = 1
    for count in (0, 3, 2600, 0, 1):
        directory = open_directory(cut.layer(), DATA)
        numbers = IdSequences(directory.ids)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(numbers.run, run_inline)
            for _ in range(count):
                assert await numbers.wait_for_ids(1)
                assert numbers.job() == expected
                expected += 1
            nursery.cancel_scope.cancel()
        await numbers.close(run_inline)
        assert not numbers.has(1)
        directory.close()


@pytest.mark.row("tubes:H1")
async def test_ids_never_repeat_after_a_crash_and_leave_out_at_most_a_thousand(autojump_clock: object) -> None:
    cut = PowerCut()
    last = 0
    for count in (1, 499, 500, 501, 1000, 2345, 1):
        numbers = IdSequences(ids(cut.layer()))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(numbers.run, run_inline)
            assert await numbers.wait_for_ids(1)
            first = numbers.job()
            assert last < first <= last + 1 + ID_BLOCK_SIZE
            last = first
            for _ in range(count - 1):
                assert await numbers.wait_for_ids(1)
                assert numbers.job() == last + 1
                last += 1
            nursery.cancel_scope.cancel()
        cut.kill()  # if all jobs were deleted, only the high-water mark records their IDs


async def give(cut: PowerCut, numbers: IdSequences, count: int) -> None:
    for _ in range(count):
        await numbers.wait_for_ids(1)
        cut.acknowledge(numbers.job())


def next_id(files: FileLayer) -> int:
    """Return the first ID that a restarted server would issue."""
    with open_directory(files, DATA) as directory:
        return directory.ids.end


def is_new(state: Any, found: int) -> bool:
    last = max(state.acknowledged, default=0)
    return last < found <= last + 1 + _ids.ID_BLOCK_SIZE


@pytest.fixture
def few(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reserve only ten IDs per block, to reduce the number of crash points."""
    monkeypatch.setattr(_ids, "ID_BLOCK_SIZE", FEW)


async def live(cut: PowerCut) -> None:
    """Run two servers in sequence."""
    for count in (17, 9):
        directory = open_directory(cut.layer(), DATA)
        numbers = IdSequences(directory.ids)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(numbers.run, run_inline)
            await give(cut, numbers, count)
            nursery.cancel_scope.cancel()
        await numbers.close(run_inline)
        directory.close()


@pytest.mark.row("tubes:H1")
async def test_ids_never_repeat_after_a_power_cut_at_any_moment(few: None) -> None:
    cut = PowerCut(block=BLOCK)
    await live(cut)
    assert cut.check(next_id, is_new).states > 500


@pytest.mark.parametrize("mistake", ["no sync", "one page", "early"])
async def test_unsafe_high_water_mark_write_is_detected(
    monkeypatch: pytest.MonkeyPatch, few: None, mistake: str
) -> None:
    cut = PowerCut(block=BLOCK)
    if mistake == "early":

        async def later(fn: Callable[..., Any], /, *args: Any) -> Any:
            waiting.append((fn, args))

        waiting: list[Any] = []
        numbers = IdSequences(ids(cut.layer()))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(numbers.run, later)
            await give(cut, numbers, 3)
            nursery.cancel_scope.cancel()
    else:
        if mistake == "one page":
            write = _ids_file._pages
            monkeypatch.setattr(_ids_file, "_pages", lambda end, label: write(end, label)[: _ids_file.PAGE])
        else:

            def careless(self: Any, end: int) -> None:
                self._file.write(_ids_file._pages(end, self._label), 0)
                self.end = end

            monkeypatch.setattr(IdsFile, "_write", careless)
        await live(cut)
    with pytest.raises(PowerCutFailed):
        cut.check(next_id, is_new)


async def test_an_owner_can_wait_for_more_than_are_reserved(autojump_clock: object) -> None:
    numbers = IdSequences(ids(PowerCut().layer()))
    assert not numbers.has(1)
    with pytest.raises(JobIdsExhausted):
        numbers.job()
    given: list[int] = []

    async def owner(count: int) -> None:
        while not numbers.has(count):
            assert await numbers.wait_for_ids(count)
        given.extend(numbers.job() for _ in range(count))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(numbers.run, run_inline)
        async with trio.open_nursery() as owners:
            for count in (700, 700, 5000, 1, 700, 3000):
                owners.start_soon(owner, count)
        nursery.cancel_scope.cancel()
    assert given == list(range(1, 10102))


async def test_id_allocation_resumes_after_a_disk_failure(
    autojump_clock: object, caplog: pytest.LogCaptureFixture
) -> None:
    layer = PowerCut().layer()
    ids(layer).release()
    failing = FailingFiles(layer, 1, times=6, only={"write"}, errno=errno.ENOSPC)
    numbers = IdSequences(IdsFile(failing, DATA / "ids", TOPOLOGY))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(numbers.run, run_inline)
        assert not await numbers.wait_for_ids(1)
        with pytest.raises(JobIdsExhausted):
            numbers.job()
        assert not await numbers.wait_for_ids(1)
        await trio.sleep(4 * RETRY_INTERVAL)
        assert await numbers.wait_for_ids(1)
        assert numbers.job() == 1
        nursery.cancel_scope.cancel()
    assert len([record for record in caplog.records if "Cannot reserve more job ids" in record.message]) == 1


@pytest.mark.parametrize("when", ["before", "torn", "after"])
@pytest.mark.parametrize("operation", ["write", "sync"])
async def test_ids_file_is_replaced_after_a_write_failure(operation: Any, when: Any) -> None:
    """After one fsync fails, a later successful one on that file proves nothing."""
    cut = PowerCut(block=4096)
    open_directory(cut.layer(), DATA).close()
    before = cut.layer().status(DATA / "ids")
    failing = FailingFiles(cut.layer(), 1, only={operation}, when=when, errno=errno.EIO)
    mark = IdsFile(failing, DATA / "ids", TOPOLOGY)
    for last, end in ((0, 1001), (700, 1701), (1000, 2001)):
        if last:
            cut.acknowledge(last)
        mark.reserve(end)
    after = cut.layer().status(DATA / "ids")
    assert before is not None
    assert after is not None
    assert after.identity != before.identity
    mark.release()
    cut.check(next_id, is_new, limit=scaled(50, 500))


def test_reserve_after_finalize_is_ignored() -> None:
    """A lane's thread keeps running after its caller is cancelled."""
    layer = PowerCut().layer()
    with open_directory(layer, DATA) as directory:
        mark = directory.ids
        mark.reserve(1001)
        mark.finalize(4)
        mark.reserve(1004)
        assert mark.end == 4
    mark.reserve(9001)
    mark.finalize(2)
    assert next_id(layer) == 4
