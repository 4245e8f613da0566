"""The ID cache under concurrent access, crashes, corruption and full disks."""

import errno
import json
import os
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

import attrs
import pytest
import trio

from actors.testing import FailingFiles, PowerCut, eventually
from leases import BlockCache, IdAllocator
from leases._ids._block import CachedIds, IdBlock, IdRewind
from leases._ids._cache_file import CACHE_FORMAT, MAX_BLOCKS, cache_path, read_cache, write_cache
from leases._ids._counter import CounterLocation
from leases.memory import MemoryStore
from lifecycle import (
    DirectoryInUse,
    EnvelopeCorrupt,
    EnvelopeUnreadable,
    FileLayer,
    FormatTooNew,
    LifecycleError,
    LocalFiles,
    lock_directory,
    read_envelope,
    seal_envelope,
)
from tests._scale import scaled
from tests._subprocess import Child
from tests.leases._etcd import EtcdServer
from tests.leases._recording import StoreLog
from tools.conformance import ROOT

LAYER = LocalFiles()
FORMAT = ROOT / "tests" / "formats" / "kept-ids-1"
PLACE = CounterLocation("etcd://127.0.0.1:2379", "ids/orders", 0)
KEPT = CachedIds(64, (IdBlock(7, 32, "9f3a0c1d2e3f4a5b"), IdBlock(40, 40, "00d1c2b3a4958677")))


def file_in(directory: Path, place: CounterLocation = PLACE) -> Path:
    return cache_path(directory, place.store, place.key)


def block(number: int) -> IdBlock:
    return IdBlock(10 * number, 10 * number + 9, f"{number:016x}")


# -- the file


def test_a_file_of_format_1_can_be_read(tmp_path: Path) -> None:
    target = tmp_path / "5ee7cd600111f7a090a8d9752dcc96e5.ids"
    assert file_in(tmp_path).name == target.name
    shutil.copy(FORMAT, target)
    assert read_cache(LAYER, tmp_path, PLACE) == KEPT
    target.unlink()
    write_cache(LAYER, tmp_path, PLACE, KEPT)
    assert target.read_bytes() == FORMAT.read_bytes()
    assert CACHE_FORMAT == 1


def test_write_adds_unused_blocks_and_removes_spent_ones(tmp_path: Path) -> None:
    assert read_cache(LAYER, tmp_path / "new", PLACE) == CachedIds()
    directory = tmp_path / "new" / "deeper"
    write_cache(LAYER, directory, PLACE, CachedIds(40, (block(3),)))
    write_cache(LAYER, directory, PLACE, CachedIds(20, (block(1),)))
    assert read_cache(LAYER, directory, PLACE) == CachedIds(40, (block(1), block(3)))
    write_cache(LAYER, directory, PLACE, CachedIds(50, (block(4),)), spent=[block(3), block(9)])
    assert read_cache(LAYER, directory, PLACE) == CachedIds(50, (block(1), block(4)))
    written = file_in(directory).stat().st_ino
    write_cache(LAYER, directory, PLACE, CachedIds(50))
    assert file_in(directory).stat().st_ino == written  # an unchanged cache is not rewritten
    for number in range(10, 10 + MAX_BLOCKS):
        write_cache(LAYER, directory, PLACE, CachedIds(0, (block(number),)))
    assert read_cache(LAYER, directory, PLACE) == CachedIds(50, tuple(block(n) for n in range(10, 10 + MAX_BLOCKS)))


def test_cache_keeps_counters_separate(tmp_path: Path) -> None:
    others = [attrs.evolve(PLACE, store="memory:1"), attrs.evolve(PLACE, key="ids/others")]
    write_cache(LAYER, tmp_path, PLACE, KEPT)
    for other in others:
        assert read_cache(LAYER, tmp_path, other) == CachedIds()
        shutil.copy(file_in(tmp_path), file_in(tmp_path, other))
        assert read_cache(LAYER, tmp_path, other) == CachedIds()
    leased = attrs.evolve(PLACE, lease=7)
    assert read_cache(LAYER, tmp_path, leased) == CachedIds()
    write_cache(LAYER, tmp_path, leased, CachedIds(3))
    assert read_cache(LAYER, tmp_path, leased) == CachedIds(3)


def sealed(text: str) -> bytes:
    return seal_envelope(0, text.encode())


GOOD = read_envelope(LAYER, FORMAT).data.decode()


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"garbage",
        FORMAT.read_bytes()[:-1],
        FORMAT.read_bytes().replace(b'"high":64', b'"high":65'),
        sealed(""),
        sealed("[]"),
        sealed("{}"),
        sealed(GOOD.replace('"format":1', '"format":0')),
        sealed(GOOD.replace("64", "-1")),
        sealed(GOOD.replace("64", f"{2**63}")),
        sealed(GOOD.replace('"first":7', '"first":"7"')),
        seal_envelope(0, GOOD.encode().replace(b"orders", b"\xff")),
    ],
)
def test_corrupt_file_is_quarantined_on_the_next_write(content: bytes, tmp_path: Path) -> None:
    path = file_in(tmp_path)
    path.write_bytes(content)
    with pytest.raises(EnvelopeCorrupt):
        read_cache(LAYER, tmp_path, PLACE)
    write_cache(LAYER, tmp_path, PLACE, CachedIds(5))
    assert read_cache(LAYER, tmp_path, PLACE) == CachedIds(5)
    assert path.with_name(path.name + ".damaged").read_bytes() == content


def test_an_earlier_damaged_file_is_not_overwritten(tmp_path: Path) -> None:
    contents = {b"one", b"two", b"three"}
    for content in contents:
        file_in(tmp_path).write_bytes(content)
        write_cache(LAYER, tmp_path, PLACE, CachedIds(5))
    assert {path.read_bytes() for path in tmp_path.glob("*.damaged")} == contents


def test_newer_format_is_preserved_and_unknown_fields_are_ignored(tmp_path: Path) -> None:
    path = file_in(tmp_path)
    path.write_bytes(sealed('{"format":3,"high":"another thing"}'))
    before = path.read_bytes()
    with pytest.raises(FormatTooNew) as caught:
        read_cache(LAYER, tmp_path, PLACE)
    assert (caught.value.found, caught.value.supported) == (3, 1)
    with pytest.raises(FormatTooNew):
        write_cache(LAYER, tmp_path, PLACE, KEPT)
    assert path.read_bytes() == before
    path.write_bytes(sealed(GOOD.replace('"high"', '"colour":[1],"high"').replace('"first"', '"x":1,"first"')))
    assert read_cache(LAYER, tmp_path, PLACE) == KEPT


# -- disk failures


def test_a_disk_that_is_full_at_any_call_leaves_the_old_file_or_the_new_one(tmp_path: Path) -> None:
    new = CachedIds(70, (*KEPT.blocks, IdBlock(65, 70, "f" * 16)))
    failed = 0
    for number in range(1, 100):
        directory = tmp_path / str(number)
        write_cache(LAYER, directory, PLACE, KEPT)
        layer = FailingFiles(LAYER, number)
        try:
            write_cache(layer, directory, PLACE, CachedIds(70, new.blocks[2:]))
        except OSError, LifecycleError:
            failed += 1
            found = read_cache(LAYER, directory, PLACE)
            assert found == (new if layer.calls[-1].operation == "sync_directory" else KEPT)
            write_cache(LAYER, directory, PLACE, CachedIds(70, new.blocks[2:]))
        assert read_cache(LAYER, directory, PLACE) == new
        if len(layer.calls) < number:
            break
    assert failed > 8


def test_high_water_mark_survives_power_loss() -> None:
    """Otherwise an ID could be issued twice after the store is restored from a backup."""
    cut = PowerCut()
    directory = Path("/data/ids")
    for number in range(1, 4):
        kept = CachedIds(10 * number + 9, (block(number),))
        cut.begin(kept.high)
        write_cache(cut.layer(), directory, PLACE, kept, spent=[block(number - 1)])
        cut.acknowledge(kept.high)

    def recover(layer: FileLayer) -> int | None:
        kept = read_cache(layer, directory, PLACE)
        assert [last.last for last in kept.blocks] == [kept.high] * (kept.high > 0)
        return kept.high if kept.high > 0 else None

    report = cut.check(recover)
    assert report.exhaustive
    assert report.states > 100


async def test_concurrent_writers_lose_no_updates(tmp_path: Path) -> None:
    async with trio.open_nursery() as nursery:
        for number in range(40):
            cache = BlockCache(tmp_path, patience=60)
            nursery.start_soon(cache.keep, PLACE, CachedIds(number, (block(number),)))
    assert read_cache(LAYER, tmp_path, PLACE) == CachedIds(39, tuple(map(block, range(40))))


KILLED = """
import os, signal, sys
from pathlib import Path
from actors.testing import FailingFiles
from lifecycle import LocalFiles
from leases._ids._cache_file import write_cache
from tests.leases.ids.test_cache import KEPT, PLACE, CachedIds

def kill(call):
    os.kill(os.getpid(), signal.SIGKILL)

for number in range(1, 100):
    directory = Path(sys.argv[1], str(number))
    write_cache(LocalFiles(), directory, PLACE, CachedIds(1))
    pid = os.fork()
    if not pid:
        write_cache(FailingFiles(None, number, action=kill), directory, PLACE, KEPT)
        os._exit(0)
    _, status = os.waitpid(pid, 0)
    if not os.WIFSIGNALED(status):
        break
"""


async def test_killed_lock_holder_does_not_block_others(tmp_path: Path) -> None:
    done = await trio.run_process([sys.executable, "-c", KILLED, str(tmp_path)], cwd=ROOT, capture_stderr=True)
    assert done.stderr == b""
    directories = [tmp_path / name for name in os.listdir(tmp_path)]
    assert len(directories) > 8
    left = 0
    for directory in directories:
        left += len([name for name in os.listdir(directory) if name.endswith(".tenure-tmp")])
        cache = BlockCache(directory, patience=0.0)
        found = await cache.read(PLACE)
        assert found in (CachedIds(1), KEPT)
        await cache.keep(PLACE, CachedIds(100))
        assert cache.problem is None
        assert await cache.read(PLACE) == attrs.evolve(found, high=100)
        assert sorted(os.listdir(directory)) == [".tenure-lock", file_in(directory).name]
    assert left


# -- allocators with a cache


async def test_next_allocator_inherits_unused_ids_and_high_water_mark(tmp_path: Path) -> None:
    store = MemoryStore()
    given: list[int] = []
    for _ in range(3):
        async with IdAllocator(store, "orders", block=4, cache=BlockCache(tmp_path)) as ids:
            given += [await ids.next(), await ids.next(), await ids.next()]
    assert given == list(range(1, 10))
    killed = IdAllocator(store, "orders", block=4, cache=BlockCache(tmp_path))
    assert await killed.take(4) == (13, 14, 15, 16)
    store.restart(empty=True)
    async with IdAllocator(store, "orders", cache=BlockCache(tmp_path)) as ids:
        assert await ids.next() == 17
        assert ids.rewind == IdRewind("gone", 16, None)


async def test_ids_allocated_by_others_during_an_outage_are_skipped_after_a_wipe(
    tmp_path: Path,
) -> None:
    store, cache = MemoryStore(), BlockCache(tmp_path)
    log, client = StoreLog(store), store.client("slow")
    slow, fast = (IdAllocator(at, "orders", block=4, cache=cache) for at in (log.store(client, "slow"), store))
    assert await slow.take(4) == (1, 2, 3, 4)
    async with trio.open_nursery() as nursery:

        async def wait() -> None:
            assert await slow.next() == 9

        client.partition(patience=60)
        asked = len(log.calls)
        nursery.start_soon(wait)
        await eventually(lambda: len(log.calls) > asked)
        assert await fast.next() == 5
        store.restart(empty=True)
        client.heal()


async def test_cache_of_an_expired_counter_is_not_reused(tmp_path: Path) -> None:
    store, cache = MemoryStore(), BlockCache(tmp_path)
    for _ in range(2):
        lease = (await store.grant(60)).id
        async with IdAllocator(store, "producers", lease=lease, cache=cache) as ids:
            assert await ids.take(3) == (1, 2, 3)
        async with IdAllocator(store, "producers", lease=lease, cache=cache) as ids:
            assert await ids.next() == 4
            assert ids.rewind is None
        await store.revoke(lease)


async def test_any_number_of_copies_of_a_file_give_each_id_once(tmp_path: Path) -> None:
    store = MemoryStore()
    async with IdAllocator(store, "orders", block=100, cache=BlockCache(tmp_path / "0")) as ids:
        given = [await ids.next()]
    for number in range(1, 9):
        shutil.copytree(tmp_path / "0", tmp_path / str(number))

    async def take(number: int) -> None:
        for _ in range(2):
            async with IdAllocator(store, "orders", block=5, cache=BlockCache(tmp_path / str(number))) as ids:
                given.extend(await ids.take(3))

    async with trio.open_nursery() as nursery:
        for number in range(9):
            nursery.start_soon(take, number)
    assert len(given) == len({*given}) == 1 + 9 * 6
    assert {*given} >= {2, 3, 4, 5, 6, 7}


def hold_lock(directory: Path) -> Callable[[], object]:
    return lock_directory(LAYER, directory).release


def newer(directory: Path) -> Callable[[], object]:
    (path,) = directory.glob("*.ids")
    path.write_bytes(sealed('{"format":2}'))
    return path.unlink


def no_file(directory: Path) -> Callable[[], object]:
    (path,) = directory.glob("*.ids")
    path.unlink()
    path.mkdir()
    return path.rmdir


@pytest.mark.parametrize(
    ("hinder", "problem"), [(hold_lock, DirectoryInUse), (newer, FormatTooNew), (no_file, EnvelopeUnreadable)]
)
async def test_allocator_works_with_an_unusable_cache(
    hinder: Callable[[Path], Callable[[], object]],
    problem: type[Exception],
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
) -> None:
    store, cache = MemoryStore(), BlockCache(tmp_path, patience=0.05)
    async with IdAllocator(store, "orders", block=2, cache=cache) as ids:
        assert await ids.next() == 1
        relieve = hinder(tmp_path)
        assert [await ids.next() for _ in range(4)] == [2, 3, 4, 5]
        assert isinstance(cache.problem, problem)
        (record,) = caplog.records
        assert (record.name, record.levelname) == ("tenure.leases.ids", "WARNING")
        relieve()
        assert [await ids.next() for _ in range(2)] == [6, 7]
        assert cache.problem is None


async def test_full_disk_only_loses_unused_ids(tmp_path: Path) -> None:
    store = MemoryStore()
    full = BlockCache(tmp_path, layer=FailingFiles(None, 1, times=None))
    for first in (1, 5):
        async with IdAllocator(store, "orders", block=4, cache=full) as ids:
            assert await ids.next() == first
        assert isinstance(full.problem, OSError)
        assert full.problem.errno == errno.ENOSPC
    assert full.directory == tmp_path
    assert full.path(store.uid, "ids/orders") == cache_path(tmp_path, store.uid, "ids/orders")
    assert os.listdir(tmp_path) == []


# -- real processes


async def take(child: Child, count: int, given: list[int]) -> None:
    """Ask a child to allocate IDs through short-lived allocators, and add them to `given`."""
    child.send(str(count))
    while ids := json.loads(await trio.to_thread.run_sync(child.read_line)):
        given += ids


@pytest.mark.row("channels:A87")
@pytest.mark.system
async def test_processes_that_share_a_cache_never_give_an_id_twice(tmp_path: Path) -> None:
    """Covers a corrupt cache, a stale copy of the cache, and a store restored from a backup."""
    directory, backup = tmp_path / "ids", tmp_path / "backup"
    with EtcdServer("default", name="ids") as server:
        arguments = ("-m", "tests.leases.ids._cache_child", server.url("shop"), directory)
        given: list[int] = []
        with Child(*arguments) as one, Child(*arguments) as two:

            async def both_take(count: int = scaled(14, 50)) -> int:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(take, one, count, given)
                    nursery.start_soon(take, two, count, given)
                assert len(given) == len({*given})
                return max(given)

            await both_take()
            (file,) = directory.glob("*.ids")
            old = file.read_bytes()
            await both_take()
            file.write_bytes(b"garbage")
            await both_take()
            assert file.with_name(file.name + ".damaged").read_bytes() == b"garbage"
            file.write_bytes(old)
            server.kill()
            shutil.copytree(server.data, backup)
            await server.restart()
            last = await both_take()

            server.kill()
            shutil.rmtree(server.data)
            shutil.copytree(backup, server.data)
            await server.restart()
            given.clear()
            await both_take()
            assert min(given) > last
