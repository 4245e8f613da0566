"""A child process shares its parent's lifetime, shutdown deadline and shutdown report."""

import logging
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import trio

from actors import open_system
from actors.node import in_process
from actors.testing import eventually
from tests.actors.node._process_actors import (
    Delegator,
    LateDelegator,
    Note,
    Sleep,
    Spin,
    Square,
    WhoAreYou,
    Worker,
    echo,
    flushes,
    has_ended,
    lines,
    polls,
    relays,
    senses,
)
from tools.conformance import ROOT

pytestmark = pytest.mark.system

LONG = 60.0


async def test_child_report_is_nested_in_actor_report(tmp_path: Path) -> None:
    log = tmp_path / "log"
    async with open_system(shutdown_within=LONG) as system:
        ref = await system.spawn(in_process(Worker), str(log), name="worker")
        pid = await ref.ask(WhoAreYou())
        ref.tell(Note("the last one"))
    report = system.report
    assert report is not None
    assert report.is_healthy()
    (worker,) = [node for node in report.walk() if node.name == "worker" and node.children]
    assert [child.name for child in worker.children] == [f"process-{pid}"]
    assert lines(log) == ["the last one", "ends: drained"]


async def test_unresponsive_child_is_killed_and_reported(tmp_path: Path) -> None:
    log = tmp_path / "log"
    async with open_system(shutdown_within=1) as system:
        ref = await system.spawn(in_process(Worker), str(log), name="worker")
        pid = await ref.ask(WhoAreYou())
        ref.tell(Spin())
        await eventually(lambda: lines(log) == ["spins"], within=LONG)
    assert has_ended(pid)
    report = system.report
    assert report is not None
    assert not report.is_healthy()
    assert report.outcome == "completed"  # No local task overran.
    (process,) = [node for node in report.walk() if node.name == f"process-{pid}"]
    assert process.outcome == "killed"
    assert "/worker sent no shutdown report in time" in process.annotations[0]


async def test_child_inherits_shutdown_deadline(tmp_path: Path) -> None:
    """A blocked handler in the child process is cancelled in time for cleanup and the report."""
    log = tmp_path / "log"
    async with open_system(shutdown_within=2) as system:
        ref = await system.spawn(in_process(Worker), str(log), name="worker")
        pid = await ref.ask(WhoAreYou())
        ref.tell(Sleep())
        await eventually(lambda: lines(log) == ["sleeps"], within=LONG)
    assert lines(log) == ["sleeps", "is cancelled", "ends: killed"]
    assert system.report is not None
    (process,) = [node for node in system.report.walk() if node.name == f"process-{pid}"]
    assert process.outcome != "killed"  # the child sent its report
    assert process.totals().timed_out == 1


@pytest.mark.parametrize("busy", [False, True], ids=["a busy process", "a busy program"])
async def test_children_exit_when_parent_is_killed(tmp_path: Path, busy: bool) -> None:
    log = tmp_path / "log"
    command = [sys.executable, "-m", "tests.actors.node._process_actors", str(log), *(["busy"] if busy else [])]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as program:  # noqa: ASYNC220
        assert program.stdout is not None
        pids = [int(pid) for pid in (await trio.to_thread.run_sync(program.stdout.readline)).split()]
        assert len(pids) == 2
        if not busy:
            await eventually(lambda: lines(log) == ["spins"], within=LONG)
        program.kill()
        await eventually(lambda: all(map(has_ended, pids)), within=LONG)


def test_child_exits_with_parent_without_setsig() -> None:
    code = (
        "import fcntl, sys; from lifecycle._process._boot import end_with; vars(fcntl).pop('F_SETSIG', None)\n"
        "end_with(int(sys.argv[1]))\nwhile True: pass"
    )
    heard, lifeline = os.pipe()
    process = subprocess.Popen([sys.executable, "-c", code, str(heard)], pass_fds=[heard], start_new_session=True)
    os.close(heard)
    os.close(lifeline)
    assert process.wait(LONG) == -signal.SIGKILL


async def test_child_ignores_termination_signals() -> None:
    async with open_system(shutdown_within=LONG) as system:
        ref = await system.spawn(in_process(Worker), "/dev/null")
        pid = await ref.ask(WhoAreYou())
        assert os.getsid(pid) == pid  # a separate session does not receive the terminal's Ctrl-C
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            os.kill(pid, number)
        assert await ref.ask(Square(2)) == 4


async def test_child_inherits_output_and_logging(
    capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    handler = logging.StreamHandler()
    handler.setFormatter(logging.Formatter("LOG %(levelname)s %(name)s %(message)s"))
    monkeypatch.setattr(logging.getLogger(), "handlers", [handler])
    async with open_system(shutdown_within=LONG) as system:
        ref: Any = await system.spawn(in_process(echo), 1)
        ref.tell(Note("print"))
        ref.tell(Note("log"))
        ref.tell(Note("leave"))
        await ref.wait_stopped()
    output, errors = capfd.readouterr()
    assert output == "printed in the process\n"
    assert "LOG WARNING a.logger logged in the process\n" in errors


async def test_child_stop_outside_shutdown_has_no_deadline(tmp_path: Path) -> None:
    log, go = tmp_path / "log", tmp_path / "go"
    async with open_system(shutdown_within=0.5) as system, trio.open_nursery() as nursery:
        ref = await system.spawn(in_process(Worker), str(log))
        other = await system.spawn(in_process(Worker), "/dev/null")
        ref.tell(Spin(str(go)))
        await eventually(lambda: lines(log) == ["spins"], within=LONG)
        ends: list[str] = []

        async def stop() -> None:
            ends.append((await ref.stop()).kind)

        nursery.start_soon(stop)
        await trio.sleep(1)
        assert ends == []
        assert await other.ask(Square(2)) == 4  # other actors keep running
        go.touch()
        await eventually(lambda: ends == ["stopped"], within=LONG)
        await other.stop()


async def test_a_drain_follows_large_messages_to_the_child(tmp_path: Path) -> None:
    log = tmp_path / "log"
    async with open_system(shutdown_within=LONG) as system:
        ref = await system.spawn(in_process(Worker, ahead=100), str(log))
        for _ in range(100):
            ref.tell(Note("x" * 60_000))  # Together they exceed the link's queue.
        assert (await ref.drain()).kind == "drained"
    assert [len(line) for line in lines(log)[:-1]] == [60_000] * 100


async def test_last_tells_of_the_child_reach_an_actor_that_it_was_given(tmp_path: Path) -> None:
    async with open_system(shutdown_within=LONG) as system:
        worker = await system.spawn(in_process(flushes), await system.spawn(Worker, str(tmp_path / "log")), False)
        for number in range(20):
            await worker.ask(Square(number))
    assert lines(tmp_path / "log") == [*["flushed"] * 20, "ends: drained"]
    assert system.report.is_healthy()


async def test_tells_of_the_child_to_a_stopped_actor_are_reported(caplog: pytest.LogCaptureFixture) -> None:
    async with open_system(shutdown_within=12) as system:
        collector = await system.spawn(Worker, name="collector")
        worker = await system.spawn(in_process(flushes), collector, True, name="worker")
        for number in range(20):
            await worker.ask(Square(number))
    assert "/collector dropped because it stopped before their sender /worker" in caplog.text
    assert str(system.report).splitlines()[0].endswith("/worker lost 20 messages to /collector, which had stopped")
    assert system.dead_letters.count == 20


@pytest.mark.parametrize("in_children", [(True, False), (False, True), (True, True)], ids=repr)
async def test_results_reach_an_idle_actor_in_or_from_a_child_process(tmp_path, in_children):
    log = tmp_path / "log"
    sender, recipient = (in_process(body) if x else body for body, x in zip((relays, Worker), in_children, strict=True))
    async with open_system(shutdown_within=LONG) as system:
        first = await system.spawn(sender, await system.spawn(recipient, str(log)))
        for number in range(10):
            first.tell(Note(str(number)))
    assert lines(log) == [*map(str, range(10)), "ends: drained"]
    assert system.report.is_healthy()


async def test_actors_within_a_child_process_deliver_their_results(tmp_path):
    log = tmp_path / "log"
    async with open_system(shutdown_within=LONG) as system:
        await system.spawn(in_process(Delegator), str(log))
    assert lines(log) == [*map(str, range(5)), "ends: drained"]


async def test_handler_in_a_child_process_gets_the_stop_signal_at_once():
    async with open_system(shutdown_within=3600) as system:
        (await system.pool(in_process(polls), size=2)).broadcast(Note(""))
        began = trio.current_time()
    assert trio.current_time() - began < LONG
    assert system.report.is_healthy()


async def test_last_message_of_a_loop_in_a_child_process_arrives(tmp_path):
    async with open_system(shutdown_within=LONG) as system:
        await system.spawn(in_process(senses), await system.spawn(Worker, str(tmp_path / "log")))
    assert lines(tmp_path / "log") == ["the last reading", "ends: drained"]
    assert system.report.is_healthy()


async def test_message_that_the_actor_misses_in_its_own_process_is_unhealthy() -> None:
    async with open_system(shutdown_within=LONG) as system:
        await system.spawn(in_process(LateDelegator), name="worker")
    assert not system.report.is_healthy()
    assert "start the recipient first" in str(system.report)
