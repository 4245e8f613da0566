"""A child process may finish its exit, and its exit leaves the parent's shared memory alone."""

import pytest
import trio

from actors import Child, one_for_one, open_system
from actors.node import in_process
from tests._subprocess import collect, start
from tests.actors.node._exact_actors import Uploader

pytestmark = pytest.mark.system

LONG = 60.0


async def test_threads_and_exit_handlers_get_more_than_a_second_after_an_orderly_stop(tmp_path, caplog):
    async with open_system(shutdown_within=LONG) as system:
        await (await system.spawn(in_process(Uploader))).ask(Uploader.upload(tmp_path, 0.75))
    assert {path.name for path in tmp_path.iterdir()} == {"thread", "atexit"}
    assert not caplog.records


@pytest.mark.parametrize("shutdown_within", [None, 5], ids=["a stop without a deadline", "a short shutdown"])
async def test_process_with_an_endless_thread_is_killed_with_a_warning(tmp_path, caplog, shutdown_within):
    async with open_system(shutdown_within=shutdown_within or LONG) as system:
        uploader = await system.spawn(in_process(Uploader), name="uploader")
        await uploader.ask(Uploader.upload(tmp_path, 3600))
        if shutdown_within is None:
            await uploader.stop()
    assert system.report.is_healthy()  # Five seconds would exceed the short deadline.
    (warning,) = caplog.messages
    assert "Killed the process of actor /uploader" in warning


async def test_the_waits_for_supervised_children_with_endless_threads_do_not_add_up(tmp_path, caplog):
    async with open_system(shutdown_within=LONG) as system:
        children = [Child(in_process(Uploader), name=name) for name in ("last", "first")]
        for uploader in (await system.supervise(one_for_one(), *children)).children():
            await uploader.ask(Uploader.upload(tmp_path, 3600))
    first, last = (record.args[1] for record in caplog.records)
    assert last < 5 <= first


async def test_shutdown_that_begins_during_the_exit_shortens_the_wait(tmp_path):
    async with open_system(shutdown_within=3.5) as system:
        uploader = await system.spawn(in_process(Uploader))
        await uploader.ask(Uploader.upload(tmp_path, 3600))
        with trio.move_on_after(0.5):
            await uploader.stop()
    assert system.report.is_healthy()


async def test_virtual_clock_that_skips_the_wait_causes_no_warning(caplog, mock_clock):
    async with open_system(shutdown_within=LONG) as system:
        uploader = await system.spawn(in_process(Uploader))
        mock_clock.autojump_threshold = 0.05
        await uploader.stop()
    assert "atexit" not in caplog.text


SHARES_MEMORY = """
import os
from multiprocessing import resource_tracker
from multiprocessing.shared_memory import SharedMemory

import actors
from actors import Actor, Call, method
from actors.node import in_process
from lifecycle import LanePolicy

def identify_tracker():
    return os.fstat(resource_tracker.getfd()).st_ino

def read(block):
    return block.buf[0], identify_tracker()

class Reader(Actor[Call["Reader"]]):
    @method
    def read(self, block: SharedMemory) -> tuple[int, int]:
        return read(block)

async def main(system, block):
    reader = await system.spawn(in_process(Reader))
    pool = system.service.lanes.processes("readers", LanePolicy(max_concurrency=1, task_timeout=60))
    return [await reader.ask(Reader.read(block)), await pool.run(read, block)]

if __name__ == "__main__":
    block = SharedMemory(create=True, size=16)
    block.buf[0] = 7
    # A tracker of the child's own would race with the end of its process group, and not always delete the block.
    assert actors.run(main, block) == [(7, identify_tracker())] * 2
    block.close()
    block.unlink()
"""


def test_shared_memory_outlives_an_actors_process_and_a_pools_worker(tmp_path):
    (tmp_path / "script.py").write_text(SHARES_MEMORY)
    assert collect(start("script.py", cwd=tmp_path, fork=False)) == (0, "", "")
