"""Durable metadata writes survive power loss at any step."""

from pathlib import Path
from typing import Any

import pytest
import trio

from actors.testing import FailingFiles, PowerCut, PowerCutFailed
from lifecycle import (
    CommitOutcomeUnknown,
    Durable,
    FileLayer,
    FileStore,
    LoadedMetadata,
    MetadataReceipt,
    MetadataWrite,
    MetadataWriter,
)
from tests.lifecycle._metadata import accepted, outcome_of, run_inline, running, writer

TARGET = Path("/data/state")


def recover(layer: FileLayer) -> int | None:
    """Return the generation that a restarted process would load. `read` makes it durable."""
    found = FileStore(layer).read(TARGET)
    if found is None:
        return None
    assert found.data == content(found.generation)
    return found.generation


def content(generation: int) -> bytes:
    return b"%d" % generation * 300


class RecordingSubmitter:
    """A submitter that reports started and acknowledged writes to the power loss simulator."""

    def __init__(self, cut: PowerCut, one: MetadataWriter) -> None:
        self.cut = cut
        self.one = one

    def submit(self, generation: int) -> MetadataReceipt:
        self.cut.begin(generation)
        receipt = accepted(self.one.submit(MetadataWrite("state", generation, TARGET, content(generation))))
        receipt.notify(self.settled)
        return receipt

    def settled(self, outcome: Any) -> None:
        if isinstance(outcome, Durable):
            self.cut.acknowledge(outcome.generation)


async def run(cut: PowerCut, store: Any) -> None:
    one = writer(store, run_blocking=run_inline)
    recorded = RecordingSubmitter(cut, one)
    async with running(one):
        for generation in range(1, 8):
            receipt = recorded.submit(generation)
            if generation % 3 == 0:
                await receipt.durable()


async def test_durable_write_survives_a_power_cut_at_any_step() -> None:
    cut = PowerCut()
    await run(cut, FileStore(cut.layer()))
    report = cut.check(recover, again=3)
    assert report.states > 20


async def test_checker_detects_a_store_that_reports_durability_early() -> None:
    cut = PowerCut()
    files = FileStore(cut.layer())
    layer = files._layer

    class NoDirectorySync:
        def __getattr__(self, name: str) -> Any:
            return getattr(layer, name)

        def sync_directory(self, path: Path) -> None:
            pass

    await run(cut, FileStore(NoDirectorySync()))  # type: ignore[arg-type]
    with pytest.raises(PowerCutFailed):
        cut.check(recover)


@pytest.mark.parametrize("at", range(1, 11))
async def test_generation_confirmed_by_clear_fence_survives_a_power_cut(at: int) -> None:
    cut = PowerCut()
    # Fail two consecutive directory fsyncs, which may hit a write, a sweep or the reread.
    one = writer(FileStore(FailingFiles(cut.layer(), at, times=2, only={"sync_directory"})), run_blocking=run_inline)
    recorded = RecordingSubmitter(cut, one)
    fenced = 0
    async with running(one):
        for generation in range(1, 8):
            outcome = await outcome_of(recorded.submit(generation))
            if isinstance(outcome, CommitOutcomeUnknown):
                fenced += 1
                while True:
                    try:
                        durable = await one.clear_fence("state")
                        break
                    except Exception:
                        await trio.lowlevel.checkpoint()
                assert durable == generation
                cut.acknowledge(durable)
    assert cut.check(recover).states > 5
    assert fenced == (at <= 9)


async def test_load_fsyncs_the_file_before_reporting_it_durable() -> None:
    """The previous process died between the rename and the directory fsync."""
    cut = PowerCut()

    class Dies(Exception):
        pass

    def die(_: object) -> None:
        raise Dies

    first = writer(
        FileStore(FailingFiles(cut.layer(), 3, only={"sync_directory"}, action=die)), run_blocking=run_inline
    )
    recorded = RecordingSubmitter(cut, first)
    async with running(first):
        await outcome_of(recorded.submit(1))
    cut.kill()
    second = writer(FileStore(cut.layer()), run_blocking=run_inline)
    loaded = await second.load("state", TARGET)
    assert loaded == LoadedMetadata(1, content(1))
    assert accepted(second.submit(MetadataWrite("state", 1, TARGET, content(1)))).outcome == Durable(1)
    cut.acknowledge(1)
    cut.check(recover)
