"""Shutdown races: late spawns, report sink failures and calls that outlive their scope."""

from pathlib import Path
from typing import Literal

import pytest
import trio
import trio.testing

from lifecycle import (
    MetadataReceipt,
    MetadataWriteFailed,
    MetadataWriter,
    Runtime,
    RuntimeConfig,
    ServiceContext,
    ShutdownReport,
    open_runtime,
)

CONFIG = RuntimeConfig(signals=False, shutdown_within=10, memory_limit=1 << 20)


@pytest.mark.parametrize("style", ["spawn", "start_soon"])
@pytest.mark.parametrize("_", range(8))  # Trio randomizes the order within a scheduler batch
async def test_task_spawned_during_nursery_close_is_tracked_to_completion(style: str, _: int) -> None:
    ran: list[int] = []

    async def late() -> None:
        ran.append(1)

    with trio.CancelScope() as host:
        async with open_runtime(CONFIG) as context:
            group = context.component("part").group
            done = trio.Event()

            async def job() -> None:
                try:
                    await trio.sleep_forever()
                finally:
                    done.set()

            getattr(group, style)(job)
            await trio.testing.wait_all_tasks_blocked()
            host.cancel()
            with trio.CancelScope(shield=True):
                await done.wait()
                getattr(group, style)(late)
    assert ran == [1]
    assert group.over
    assert group.task_count == 0


@pytest.mark.parametrize("kind", [SystemExit, KeyboardInterrupt])
def test_system_exit_from_the_report_sink_propagates(kind: type[BaseException]) -> None:
    def sink(report: ShutdownReport) -> None:
        raise kind

    async def main(context: ServiceContext) -> None:
        pass

    config = RuntimeConfig(signals=False, report_sink=sink)
    with pytest.raises(BaseException) as left:
        Runtime.plan(config).build().run(main)
    found = left.value
    assert isinstance(found, kind) or (isinstance(found, BaseExceptionGroup) and found.subgroup(kind) is not None)


@pytest.mark.row("runtime:R117")
@pytest.mark.parametrize("how", ["cancel", "kill"])
async def test_writer_cancelled_before_starting_fails_its_accepted_writes(
    tmp_path: Path, how: Literal["cancel", "kill"]
) -> None:
    async with open_runtime(CONFIG) as context:
        part = context.component("part")
        writer = MetadataWriter.of(part, "writer")
        task = writer.start(part.group)
        receipt = writer.submit_next("a", tmp_path / "a", b"x")
        assert isinstance(receipt, MetadataReceipt)
        if how == "cancel":
            task.cancel()
        else:
            part.group.close("kill")
        await task.wait()
        with trio.fail_after(10), pytest.raises(MetadataWriteFailed):
            await receipt.durable()
        assert not writer.accepting
    assert not (tmp_path / "a").exists()


async def test_callback_unsubscribed_by_another_callback_is_not_called() -> None:
    called: list[str] = []
    async with open_runtime(CONFIG) as context:
        group = context.component("part").group
        group.at_stop(lambda: unsubscribe())
        unsubscribe = group.at_stop(lambda: called.append("taken back"))
        group.at_stop(lambda: called.append("last"))
        group.close()
    assert called == ["last"]
