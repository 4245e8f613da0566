"""An interrupted `tenure demo` resumes from its checkpoint and counts every file exactly once."""

import json
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests._subprocess import collect, start
from tests._temp_dirs import quick_place
from tests.examples.programs import assert_counted, body, counted, demo, many_files, plant, until

FILES = 80
SLOW = ("--workers", "1", "--fault-rate", "0.3", "--seed", "5", "--every", "0.01")
"""About 40 files a second, since the only worker keeps crashing. No file fails with this seed."""

BIG = "a line of a log that goes on for quite a while\n" * 300_000
"""Takes seconds to count."""


@pytest.fixture
def tmp_path() -> Iterator[Path]:
    """Use a RAM disk, since slow writes would hide the moments at which the tests interrupt."""
    with tempfile.TemporaryDirectory(dir=quick_place()) as place:
        yield Path(place)


def begin(root: Path, file: Path, *options: str) -> subprocess.Popen[str]:
    return start("-m", "actors.cli", "demo", root, "--json", "--checkpoint", file, *options)


def resumed(root: Path, file: Path) -> dict[str, Any]:
    """The result of a run that is not interrupted."""
    status, output, errors = demo(root, "--json", "--checkpoint", file)
    assert (status, errors) == (0, "")
    result: dict[str, Any] = json.loads(output)
    return result


def has_reached(file: Path, files: int) -> bool:
    return counted(file) >= files


@pytest.mark.parametrize("signal_", [signal.SIGINT, signal.SIGTERM])
def test_repeated_interrupts_count_each_file_once(tmp_path: Path, signal_: signal.Signals) -> None:
    root, file = many_files(tmp_path / "root", 2 * FILES), tmp_path / "c"
    before = runs = 0
    finished = False
    while not finished:
        runs += 1
        process = begin(root, file, *SLOW)
        if before + 20 <= FILES:  # Near the end of the run, a signal could arrive while the interpreter exits.
            until(partial(has_reached, file, before + 20), process)
            process.send_signal(signal_)
        status, output, errors = collect(process)
        assert status == 0, errors
        result = json.loads(output)
        assert result["files"]["resumed"] == before
        assert result["report"]["nodes"][0]["reason"] in ("signal", "finished")
        before = result["files"]["counted"]
        assert before == counted(file)
        finished = result["finished"]
        if not finished:
            assert errors == "interrupted: finishing files in flight, within 10 s (Ctrl-C again to abort)\n"
    assert runs > 2
    assert_counted(result, root)


@pytest.mark.parametrize("delay", [0.0, 0.002, 0.004, 0.008, 0.016])
def test_interrupt_during_startup(tmp_path: Path, delay: float) -> None:
    root, file = many_files(tmp_path / "root", FILES), tmp_path / "c"
    process = begin(root, file, *SLOW, "--every", "60")
    until(file.exists, process)
    # Not to wait for something, but to hit different places of what follows.
    time.sleep(delay)
    process.send_signal(signal.SIGINT)
    status, output, errors = collect(process)
    assert status == 0, errors
    first = json.loads(output)["files"]["counted"]
    assert first == counted(file) < FILES
    result = resumed(root, file)
    assert result["files"]["resumed"] == first
    assert_counted(result, root)


@pytest.mark.parametrize("moment", [0, 1, 40])
def test_resumes_from_checkpoint_after_sigkill(tmp_path: Path, moment: int) -> None:
    root, file = many_files(tmp_path / "root", FILES), tmp_path / "c"
    process = begin(root, file, *SLOW)
    until(lambda: counted(file) >= moment, process)
    process.kill()
    collect(process)
    saved = counted(file)
    assert saved >= moment
    result = resumed(root, file)
    assert result["files"]["resumed"] == saved
    assert_counted(result, root)


def test_modified_files_are_recounted(tmp_path: Path) -> None:
    root, file = many_files(tmp_path / "root", FILES), tmp_path / "c"
    process = begin(root, file, *SLOW)
    until(lambda: counted(file) >= 20, process)
    process.send_signal(signal.SIGINT)
    collect(process)
    first, second = (entry[0] for entry in body(file)["counted"][:2])
    plant(root, {first: "quite another text\n", "part0/new.py": "def new(): ...\n"})
    (root / second).unlink()
    result = resumed(root, file)
    assert result["files"]["resumed"] == counted_before(result, FILES) - 2
    assert_counted(result, root)


def counted_before(result: dict[str, Any], files: int) -> int:
    """Derive the interrupted run's file count from the work left for the next run."""
    # One file was changed, one is new, one is gone.
    asked_for = result["files"]["counted"] - result["files"]["resumed"]
    return files - (asked_for - 2)


def test_a_finished_run_is_not_resumed(tmp_path: Path) -> None:
    root, file = many_files(tmp_path / "root", FILES), tmp_path / "c"
    assert resumed(root, file)["files"]["resumed"] == 0
    again = resumed(root, file)
    assert again["files"]["resumed"] == 0
    assert_counted(again, root)


def test_fresh_ignores_checkpoint(tmp_path: Path) -> None:
    root, file = many_files(tmp_path / "root", FILES), tmp_path / "c"
    process = begin(root, file, *SLOW)
    until(lambda: counted(file) > 0, process)
    process.send_signal(signal.SIGINT)
    collect(process)
    status, output, _ = demo(root, "--json", "--checkpoint", file, "--fresh")
    assert status == 0
    assert json.loads(output)["files"]["resumed"] == 0
    assert_counted(json.loads(output), root)


# -- timeout and second signal


@pytest.fixture
def big(tmp_path: Path) -> Path:
    """Some files, and in the middle of them one that takes long."""
    return plant(many_files(tmp_path / "root", 20), {"part0/big.log": BIG})


def interrupt(root: Path, file: Path, *options: str) -> subprocess.Popen[str]:
    """Start a run and send SIGINT while the large file is in flight."""
    process = begin(root, file, "--fault-rate", "0", "--every", "0.05", *options)
    until(lambda: counted(file) == 20, process)  # all others, so none is to be written soon
    process.send_signal(signal.SIGINT)
    assert process.stderr is not None
    assert process.stderr.readline().startswith("interrupted: finishing files in flight")
    return process


def has_counted(file: Path, name: str) -> bool:
    return name in (entry[0] for entry in body(file)["counted"])


def test_first_interrupt_finishes_files_in_flight(big: Path, tmp_path: Path) -> None:
    file = tmp_path / "c"
    status, output, errors = collect(interrupt(big, file, "--within", "60"))  # half is for work in flight
    assert (status, errors) == (0, "")
    assert json.loads(output)["report"]["nodes"][0]["reason"] == "signal"
    assert has_counted(file, "part0/big.log")
    assert_counted(json.loads(output), big)


def assert_cut_short(process: subprocess.Popen[str], big: Path, file: Path, *statuses: int) -> None:
    """Check that the run aborts promptly, and that the next run counts the large file."""
    status, output, errors = collect(process)
    if status == 70:  # a checkpoint write was in flight, and threads cannot be cancelled
        assert re.search(r"overrun in 0\.\d+ s \(reason: signal\)", errors), errors
        assert re.findall(r"(?m)^  (/\w+\S*): (?:handling Save|stopping)", errors) == ["/pipeline/tally"], errors
        assert len(re.findall(r"(?m)^  /", errors)) == 2, errors  # the other is the program itself, which waits for it
        assert "to_thread_run_sync" in errors, errors
    else:
        assert status in statuses, errors
        assert not json.loads(output)["finished"]
        assert json.loads(output)["report"]["nodes"][0]["elapsed"] < 1
    assert not has_counted(file, "part0/big.log")
    assert_counted(resumed(big, file), big)


def test_second_interrupt_cancels_work(big: Path, tmp_path: Path) -> None:
    process = interrupt(big, tmp_path / "c")
    process.send_signal(signal.SIGINT)
    assert_cut_short(process, big, tmp_path / "c", 130)


def test_shutdown_timeout_cancels_work(big: Path, tmp_path: Path) -> None:
    process = interrupt(big, tmp_path / "c", "--within", "0.3")
    assert_cut_short(process, big, tmp_path / "c", 0, 130)
