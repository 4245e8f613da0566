"""The start of a child process: its release, the processes beside it, and the messages that arrive meanwhile."""

import tomllib

import pytest
import trio

from actors import ActorCrashed, Child, StartFailed, one_for_one
from actors.node import in_process
from actors.testing import open_test_system
from lifecycle._process._boot import RELEASE
from tests._subprocess import ROOT, collect, start
from tests.actors.node._pickled_actors import Mirror, Plain

LONG = 60.0


def test_the_release_that_a_child_checks_is_the_version_of_the_project():
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == RELEASE


@pytest.mark.system
async def test_child_of_another_release_asks_for_a_restart(monkeypatch, capfd):
    monkeypatch.setattr("lifecycle._process._boot.RELEASE", "0.1.0")
    async with open_test_system(shutdown_within=LONG) as system:
        with pytest.raises(StartFailed, match="exited with status 1"):
            await system.spawn(in_process(Mirror))
    assert "Restart the program" in capfd.readouterr().err


@pytest.mark.system
async def test_messages_that_arrive_throughout_a_restart_are_handled(caplog):
    async def wake_reader():
        """A message in every step of the scheduler would fill the mailbox, so only wake its reader as one does."""
        while True:
            mirror._mailbox.wake()
            await trio.lowlevel.checkpoint()

    async with open_test_system(shutdown_within=LONG) as system, trio.open_nursery() as nursery:
        supervisor = await system.supervise(one_for_one(max_restarts=100))
        mirror = await supervisor.start(Child(in_process(Mirror), Plain()))
        nursery.start_soon(wake_reader)
        for _ in range(6):  # The race depends on the order of two tasks.
            with pytest.raises(ActorCrashed):
                await mirror.ask(Mirror.change_and_crash())
            assert await mirror.ask(Mirror.echo(1)) == 1
        nursery.cancel_scope.cancel()
    assert "BusyResourceError" not in caplog.text


SCRIPT = """
import multiprocessing.resource_tracker  # as joblib does
import os
from functools import cache

import actors
from actors import Actor, Call, method
from actors.node import in_process

class Missing:
    def __reduce__(self):
        return "MISSING"

MISSING = Missing()

@cache
def cached():
    return 7

class Checker(Actor[Call["Checker"]]):
    @method
    def check(self, value, function):
        return value is MISSING, function(), value

async def main(system):
    return await (await system.spawn(in_process(Checker))).ask(Checker.check(MISSING, cached))

if __name__ == "__main__":
    assert actors.run(main) == (True, 7, MISSING)
    try:
        os.waitpid(-1, os.WNOHANG)
    except ChildProcessError:
        print("no process is left")
"""


@pytest.mark.system
def test_script_shares_its_globals_by_name_and_starts_no_resource_tracker(tmp_path):
    (tmp_path / "script.py").write_text(SCRIPT)
    assert collect(start("script.py", cwd=tmp_path, fork=False)) == (0, "no process is left\n", "")
