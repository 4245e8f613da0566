"""Process-lane workers and the programs that they start do not outlive their owners."""

import os
import signal
import subprocess
import time
from pathlib import Path

import pytest
import trio

from lifecycle import LanePolicy, open_runtime

ONE = LanePolicy(max_concurrency=1)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
async def test_programs_get_default_signal_handling(number):
    async with open_runtime() as context:
        lane = context.lanes.processes("work", ONE)
        assert await lane.run(subprocess.call, ["sh", "-c", f"kill -{number:d} $$"]) == -number


@pytest.mark.parametrize("without_setsig", [False, True])
def test_busy_worker_and_its_programs_end_with_a_killed_parent(program, tmp_path, without_setsig):
    if without_setsig:
        (tmp_path / "sitecustomize.py").write_text("import fcntl; vars(fcntl).pop('F_SETSIG', None)")
    child = program(f"""
        import os
        from lifecycle import LanePolicy
        os.environ["PYTHONPATH"] = {str(tmp_path)!r}
        async def main(context):
            work = "import os; os.system('sleep 40 &'); print('busy', flush=True); sum(range(4 * 10**9))"
            await context.lanes.processes("work", LanePolicy(max_concurrency=1)).run(exec, work)
        run(main)
    """)
    child.expect("busy")
    child.signal(signal.SIGKILL)
    # This returns only when every process has closed the shared stdout, and gives up before `sleep` would end.
    assert child.finish(timeout=30)[0] == -signal.SIGKILL


def test_worker_buffers_its_output_until_the_end_of_each_call(program):
    child = program("""
        from lifecycle import LanePolicy
        async def main(context):
            lane = context.lanes.processes("work", LanePolicy(max_concurrency=1))
            await lane.run(exec, "import sys; print('line buffering:', sys.stdout.line_buffering)")
            await lane.run(exec, "import time; time.sleep(40)")
        run(main)
    """)
    child.expect("line buffering: False")
    child.signal(signal.SIGKILL)
    assert child.finish(timeout=30)[0] == -signal.SIGKILL


def has_exited(pid):
    for _ in range(500):
        try:
            os.kill(pid, 0)
        except ProcessLookupError:
            return True
        try:
            if ") Z " in Path(f"/proc/{pid}/stat").read_text():
                return True
        except OSError:
            pass
        time.sleep(0.02)
    return False


@pytest.mark.parametrize("end", ["crash", "shutdown"])
async def test_programs_end_with_an_idle_worker(end):
    async with open_runtime() as context:
        lane = context.lanes.processes("work", ONE)
        program = await lane.run(os.spawnlp, os.P_NOWAIT, "sleep", "sleep", "40")
        if end == "crash":
            os.kill(lane.pids[0], signal.SIGKILL)
        else:
            await lane.shutdown(trio.current_time() + 10)
        assert await trio.to_thread.run_sync(has_exited, program)
