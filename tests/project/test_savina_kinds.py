"""The Savina benchmark measures the kind of actor that each figure names. No speed is asserted."""

from inspect import iscoroutinefunction

import pytest
import trio
import trio.testing

from actors import Actor, handles
from benchmarks.savina.__main__ import KINDS, SPAWNING
from benchmarks.savina._kinds import as_function, with_async_handlers
from benchmarks.savina._runtimes import on_tenure
from benchmarks.savina._workloads import WORKLOADS, Get


@pytest.mark.parametrize("convert", [with_async_handlers, as_function])
def test_each_kind_does_the_operations_of_the_original_workloads(convert):
    # The number of a philosopher's refused requests depends on the scheduler.
    workloads = {name: run for name, (run, _) in WORKLOADS.items() if name != "philosophers"}
    expected = {name: on_tenure(run, 10) for name, run in workloads.items()}
    assert {name: on_tenure(run, 10, convert) for name, run in workloads.items()} == expected


@pytest.mark.parametrize("kind", KINDS)
async def test_only_a_def_handler_runs_in_the_task_of_its_caller(actor_system, kind):
    class Recorder(Actor[Get]):
        @handles(Get)
        def get(self, msg: Get):
            return trio.lowlevel.current_task()

    convert = KINDS[kind]
    recorder = await actor_system.spawn(Recorder if convert is None else convert(Recorder))
    await trio.testing.wait_all_tasks_blocked()
    is_inline = await recorder.ask(Get()) is trio.lowlevel.current_task()
    assert is_inline == (convert is None)


@pytest.mark.parametrize("name", SPAWNING)
def test_the_spawn_workloads_spawn_only_functions_at_every_depth(monkeypatch, name):
    def spy(body):
        bodies.append(as_function(body))
        return bodies[-1]

    bodies = []
    monkeypatch.setattr("benchmarks.savina._kinds.as_function", spy)
    run, _ = WORKLOADS[name]
    actors = on_tenure(run, 10, spy)
    assert [iscoroutinefunction(body) for body in bodies] == [True] * actors
