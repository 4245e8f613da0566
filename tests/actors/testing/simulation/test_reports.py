"""Failure reports, fault reduction and replay."""

import gc
import random
import re
import shlex
import subprocess
import sys

import pytest
import trio

from actors import open_system
from actors.testing import SimulationFailed, run_simulation
from lifecycle import LocalFiles
from tests._scale import scaled
from tests.actors.testing.test_fixtures import PATHS, PLUGIN
from tests.project._recipes import program_with
from tests.project.tutorial_runner import marked_blocks


async def assumes_no_pauses(simulation):
    async def main():
        while True:
            before = trio.current_time()
            await trio.sleep(1)
            assert trio.current_time() - before < 5

    await simulation.start_host("a", main)
    await simulation.inject_faults(300, interval=2)


def test_a_failure_is_reduced_to_the_faults_that_cause_it():
    with pytest.raises(SimulationFailed) as found:
        run_simulation(assumes_no_pauses)
    trace = found.value.trace
    ((number, fault),) = trace.faults.items()
    assert number > 1
    assert "pause a" in fault
    with pytest.raises(SimulationFailed) as again:
        eval(found.value.replay)
    assert again.value.trace == trace


def test_a_hang_fails_at_the_time_limit_even_if_shielded():
    async def hangs(simulation):
        with trio.CancelScope(shield=True):
            await trio.sleep_forever()

    with pytest.raises(SimulationFailed, match=r"time_limit=5 .*hangs"):
        run_simulation(hangs, time_limit=5)


def test_a_hang_inside_the_framework_shows_the_line_of_the_test():
    async def hangs(simulation):
        async with open_system() as system:
            await system.wait_stopped()

    with pytest.raises(SimulationFailed, match=r"time_limit=5 .*hangs \(.*test_reports\.py:\d+\)"):
        run_simulation(hangs, time_limit=5)


@pytest.mark.parametrize(("end", "raised"), [(pytest.fail, SimulationFailed), (pytest.skip, pytest.skip.Exception)])
def test_pytest_failures_are_reported_and_skips_propagate(end, raised):
    async def ends(simulation):
        end("on purpose")

    with pytest.raises(raised, match="on purpose"):
        run_simulation(ends)


def test_a_livelock_fails(monkeypatch):
    async def spins(simulation):
        while True:
            await trio.lowlevel.checkpoint()

    monkeypatch.setattr("actors.testing._simulation._scheduler.MAX_BUSY_BATCHES", 1000)
    with pytest.raises(SimulationFailed, match="Livelock"):
        run_simulation(spins)


def test_global_state_is_seeded_and_then_restored():
    async def sleeps(simulation):
        await trio.sleep(random.random())

    before = random.getstate(), gc.isenabled()
    one, again, other = run_simulation(sleeps, seeds=[1, 1, 2])
    assert one.digest == again.digest != other.digest
    assert (random.getstate(), gc.isenabled()) == before
    assert type(LocalFiles()) is LocalFiles


@pytest.mark.system
@pytest.mark.parametrize("rootdir", [".", ".."])
def test_the_how_to_finds_replays_and_fixes_its_bug(tmp_path, rootdir):
    def run(*arguments):
        command = [sys.executable, "-m", "pytest", *PLUGIN, "--tb=short", f"--rootdir={rootdir}", *arguments]
        output = subprocess.run(command, cwd=tmp_path, env=PATHS, capture_output=True, text=True, check=False).stdout
        return re.search(r"Seed \d+ failed.*?Replay: pytest ([^\n]*)", output, re.DOTALL) or pytest.fail(output)

    program = program_with("async def test_numbers_are_unique(")
    assert len(program.splitlines()) < 40
    (tmp_path / "test_invoices.py").write_text(program)
    found = run("test_invoices.py", "--tenure-seeds=100")
    assert "duplicate invoice number" in found[0]
    assert run(*shlex.split(found[1]))[0] == found[0]

    (diff,) = marked_blocks("test_the_how_to_finds_replays_and_fixes_its_bug")
    old, new = (line[1:] for line in diff.splitlines())
    fixed = {}
    exec(program.replace(old, new), fixed)
    run_simulation(fixed["test_numbers_are_unique"], seeds=[int(found[0].split()[1]), *scaled([], [100, 101])])
