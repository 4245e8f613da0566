"""The guide's supervisor of an external program, with real processes and signals."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from functools import partial

import pytest

from tests._polling import wait_for
from tests._subprocess import Child
from tests.project.tutorial_runner import marked_blocks

pytestmark = pytest.mark.system

PROGRAM = """
import os, signal, subprocess, sys, time

def on_sigterm(*_):
    os.write(1, b"got SIGTERM\\n")
    if sys.argv[1] == "exits":
        sys.exit()

signal.signal(signal.SIGTERM, on_sigterm)
print(os.getpid(), subprocess.Popen(["sleep", "120"]).pid, flush=True)
time.sleep(120)
"""


def has_exited(pid):
    """Count a zombie as exited, because the first process of a container may never reap it."""
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True, check=False).stdout
    return state.strip()[:1] in ("", "Z")


@contextmanager
def supervised(folder, at_sigterm):
    """Yield the supervising process, and a function that reads the IDs of the next program and its subprocess."""
    [source] = marked_blocks("test_external_program_is_restarted_and_leaves_no_orphan")
    command = '["redis-server", "--bind", "127.0.0.1"]'
    assert command in source
    (folder / "keeper.py").write_text(source.replace(command, repr([sys.executable, "-c", PROGRAM, at_sigterm])))
    started = []

    def next_pids():
        started.extend(map(int, keeper.read_line().split()))
        return started[-2:]

    restore_sighup = partial(signal.signal, signal.SIGHUP, signal.SIG_DFL)  # `nohup` ignores it.
    with Child("-m", "actors.cli", "run", "keeper:serve", cwd=folder, prepare=restore_sighup) as keeper:
        try:
            yield keeper, next_pids
        finally:
            for pid in started:  # An orphan would keep the pipes open.
                if not has_exited(pid):
                    with suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)


def wait_for_exit(pids):
    wait_for(lambda: all(map(has_exited, pids)), within=10)


def test_external_program_is_restarted_and_leaves_no_orphan(tmp_path):
    with supervised(tmp_path, "exits") as (keeper, next_pids):
        first = next_pids()
        os.kill(first[0], signal.SIGKILL)
        second = next_pids()
        wait_for_exit(first)
        keeper.signal(signal.SIGTERM)
        keeper.expect("got SIGTERM")
        wait_for_exit(second)
        status, _, errors = keeper.finish()
    assert status == 0, errors
    assert "exited with status -9" in errors


def test_a_second_ctrl_c_kills_a_program_that_ignores_sigterm(tmp_path):
    with supervised(tmp_path, "ignores") as (keeper, next_pids):
        pids = next_pids()
        keeper.signal(signal.SIGINT)
        keeper.expect("got SIGTERM")
        assert not any(map(has_exited, pids))
        keeper.signal(signal.SIGINT)
        assert keeper.process.wait(5) == 130  # well before the program's 10 seconds are over
        wait_for_exit(pids)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGHUP], ids=lambda number: number.name)
def test_an_unhandled_signal_leaves_the_program_running(tmp_path, number):
    with supervised(tmp_path, "exits") as (keeper, next_pids):
        pids = next_pids()
        keeper.signal(number)
        assert keeper.process.wait(10) == -number
        assert not any(map(has_exited, pids))
