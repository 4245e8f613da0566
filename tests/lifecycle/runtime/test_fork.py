"""A forked child is an ordinary Python process, and does not affect its parent."""

import json
import signal
import socket
from pathlib import Path

import pytest

from lifecycle import LocalFiles, lock_directory
from tests._polling import wait_for
from tests._subprocess import ROOT, Child, environment
from tests.lifecycle._program import final_report

pytestmark = pytest.mark.system

PROGRAM = Path(__file__).with_name("_forking.py")
IGNORE_THREADS = "import os, warnings; warnings.simplefilter('ignore', DeprecationWarning)"  # Python warns on fork

ORDINARY = {
    "sys.exit": 3,
    "os._exit": 4,
    "event loops": 5,
    "exception": 1,
    "SIGTERM": -signal.SIGTERM,
    "SIGHUP": -signal.SIGHUP,
    "terminate": -signal.SIGTERM,
    "pools": 2,
    "preexec_fn": -signal.SIGTERM,
    "blocked": [],
}


@pytest.mark.parametrize("host", ["runtime", "trio", "asyncio", "tenure run"])
def test_forked_child_is_an_ordinary_process(host, tmp_path):
    (tmp_path / "level").write_text("warning")
    run = ["-m", "actors.cli", "run", "_forking:serve", "--log-level-file", "level"]
    env = {**environment(), "PYTHONPATH": f"{ROOT}:{PROGRAM.parent}"}
    with Child(*(run if host == "tenure run" else [PROGRAM, host]), cwd=tmp_path, env=env) as child:
        status, out, err = child.finish()
    assert status == 0, err
    assert json.loads(out) == {"body": ORDINARY, "lane": ORDINARY, "exits": [3] * 6, "stopping": False}
    assert err.count("Traceback") == err.count("ValueError: invalid literal") == 2, err


def test_ctrl_c_interrupts_the_children_and_counts_once_in_the_parent():
    with Child(PROGRAM, "interrupted", start_new_session=True) as child:
        assert child.finish() == (0, "[6, 6] True\n", "")


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


def test_child_keeps_no_port_lock_or_worker_of_its_killed_parent(tmp_path):
    with Child(PROGRAM, "leave child", cwd=tmp_path) as parent:
        exit_code_in_actor_process, ports, workers = json.loads(parent.read_line())
        assert exit_code_in_actor_process == -signal.SIGTERM
        parent.process.kill()
        parent.process.wait()
        lock_directory(LocalFiles(), tmp_path / "data").release()
        for port in ports:
            socket.create_server(("127.0.0.1", port)).close()
        with socket.socket(socket.AF_UNIX) as client, pytest.raises(ConnectionRefusedError):
            client.connect(str(tmp_path / "tubes"))
        wait_for(lambda: not any(map(is_running, workers)))


def test_child_gets_the_signal_handlers_of_the_application(program):
    child = program(f"""
        {IGNORE_THREADS}
        import signal
        signal.signal(signal.SIGTERM, lambda *_: os._exit(7))
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        async def main(context):
            if not os.fork():
                signal.raise_signal(signal.SIGINT)
                signal.raise_signal(signal.SIGTERM)
            say(os.waitstatus_to_exitcode(os.wait()[1]))
        run(main)
    """)
    child.expect("7")
    assert final_report(child).reason == "finished"


def test_child_that_is_forked_during_shutdown_can_run_its_own_runtime(program):
    child = program(f"""
        {IGNORE_THREADS}
        import signal
        async def stop(context):
            signal.raise_signal(signal.SIGTERM)
            await context.stopping.wait()
        async def main(context):
            await stop(context)
            if not os.fork():
                sys.exit(Runtime.plan().build().run(stop).reason != "signal")
            say(os.wait()[1])
        run(main)
    """)
    child.expect("0")
    assert final_report(child).reason == "signal"


def test_child_cannot_continue_the_event_loop_of_its_parent(program):
    child = program(f"""
        {IGNORE_THREADS}
        async def forks():
            if os.fork():
                say(os.waitstatus_to_exitcode(os.wait()[1]))
        async def main(context):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(forks)
            if not os.fork():
                await trio.sleep(0.01)
            say(os.waitstatus_to_exitcode(os.wait()[1]))
        run(main)
    """)
    child.expect("0")
    child.expect("1")
    assert final_report(child).reason == "finished"


def test_exit_of_a_child_is_not_the_reply_of_a_process_lane(program):
    work = f"{IGNORE_THREADS}\nif not os.fork(): raise SystemExit(3)\nprint(os.wait()[1] >> 8, flush=True)"
    child = program(f"""
        from lifecycle import LanePolicy
        async def main(context):
            lane = context.lanes.processes("work", LanePolicy(max_concurrency=1))
            say(await lane.run(exec, {work!r}), await lane.run(abs, -1))
        run(main)
    """)
    child.expect("3")
    child.expect("None 1")
    assert final_report(child).is_healthy()
