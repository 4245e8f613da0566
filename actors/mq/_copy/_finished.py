"""The finished jobs of a copy, whose results a workflow may still read, and those that should have finished."""

from collections.abc import Callable
from typing import Final

import trio

from actors._jobs.table._control import START, JobDetails
from actors._jobs.table._values import MAX_PAGE_BYTES, WORKER_TTL, WorkerDeclaration
from lifecycle._util._environment import id_random
lazy from actors._jobs.table._protocol import JobStore

from ._source import CopyFailed

_PAGE: Final = 1000
_BEAT_INTERVAL: Final = 1.0


async def copy_finished(source: JobStore, target: JobStore, queue: str) -> None:
    """Copy a queue's succeeded and cancelled jobs. They never run, so they need not be held until it is verified."""
    batch, size = list["JobDetails"](), 0
    for state in ("succeeded", "cancelled"):
        after = START
        while page := await source.control.newest(queue, state, _PAGE, after):
            after = page[-1].position
            for listed in page:
                has_result = state == "succeeded" and listed.expires_at is not None  # A listing omits it.
                if found := await source.control.find(listed.job.id) if has_result else listed:
                    batch.append(found)
                    size += len(found.job.arguments) + len(found.result)
                if len(batch) >= _PAGE or size >= MAX_PAGE_BYTES:
                    await target.restore_finished(batch)
                    batch, size = [], 0
    if batch:
        await target.restore_finished(batch)


async def end_cancelled(table: JobStore, queue: str, report: Callable[[str], None]) -> bool:
    """End the jobs that were cancelled while they ran on a dead worker, and return whether there were any.

    Their copies would run again. They end in the source, because the target has no entities to tell yet. This joins as
    a worker without queues, which rescues the jobs of dead ones like any other. Raises `CopyFailed`.
    """
    if not await _has_cancelled(table, queue):
        return False
    report(f"Waiting about {WORKER_TTL:.0f} s to end the cancelled {queue} jobs of a dead worker.")
    deadline = trio.current_time() + 3 * WORKER_TTL
    async with table.worker(WorkerDeclaration(id_random().getrandbits(62) + 1, "--copy-to", (), 0)) as session:
        await session.join(1, {})
        await session.survey()
        while (is_left := await _has_cancelled(table, queue)) and trio.current_time() < deadline:
            await trio.sleep(_BEAT_INTERVAL)
            await session.beat({}, had_error=False)
        await session.leave({})
    if is_left:
        raise CopyFailed(f"a cancelled {queue} job is still running; stop all processes of the application first")
    return True


async def _has_cancelled(table: JobStore, queue: str) -> bool:
    after = START
    while page := await table.control.newest(queue, "running", _PAGE, after):
        if any(each.is_cancelled for each in page):
            return True
        after = page[-1].position
    return False
