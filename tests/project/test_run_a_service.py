"""The service that the manual offers as a first draft survives what its page promises."""

import runpy
import signal
import sys
from types import SimpleNamespace

import pytest
import trio

from actors import open_system
from tests._subprocess import ROOT, Child
from tests.project.tutorial_runner import write_files

OUTSIDE = """
import itertools
import time

import trio

numbers = itertools.count(-10)
refusals = [1, 1]


async def receive():
    await trio.lowlevel.checkpoint()
    print(number := next(numbers), flush=True)
    return str(number)


def square(request):
    number = int(request)
    if number < 0:
        raise KeyError(number)
    if number in refusals:
        refusals.remove(number)
        raise ConnectionError("connection refused")
    time.sleep(0.02)
    return number**2
"""


@pytest.mark.system
@pytest.mark.parametrize("command", [["squares.py"], ["-m", "actors.cli", "run", "squares:serve"]], ids=" ".join)
def test_ten_failures_an_outage_and_sigterm_with_a_backlog_lose_nothing(tmp_path, command) -> None:
    write_files(ROOT / "docs/howto/run-a-service.md", tmp_path)
    (tmp_path / "outside.py").write_text(OUTSIDE)
    with Child(*command, cwd=tmp_path) as service:
        while service.read_line() != "22":  # The worker is retrying request 1, and its mailbox is full.
            pass
        service.signal(signal.SIGTERM)
        status, _, errors = service.finish()
    assert status == 0, errors
    assert (errors.count("actor /worker crashed: KeyError"), errors.count("Retrying")) == (10, 2)
    # The last request was received, but the worker may not have accepted it.
    last = int(service.lines[-1])
    squares = [str(number**2) for number in range(last + 1)]
    assert (tmp_path / "squares.txt").read_text().split() in (squares, squares[:-1])


@pytest.mark.system
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_during_startup_is_a_normal_end(tmp_path, number) -> None:
    write_files(ROOT / "docs/howto/run-a-service.md", tmp_path)
    script, line = tmp_path / "squares.py", "    worker = await stages.start("
    pause = "    print('starting', flush=True); await system.stopping.wait()\n"
    script.write_text(script.read_text().replace(line, pause + line))
    with Child("squares.py", cwd=tmp_path) as service:
        service.expect("starting")
        service.signal(number)
        status, _, errors = service.finish()
    assert (status, "Traceback" in errors) == (0, False), errors


async def test_an_outage_for_most_of_the_shutdown_loses_nothing(autojump_clock, tmp_path, monkeypatch) -> None:
    requests, down_until = ["1", "2", "3"], trio.current_time() + 23

    async def receive():
        if not requests:
            system.drain()
            await trio.sleep_forever()
        return requests.pop(0)

    def square(request):
        if trio.current_time() < down_until:
            raise ConnectionError("connection refused")
        return int(request) ** 2

    async def run_without_a_thread(function, *args):  # The virtual clock would not wait for a thread.
        return function(*args)

    write_files(ROOT / "docs/howto/run-a-service.md", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setitem(sys.modules, "outside", SimpleNamespace(receive=receive, square=square))
    monkeypatch.setattr(trio.to_thread, "run_sync", run_without_a_thread)
    async with open_system() as system:
        await runpy.run_path("squares.py")["serve"](system)
    assert (tmp_path / "squares.txt").read_text().split() == ["1", "4", "9"]
    assert system.report.is_healthy()
