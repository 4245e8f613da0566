"""Rerun the failed tests of a pytest run alone, to tell a regression from a race (a flaky test).

`pytest -p tools.rerun --record-results=FILE` appends a line `[test, outcome, seconds]` to FILE when a test starts,
fails or ends. A test's last line counts its setup and teardown too. `python -m tools.rerun FILE` then runs each
failed test in a process of its own, passes its unknown options to pytest, and prints one label for each:

    repeatable    It failed in every rerun.
    intermittent  It passed in a rerun, so it depends on timing, load or other tests.
    unknown       It was not rerun, or its rerun had no result.

The labels excuse nothing: the exit status is 0, and the caller keeps the status of the original run.
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

lazy import pytest

RERUNS: Final = 2
"""How often a test must fail alone to be repeatable."""

Outcome = Literal["started", "passed", "skipped", "failed", "uncollectable"]
FAILURES: Final[tuple[Outcome, ...]] = ("started", "failed", "uncollectable")
"""A test stays "started" if it ends its process, as a timeout does."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--record-results", type=Path, metavar="FILE", help="append the results to FILE for tools.rerun")


def pytest_configure(config: pytest.Config) -> None:
    path: Path | None = config.getoption("--record-results")
    # The controller of xdist gets the reports of all workers, and makes one for a worker that crashes.
    if path is not None and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Recorder(path.resolve()))


class _Recorder:
    """Writes each event at once, because a crash or a timeout leaves no time for a report."""

    def __init__(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        self._path = path
        self._progress: dict[str, tuple[Outcome, float]] = {}
        """The outcome and the seconds so far of each running test."""

    def _write(self, test: str, outcome: Outcome, seconds: float = 0.0) -> None:
        with self._path.open("a", encoding="utf-8") as file:
            file.write(json.dumps([test, outcome, round(seconds, 3)]) + "\n")

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._write(report.nodeid or ".", "uncollectable")

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self._write(nodeid, "started")

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        outcome, seconds = self._progress.pop(report.nodeid, ("passed", 0.0))
        seconds += report.duration
        if outcome != "failed" and report.outcome != "passed":  # A teardown that passes undoes no failure or skip.
            outcome = report.outcome
        if report.when == "teardown":
            self._write(report.nodeid, outcome, seconds)
            return
        self._progress[report.nodeid] = outcome, seconds
        if outcome != "passed":
            self._write(report.nodeid, outcome, seconds)


def read_results(path: Path) -> dict[str, Outcome]:
    """Return the outcome of each test in a file of `--record-results`, in the order in which they started."""
    results: dict[str, Outcome] = {}
    for line in path.read_text(encoding="utf-8").splitlines() if path.exists() else ():
        test, outcome, _ = json.loads(line)
        # A file can hold several runs, and a later one does not undo a failure or a skip.
        if outcome == "failed" or results.get(test, "started") == "started":
            results[test] = outcome
    return results


@dataclass(frozen=True)
class Verdict:
    """A test's label, and the reason for an unknown one."""

    label: Literal["repeatable", "intermittent", "unknown"]
    reason: str = ""


def rerun(test: str, original: Outcome, options: Sequence[str], timeout: float) -> Verdict:
    """Run one test for at most `timeout` seconds, or only collect it if that is what failed."""
    only_collect = ["--collect-only"] if original == "uncollectable" else []
    with tempfile.TemporaryDirectory(prefix="tenure-rerun-") as folder:
        record, log = Path(folder, "results.jsonl"), Path(folder, "output.txt")
        command = [sys.executable, "-m", "pytest", "-q", "-p", "tools.rerun", f"--record-results={record}"]
        command += [*options, *only_collect, test]
        with (
            log.open("wb") as output,
            subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
            ) as process,
        ):
            try:
                status = process.wait(timeout)
            except subprocess.TimeoutExpired:
                return Verdict("unknown", "the time limit ended its rerun")
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)  # A test that crashes leaves its servers running.
        outcomes = set(read_results(record).values())
    if outcomes.intersection(FAILURES):
        return Verdict("repeatable")
    if "skipped" in outcomes:
        return Verdict("unknown", "its rerun was skipped")
    if status == 0:
        return Verdict("intermittent")
    return Verdict("unknown", f"pytest exited with status {status} without a failed test")


def label(
    failures: dict[str, Outcome], options: Sequence[str], max_tests: int, time_limit: float
) -> dict[str, Verdict]:
    """Rerun the first `max_tests` failures for `time_limit` seconds in all, and return the verdicts of all failures."""
    deadline = time.monotonic() + time_limit
    verdicts = dict.fromkeys(failures, Verdict("unknown", f"only {max_tests} tests are rerun"))
    pending = list(failures)[:max_tests]
    verdicts |= dict.fromkeys(pending, Verdict("unknown", "no time was left to rerun it"))
    # In rounds, so that no test runs twice before all have run once.
    for attempt in range(RERUNS):
        for test in pending:
            if (remaining := deadline - time.monotonic()) <= 0:
                return verdicts
            print(f"Rerunning {test}", flush=True)
            verdict = rerun(test, failures[test], options, remaining)
            if attempt == 0 or verdict.label != "unknown":
                verdicts[test] = verdict
        pending = [test for test in pending if verdicts[test].label == "repeatable"]
    return verdicts


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tools.rerun",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("file", type=Path, metavar="FILE", help="the file that --record-results wrote")
    parser.add_argument("--max-tests", type=int, default=20, metavar="N", help="tests to rerun (default: 20)")
    parser.add_argument("--time-limit", type=float, default=900, metavar="SECONDS", help="in all (default: 900)")
    arguments, options = parser.parse_known_args(argv)
    failures: dict[str, Outcome] = {
        test: outcome for test, outcome in read_results(arguments.file).items() if outcome in FAILURES
    }
    if not failures:
        print(f"No failed test is recorded in {arguments.file}. If the run failed, the cause is in its output.")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # The rerun is in another session, and must end too.
    for test, verdict in label(failures, options, arguments.max_tests, arguments.time_limit).items():
        print(f"{verdict.label}: {test}" + (f" ({verdict.reason})" if verdict.reason else ""))
    return 0


if __name__ == "__main__":
    sys.exit(main())
