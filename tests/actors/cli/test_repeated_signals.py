"""One stop request that delivers SIGTERM twice is still one request, and a second request forces the exit."""

import os
import signal
import sys
import time
from contextlib import contextmanager, suppress

import pytest

from tests._polling import wait_for
from tests._subprocess import Child

pytestmark = pytest.mark.system

SERVICE = """
import sqlite3, time
import trio

async def writer(inbox):
    async for seconds in inbox:
        print("began", flush=True)
        await trio.sleep(seconds)
        print("done", flush=True)

async def backlog(system):
    ref = await system.spawn(writer)
    for _ in range(10):
        ref.tell(0.2)
    await system.wait_stopped()

async def endless(system):
    (await system.spawn(writer)).tell(3600)
    await system.wait_stopped()

async def blocker(inbox, block):
    async for _ in inbox:
        print("began", flush=True)
        await inbox.context.system.stopping.wait()
        block()
        await trio.sleep(0.2)
        print("done", flush=True)

def in_python():
    print("blocked", flush=True)
    time.sleep(2.5)

def in_c():  # SQLite's busy wait never returns to the interpreter, so no signal handler runs.
    one, two = (sqlite3.connect("locked.db", timeout=2.5) for _ in range(2))
    one.execute("begin exclusive")
    two.set_trace_callback(lambda _: print("blocked", flush=True))
    try:
        two.execute("begin exclusive")
    except sqlite3.OperationalError:
        pass

async def blocked_in_python(system):
    (await system.spawn(blocker, in_python)).tell(None)
    await system.wait_stopped()

async def blocked_in_c(system):
    (await system.spawn(blocker, in_c)).tell(None)
    await system.wait_stopped()
"""

QUICK = """
import sys
from lifecycle import Runtime, RuntimeConfig

async def main(context):
    print("began", flush=True)
    await context.stopping.wait()

Runtime.plan(RuntimeConfig(on_overrun=sys.argv[1])).build().run(main)
print("stopped", flush=True)
print(input(), flush=True)
"""


@contextmanager
def serving(folder, function, *, under_uv=False):
    """Run a function of the service in a process group of its own, until its first handler has begun."""
    (folder / "service.py").write_text(SERVICE)
    command = ["-m", "actors.cli", "run", f"service:{function}", "--within", "7200"]
    if under_uv:
        command = ["-m", "uv", "run", "--offline", "--no-project", "--python", sys.executable, "python", *command]
    with Child(*command, cwd=folder, start_new_session=True, fork=False) as service:
        try:
            service.expect("began")
            yield service
        finally:
            with suppress(ProcessLookupError):
                os.killpg(service.process.pid, signal.SIGKILL)


def wait_for_shutdown(service):
    wait_for(lambda: "shutdown requested" in "".join(service.errors))


@pytest.mark.parametrize("is_repeated", [False, True])
def test_sigterm_to_the_process_group_of_a_launcher_finishes_the_backlog(tmp_path, is_repeated):
    with serving(tmp_path, "backlog", under_uv=True) as service:
        os.killpg(service.process.pid, signal.SIGTERM)
        if is_repeated:  # The kernel often merges the forwarded signal with the first, which would hide a fault.
            time.sleep(0.05)
            service.signal(signal.SIGTERM)
        status, output, errors = service.finish()
    assert (status, output.count("done")) == (0, 10), errors


@pytest.mark.parametrize("under_uv", [False, True])
def test_second_ctrl_c_forces_the_exit_at_once(tmp_path, under_uv):
    with serving(tmp_path, "endless", under_uv=under_uv) as service:
        os.killpg(service.process.pid, signal.SIGINT)
        wait_for_shutdown(service)
        os.killpg(service.process.pid, signal.SIGINT)
        status, _, errors = service.finish()
    assert status != 0
    assert "second signal, forcing shutdown" in errors


def test_later_sigterm_forces_the_exit(tmp_path):
    with serving(tmp_path, "endless") as service:
        service.signal(signal.SIGTERM)
        wait_for_shutdown(service)
        service.signal(signal.SIGTERM)
        time.sleep(1.1)
        service.signal(signal.SIGTERM)
        status, _, errors = service.finish()
    assert status != 0
    assert "second signal, forcing shutdown" in errors


@pytest.mark.parametrize("function", ["blocked_in_python", "blocked_in_c"])
def test_blocked_loop_does_not_turn_a_repeat_into_a_second_request(tmp_path, function):
    with serving(tmp_path, function) as service:
        service.signal(signal.SIGTERM)
        service.expect("blocked")
        service.signal(signal.SIGTERM)
        status, output, errors = service.finish()
    assert (status, output) == (0, "done\n"), errors


@pytest.mark.parametrize("on_overrun", ["exit", "wait"])
@pytest.mark.parametrize("is_repeat", [True, False])
def test_only_a_later_sigterm_kills_a_program_whose_shutdown_is_over(on_overrun, is_repeat):
    with Child("-c", QUICK, on_overrun) as program:
        program.expect("began")
        program.signal(signal.SIGTERM)
        program.expect("stopped")
        time.sleep(0 if is_repeat else 1.1)
        program.signal(signal.SIGTERM)
        if is_repeat:
            program.send("saved")
        assert program.finish()[:2] == ((0, "saved\n") if is_repeat else (-signal.SIGTERM, ""))
