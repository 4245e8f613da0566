"""Process lanes: serialization, timeouts and worker failures."""

import errno
import math
import os
import re
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

import attrs
import pytest
import trio
import trio.testing

from actors.testing import eventually
from lifecycle import (
    ConfigInvalid,
    ContractViolation,
    LaneClosed,
    LaneFull,
    LanePolicy,
    LaneQueueTimedOut,
    LaneRefusal,
    LaneTaskTimedOut,
    ProcessLane,
    RuntimeConfig,
    ServiceContext,
    WorkerDied,
    WorkFailed,
    open_runtime,
)
from tests.lifecycle.lanes import _lane_work as work

LONG = 60.0
ONE = LanePolicy(max_concurrency=1, max_queue=1, queue_timeout=LONG, task_timeout=LONG)
CONFIG = RuntimeConfig(signals=False, memory_limit=1 << 20, shutdown_within=LONG)


@asynccontextmanager
async def runtime(policy: LanePolicy = ONE) -> AsyncGenerator[tuple[ServiceContext, ProcessLane, trio.Nursery]]:
    async with open_runtime(CONFIG) as context:
        part = context.component("part")
        lane = part.lanes.processes("work", policy, max_bytes=100_000)
        async with trio.open_nursery() as nursery:
            yield part, lane, nursery
        pids = lane.pids
        part.group.close()
        await eventually(lambda: part.group.over, within=LONG)
        assert not any(map(exists, pids))
        assert lane.pids == ()


def exists(pid: int) -> bool:
    """Return whether the process exists and has not exited."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except FileNotFoundError, ProcessLookupError:
        return False
    return state != "Z"


async def hanging(folder: Path) -> tuple[int, int]:
    """Return the PIDs of the hung worker and its child."""
    file = folder / "pids"
    await eventually(file.exists, within=LONG)
    one, two = map(int, file.read_text().split())
    assert exists(one)
    assert exists(two)
    return one, two


async def test_worker_process_is_reused_between_calls() -> None:
    async with runtime() as (_, lane, _):
        assert lane.pids == ()  # workers start lazily
        pid = await lane.run(work.pid)
        assert pid != os.getpid()
        assert lane.pids == (pid,)
        assert await lane.run(work.pid) == pid
        assert await lane.run(work.Counter.double, 21) == 42
        assert await lane.run(work.length, b"x" * 50_000) == 50_000
        assert (lane.snapshot().completed, lane.snapshot().lane_running) == (4, 0)


async def test_worker_exception_includes_its_traceback() -> None:
    async with runtime() as (_, lane, _):
        pid = await lane.run(work.pid)
        with pytest.raises(ValueError, match="planted") as caught:
            await lane.run(work.fail, "planted")
        assert "_lane_work.py" in str(caught.value.__cause__)
        for fn, kind in ((work.raise_unpicklable, "UnpicklableError"), (work.leave, "SystemExit")):
            with pytest.raises(WorkFailed) as failed:
                await lane.run(fn)
            assert failed.value.kind == kind
            assert "_lane_work.py" in failed.value.text
        assert await lane.run(work.pid) == pid
        assert lane.snapshot().failed == 3


async def test_timeout_kills_the_worker_and_its_descendants(tmp_path: Path) -> None:
    async with runtime() as (_, lane, nursery):
        ended: list[LaneTaskTimedOut] = []

        async def call() -> None:
            scope_ends = trio.current_time() + LONG
            with pytest.raises(LaneTaskTimedOut) as caught:
                await lane.run(work.hang, str(tmp_path), deadline=scope_ends, task_timeout=1)
            ended.append(caught.value)

        nursery.start_soon(call)
        pids = await hanging(tmp_path)
        (record,) = lane.pool.records()
        assert record.stack == (f"in process {pids[0]}",)
        await eventually(lambda: len(ended) == 1, within=LONG)
        await eventually(lambda: not any(map(exists, pids)), within=LONG)
        await eventually(lambda: lane.snapshot().lane_running == 0, within=LONG)
        assert not ended[0].by_deadline
        assert await lane.run(work.pid) not in pids  # a new worker takes the freed slot


async def test_cancellation_kills_the_worker_and_frees_its_slot_after_exit(tmp_path: Path) -> None:
    async with runtime() as (context, lane, nursery):
        scope = trio.CancelScope()

        async def call() -> None:
            with scope:
                await lane.run(work.hang, str(tmp_path))

        nursery.start_soon(call)
        pids = await hanging(tmp_path)
        assert [task.lane for task in context.lanes.shared.running_closures()] == ["work"]
        scope.cancel()
        await eventually(lambda: lane.snapshot().lane_running == 0, within=LONG)
        assert not exists(pids[0])
        await eventually(lambda: not exists(pids[1]), within=LONG)
        assert scope.cancelled_caught
        assert context.lanes.shared.running_closures() == ()


async def test_worker_that_exits_without_replying_is_reported_and_replaced() -> None:
    async with runtime() as (_, lane, _):
        with pytest.raises(WorkerDied) as caught:
            await lane.run(work.die, 5)
        assert caught.value.status == 5
        pid = await lane.run(work.pid)
        os.kill(pid, 9)  # while it is idle
        await eventually(lambda: not exists(pid), within=LONG)
        assert await lane.run(work.pid) != pid


async def test_worker_of_another_release_asks_for_a_restart(monkeypatch, capfd):
    monkeypatch.setattr("lifecycle._process._boot.RELEASE", "0.1.0")
    monkeypatch.setattr("sys.argv", ["x" * 1_000_000])  # The worker exits while this is being sent.
    async with runtime() as (_, lane, _):
        with pytest.raises(WorkerDied) as caught:
            await lane.run(work.pid)
    assert caught.value.status == 1
    assert "Restart the program" in capfd.readouterr().err


async def test_start_that_the_system_refuses_fails_only_its_own_call(monkeypatch):
    open_process, outcomes = trio.lowlevel.open_process, []

    async def refuse_once(*arguments, **options):
        monkeypatch.setattr(trio.lowlevel, "open_process", open_process)
        raise BlockingIOError(errno.EAGAIN, "no more processes")

    async def call():
        try:
            outcomes.append(await lane.run(pow, 2, 3))
        except LaneFull as error:
            outcomes.append(error)

    monkeypatch.setattr(trio.lowlevel, "open_process", refuse_once)
    async with runtime(attrs.evolve(ONE, max_concurrency=2)) as (_, lane, _):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(call)
            nursery.start_soon(call)
        await call()
    refusal, *results = outcomes
    assert "no more processes" in str(refusal)
    assert results == [8, 8]


async def test_call_that_kills_a_used_worker_is_not_repeated(tmp_path):
    async with runtime() as (_, lane, _):
        await lane.run(work.pid)
        with pytest.raises(WorkerDied):
            await lane.run(os.system, f"echo ran >> '{tmp_path}/log'; kill -s KILL 0")
        assert lane.snapshot().lane_running == 0
    assert (tmp_path / "log").read_text() == "ran\n"


async def test_call_from_outside_ends_if_the_scope_is_killed_before_the_lane_has_started():
    async def kill():
        part.group.close("kill")

    async with open_runtime(CONFIG) as context, trio.open_nursery() as nursery:
        part = context.component("part")
        lane = part.lanes.processes("work", ONE)
        nursery.start_soon(kill)
        with pytest.raises(LaneClosed):
            await lane.run(work.pid)


async def test_scope_exit_kills_running_workers(tmp_path: Path) -> None:
    async with open_runtime(CONFIG) as context:
        part = context.component("part")
        lane = part.lanes.processes("work", ONE)
        part.group.spawn(lane.run, work.hang, str(tmp_path))
        pids = await hanging(tmp_path)
        part.group.close()
        with pytest.raises(LaneClosed):
            await lane.run(work.pid)
        assert exists(pids[0])  # keeps running until the work deadline
        part.group.close("kill")
        await eventually(lambda: part.group.over, within=LONG)
        assert not exists(pids[0])
        assert lane.pids == ()


async def test_shutdown_waits_before_killing_workers(tmp_path: Path) -> None:
    async with runtime() as (_, lane, nursery):
        died: list[WorkerDied] = []

        async def call() -> None:
            with pytest.raises(WorkerDied) as caught:
                await lane.run(work.hang, str(tmp_path))
            died.append(caught.value)

        nursery.start_soon(call)
        pids = await hanging(tmp_path)
        first = await lane.shutdown(trio.current_time())
        assert (first.completed, first.pending) == (False, 1)
        await eventually(lambda: len(died) == 1, within=LONG)
        assert died[0].status == -9
        again = await lane.shutdown(trio.current_time() + LONG)
        assert (again.completed, again.pending) == (True, 0)
        assert not exists(pids[0])
        with pytest.raises(LaneClosed):
            await lane.run(work.pid)


async def test_process_lane_enforces_its_limits(tmp_path: Path) -> None:
    async with runtime() as (_, lane, nursery):
        scope = trio.CancelScope()

        async def call() -> None:
            with scope:
                await lane.run(work.hang, str(tmp_path))

        nursery.start_soon(call)
        await hanging(tmp_path)
        with pytest.raises(LaneQueueTimedOut):
            await lane.run(work.pid, queue_timeout=0.01)
        nursery.start_soon(lane.run, work.pid)
        await eventually(lambda: lane.snapshot().queued == 1, within=LONG)
        with pytest.raises(LaneFull):
            await lane.run(work.pid)
        scope.cancel()


async def test_a_result_that_is_too_large_is_refused() -> None:
    async with runtime() as (_, lane, _):
        with pytest.raises(LaneRefusal, match="over the limit of") as caught:
            await lane.run(work.make, 200_000)
        size, limit = map(int, re.findall(r"is (\d+) bytes, over the limit of (\d+)", str(caught.value))[0])
        assert size > limit == 100_000
        assert await lane.run(work.length, b"") == 0


async def test_unserializable_call_is_rejected_before_running() -> None:
    def local() -> None:
        pass

    async with runtime() as (_, lane, _):
        for refused in (lambda: 0, local, b"abc".hex, work.Counter()):
            with pytest.raises(ContractViolation, match="cannot serialize this call"):
                await lane.run(refused)  # type: ignore[arg-type]
        with pytest.raises(ContractViolation, match="cannot serialize this call") as caught:
            await lane.run(id, lambda: 0)
        assert caught.value.__cause__ is not None
        with pytest.raises(ContractViolation, match="limit"):
            await lane.run(work.length, b"x" * 200_000)
        assert (lane.pids, lane.snapshot().tasks) == ((), ())


async def test_process_lane_rejects_invalid_settings_and_another_trio_run() -> None:
    async with open_runtime(CONFIG) as context:
        with pytest.raises(ConfigInvalid, match="Invalid lane settings"):
            context.lanes.processes("work", LanePolicy(max_concurrency=0))
        with pytest.raises(ContractViolation, match="Invalid use of lane"):
            context.lanes.processes("work", ONE, max_bytes=0)
        assert context.group.task_count == 0
        lane = context.lanes.processes("work", ONE)

        async def elsewhere() -> None:
            await lane.run(work.pid)

        with pytest.raises(ContractViolation, match="Invalid use of lane"):
            await trio.to_thread.run_sync(trio.run, elsewhere)


@pytest.mark.system
async def test_policy_accepts_endless_timeouts_and_errors_name_the_setting_to_change() -> None:
    policy = LanePolicy(max_concurrency=1, max_queue=1, queue_timeout=math.inf, task_timeout=math.inf)
    async with open_runtime() as context:
        with pytest.raises(ConfigInvalid, match="queue_timeout"):
            context.lanes.processes("invalid", attrs.evolve(policy, queue_timeout=math.nan))
        lane = context.lanes.processes("batch", policy, max_bytes=1000)
        with pytest.raises(ContractViolation, match="increase max_bytes"):
            await lane.run(len, bytes(1000))
        with pytest.raises(LaneTaskTimedOut, match="its task_timeout expired"):
            await lane.run(time.sleep, 3600, task_timeout=0.01)
        assert await lane.run(pow, 2, 3) == 8
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lane.run, time.sleep, 3600)
            await trio.testing.wait_all_tasks_blocked()
            with pytest.raises(LaneQueueTimedOut, match=r"queue_timeout=math\.inf.*max_queue"):
                await lane.run(pow, 2, 3, queue_timeout=0.01)
            nursery.start_soon(lane.run, pow, 2, 3)
            await trio.testing.wait_all_tasks_blocked()
            with pytest.raises(LaneFull, match=r"queue_timeout=math\.inf.*max_queue"):
                await lane.run(pow, 2, 3)
            nursery.cancel_scope.cancel()
