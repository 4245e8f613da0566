"""After a power loss at any point, a state file opens with the last confirmed value or a later one."""

import errno
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path

import pytest
import trio

from actors.metadata_io import open_state_file
from actors.testing import FailingFiles, PowerCut, PowerCutFailed, open_test_system
from lifecycle import FileLayer, LifecycleError, LocalFiles
from tests._scale import scaled

PATH = Path("/data/shop/state")  # Its directory is new, so that must become durable too.


@contextmanager
def local_files_replaced_by(layer):
    """Redirect `LocalFiles`, because `open_state_file` takes no layer."""
    with pytest.MonkeyPatch.context() as patch:
        for name in vars(FileLayer):
            if not name.startswith("_"):
                patch.setattr(LocalFiles, name, staticmethod(getattr(layer, name)))
        yield


def run_on(layer, function, *arguments):
    with local_files_replaced_by(layer):
        return trio.run(function, *arguments)


def content(version: int) -> list[int]:
    """Return a value that spans two blocks, so that a write can be torn."""
    return [1000 + version] * 110


async def load() -> int | None:
    async with open_state_file(PATH, list[int]) as state:
        if not state.value:
            return None
        version = state.value[0] - 1000
        assert state.value == content(version)
        return version


def recover(layer) -> int | None:
    return run_on(layer, load)


async def save(cut, state, version: int) -> None:
    cut.begin(version)
    state.value = content(version)
    await state.save()
    cut.acknowledge(version)


def in_a_block():
    return open_state_file(PATH, list[int])


@asynccontextmanager
async def in_a_system():
    async with open_test_system() as system:
        yield await system.enter(open_state_file(PATH, list[int]))


async def save_versions(cut, open_file, versions) -> None:
    async with open_file() as state:
        for version in versions:
            await save(cut, state, version)


@pytest.mark.parametrize("open_file", [in_a_block, in_a_system])
def test_confirmed_value_survives_a_power_cut_at_any_step(open_file):
    cut = PowerCut()
    run_on(cut.layer(), save_versions, cut, open_file, [1, 2])
    run_on(cut.layer(), save_versions, cut, open_file, [3])
    report = cut.check(recover, again=scaled(0, 3))
    assert report.exhaustive
    assert report.states > 20


def test_concurrent_saves_return_only_when_their_value_or_a_later_one_is_durable():
    async def save_concurrently():
        async with in_a_system() as state, trio.open_nursery() as nursery:

            async def save_twice():
                for _ in range(2):
                    await save(cut, state, next(versions))

            for _ in range(3):
                nursery.start_soon(save_twice)

    def is_recent(state, version):
        return (version or 0) >= max(state.acknowledged, default=0)

    cut, versions = PowerCut(), iter(range(1, 7))
    run_on(cut.layer(), save_concurrently)
    assert cut.check(recover, is_recent).exhaustive
    assert recover(cut.layer()) == 6


@pytest.mark.system
@pytest.mark.parametrize("when", ["before", "after"])
def test_save_at_the_exit_is_durable_whichever_call_of_the_last_save_failed(when):
    async def fail_last_save(cut):
        async with in_a_system() as state:
            first_call = len(files.calls) + 1
            with suppress(LifecycleError):
                await save(cut, state, 2)
            calls = range(first_call, len(files.calls) + 1)
        cut.acknowledge(2)  # The system has ended without an error.
        return calls

    def is_recent(state, version):
        return version == 2 or (version == 1 and not state.acknowledged)

    setup = PowerCut()
    run_on(setup.layer(), save_versions, setup, in_a_block, [1])
    after_first_version = next(state for state in setup.states() if state.acknowledged)
    cut = PowerCut(start=after_first_version)
    files = FailingFiles(cut.layer())
    calls = run_on(files, fail_last_save, cut)
    assert len(calls) >= 4
    for call in calls:
        cut = PowerCut(start=after_first_version)
        files = FailingFiles(cut.layer(), at=call, errno=errno.EIO, when=when)
        run_on(files, fail_last_save, cut)
        assert cut.check(recover, is_recent, limit=scaled(300, 5000)).states > 1


def test_check_detects_a_disk_that_does_not_sync_directories():
    cut = PowerCut()
    with local_files_replaced_by(cut.layer()), pytest.MonkeyPatch.context() as patch:
        patch.setattr(LocalFiles, "sync_directory", lambda self, path: None)
        trio.run(save_versions, cut, in_a_block, [1, 2])
    with pytest.raises(PowerCutFailed, match="recovery found"):
        cut.check(recover)
