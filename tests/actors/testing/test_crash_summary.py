"""The pytest settings, and the summary of crashes that no code received. Each test runs a pytest session."""

from __future__ import annotations

import subprocess
import sys
from importlib.util import find_spec

import pytest

from .test_fixtures import PATHS, PLUGIN, run_pytest

pytestmark = [pytest.mark.system, pytest.mark.smoke]

CRASHES = """
import pytest
import trio

from actors import Actor, ActorCrashed, Call, Child, method, one_for_one
from actors.testing import FaultPlan

class Mailer(Actor[Call["Mailer"]]):
    @method
    def report(self) -> None:
        print(self.cuont)

    @method
    def mail(self, to: int) -> None:
        raise LookupError(f"unknown recipient {to}")

async def start(system, factory=Mailer):
    return await (await system.supervise(one_for_one())).start(Child(factory))

async def test_unseen(actor_system):
    for number in range(120):  # more than the kit remembers
        with pytest.raises(ActorCrashed):
            await (await start(actor_system)).ask(Mailer.mail(number))
    (await start(actor_system)).tell(Mailer.report())
    await trio.sleep(100)

async def test_received(actor_system_both):
    with pytest.raises(ActorCrashed):
        await (await start(actor_system_both)).ask(Mailer.mail(1))

@pytest.mark.actor_system(unread_failures=True)
async def test_allowed(actor_system):
    (await start(actor_system)).tell(Mailer.report())
    await trio.sleep(100)

async def test_injected(actor_system):
    (await start(actor_system, FaultPlan(seed=1, crash=1).wrap(Mailer))).tell(Mailer.report())
    await trio.sleep(100)
"""


def listed_crashes(output):
    summary = output.partition("Tenure: crashes that no code received")[2]
    return [line for line in summary.splitlines() if line.startswith("test_it.py::")]


def test_the_summary_lists_only_a_crash_that_no_code_received(tmp_path):
    (tmp_path / "test_it.py").write_text(CRASHES)
    done = run_pytest(tmp_path)
    assert done.returncode == 0, done.stdout
    [line] = listed_crashes(done.stdout)
    assert line.startswith("test_it.py::test_unseen: ")
    assert line.endswith("test_it.py:11 in report")
    assert "cuont" in line


@pytest.mark.skipif(find_spec("xdist") is None, reason="The smoke tests do not install xdist.")
def test_the_summary_lists_a_crash_under_xdist(tmp_path):
    (tmp_path / "test_it.py").write_text(CRASHES)
    command = [sys.executable, "-m", "pytest", "-n1", *(each for each in PLUGIN if each != "-pno:xdist")]
    env = {name: value for name, value in PATHS.items() if not name.startswith("PYTEST_")}
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == 0, done.stdout
    [line] = listed_crashes(done.stdout)
    assert "cuont" in line


def test_the_setting_makes_such_a_crash_a_failure(tmp_path):
    (tmp_path / "test_it.py").write_text(CRASHES)
    done = run_pytest(tmp_path, ini="tenure_fail_on_crash = true")
    assert "1 failed, 4 passed" in done.stdout, done.stdout
    assert "FAILED test_it.py::test_unseen" in done.stdout
    assert "UncleanSystem" in done.stdout
    assert "cuont" in done.stdout


THREADS = """
import time

import pytest
import trio

from actors.testing import run_virtual

async def call():
    with trio.move_on_after(30):
        await trio.to_thread.run_sync(time.sleep, 0.2, abandon_on_cancel=True)
    return trio.current_time()

@pytest.fixture(scope="module")
def in_setup():
    return run_virtual(call)

def test_run_virtual(in_setup):
    assert in_setup == run_virtual(call) == 0

async def test_fixture(actor_system):
    assert await call() == 0

@pytest.mark.actor_system(wait_for_blocking_calls=False)
async def test_the_keyword_wins(actor_system):
    assert await call() == 30
"""


def test_the_setting_is_the_default_of_wait_for_blocking_calls(tmp_path):
    (tmp_path / "test_it.py").write_text(THREADS)
    done = run_pytest(tmp_path, ini="tenure_wait_for_blocking_calls = true")
    assert "3 passed" in done.stdout, done.stdout


SHUTDOWNS = """
import trio

from actors.testing import open_test_system

async def test_as_first_written(actor_system):
    actor_system.drain()
    await trio.sleep(10)
    assert actor_system.report.is_healthy()

async def test_as_advised(actor_system):
    async with open_test_system() as system:
        pass
    assert system.report.is_healthy()
"""


def test_a_test_that_stops_the_fixtures_system_is_told_how_to_test_a_shutdown(tmp_path):
    (tmp_path / "test_it.py").write_text(SHUTDOWNS)
    done = run_pytest(tmp_path)
    assert "1 failed, 1 passed" in done.stdout, done.stdout
    assert "put the work in `async with open_test_system() as system:`" in done.stdout
