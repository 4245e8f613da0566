"""`tenure run` and `tenure report`: entry points, shutdown and errors."""

import json
import re
import signal
import subprocess
from pathlib import Path
from urllib.request import urlopen

import pytest

from actors.cli import main
from lifecycle import ShutdownReport
from tests._polling import wait_for
from tests._subprocess import collect, start
from tests.examples.programs import python

SHOP = "tests.actors.cli._shop"


def run(function: str, *options: str | Path) -> tuple[int, str, str]:
    return python("-m", "actors.cli", "run", f"{SHOP}:{function}", *options)


def serving(function: str, *options: str | Path) -> subprocess.Popen[str]:
    """Start an entry point and wait until it is serving."""
    process = start("-m", "actors.cli", "run", f"{SHOP}:{function}", *options)
    assert process.stdout is not None
    assert process.stdout.readline() == "open\n", collect(process)
    return process


def test_mailboxes_drain_after_entry_point_returns() -> None:
    status, output, errors = run("sell", "--log-level", "warning")
    assert status == 0
    assert output == "sold for 10\nsold for 5\nsold for 2\n"
    assert errors == ""


def test_service_context_entry_point_with_json_report() -> None:
    status, output, errors = run("clean", "--json", "--log-level", "warning")
    assert (status, errors) == (0, "")
    assert ShutdownReport.from_json(output).is_healthy()


def test_sigterm_shuts_down_and_writes_report(tmp_path: Path) -> None:
    file = tmp_path / "report.json"
    process = serving("serve", "--report", file)
    process.send_signal(signal.SIGTERM)
    status, _, errors = collect(process)
    assert status == 0
    assert "shutdown of" not in errors
    report = ShutdownReport.from_json(file.read_text())
    assert (report.reason, report.is_healthy()) == ("signal", True)


@pytest.mark.system
def test_page_option_serves_dashboard_and_metrics(capsys: pytest.CaptureFixture[str]) -> None:
    process = start("-m", "actors.cli", "run", f"{SHOP}:serve", "--page", "0")
    assert process.stderr is not None
    while not (found := re.search(r"dashboard at http://(\S+)", process.stderr.readline())):
        assert process.poll() is None
    place = found[1]

    def shows_till() -> bool:
        assert main(["tree", place, "--filter", "till"]) == 0
        shown = capsys.readouterr().out
        assert shown.startswith("_shop, up ")
        return "till" in shown

    try:
        wait_for(shows_till)  # The dashboard starts before the program's actors.
        with urlopen(f"http://{place}/metrics") as metrics:
            assert b"tenure_actors_alive{" in metrics.read()
        status, _, errors = run("serve", "--page", place)
        assert status == 2
        assert "tenure run: Cannot listen on 127.0.0.1" in errors.splitlines()[-1]
    finally:
        process.send_signal(signal.SIGTERM)
        assert collect(process)[0] == 0


@pytest.mark.parametrize(("function", "place"), [("serve", "http://127.0.0.1:1"), ("serve", ":65536"), ("clean", "0")])
def test_invalid_page_option_fails_before_startup(function: str, place: str) -> None:
    status, output, errors = run(function, "--page", place)
    assert (status, output) == (2, "")
    assert errors.count("\n") == 1


def test_crash_prints_one_report() -> None:
    status, _, errors = run("fail")
    assert status == 1
    assert "ZeroDivisionError" in errors
    assert errors.count("shutdown of _shop: NOT HEALTHY") == 1


def test_work_cancelled_after_signal_exits_130() -> None:
    process = serving("busy", "--within", "0.2")
    process.send_signal(signal.SIGINT)
    assert collect(process)[0] == 130


def test_second_signal_cancels_work() -> None:
    process = serving("busy", "--within", "3600")
    process.send_signal(signal.SIGINT)
    assert process.stderr is not None
    while "shutdown requested" not in process.stderr.readline():
        assert process.poll() is None
    process.send_signal(signal.SIGINT)
    assert collect(process)[0] == 130


def test_stuck_task_is_reported_and_exits_70(tmp_path: Path) -> None:
    status, output, errors = run("ignore_cancel", "--within", "0.2", "--json")
    assert status == 70
    (left,) = ShutdownReport.from_json(output).still_running()
    assert any("_shop.py" in line for line in left.stack)
    assert "the report sink" not in errors


def test_sighup_reloads_log_level(tmp_path: Path) -> None:
    level = tmp_path / "level"
    level.write_text("error\n")
    process = serving("serve", "--log-level-file", level)
    assert process.stderr is not None
    for text, line in (
        ("debug", "DEBUG tenure.cli: Log level set to debug"),
        ("loud", "ERROR tenure.cli: Log level unchanged: "),
    ):
        level.write_text(text)
        process.send_signal(signal.SIGHUP)
        assert line in process.stderr.readline()
    process.send_signal(signal.SIGTERM)
    status, _, errors = collect(process)
    assert status == 0
    assert "INFO tenure.lifecycle: runtime _shop: shutdown requested (signal)" in errors


def test_log_level_from_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for level, is_said in (("info", True), ("error", False)):
        monkeypatch.setenv("TENURE_LOG_LEVEL", level)
        _, _, errors = run("clean")
        assert ("shutdown requested" in errors) is is_said


@pytest.mark.parametrize(
    ("target", "words"),
    [
        ("shop", "expected MODULE:APP or MODULE:FUNCTION"),
        (":sell", "expected MODULE:APP or MODULE:FUNCTION"),
        ("shops/north.py:sell", "use a module name, not a file path: shops.north:sell"),
        ("tests.no_such:sell", "no module named tests.no_such in "),
        (f"{SHOP}:sel", "has no attribute 'sel'; try sell"),
        (f"{SHOP}:plain", "plain is not an App or an async function"),
        (f"{SHOP}:nothing", "invalid signature ()"),
        (f"{SHOP}:other", "invalid signature (inbox: 'Inbox[int]'"),
    ],
)
def test_invalid_entry_point_error(target: str, words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["run", target]) == 2
    shown = capsys.readouterr()
    assert shown.out == ""
    assert shown.err.startswith(f"tenure run: {target}: ")
    assert words in shown.err
    assert shown.err.count("\n") == 1


def test_invalid_level_or_report_file_fails_before_startup(tmp_path: Path) -> None:
    for options, words in (
        (["--log-level-file", tmp_path / "none"], "cannot be read"),
        (["--report", tmp_path / "none" / "file"], "cannot be written"),
    ):
        status, output, errors = run("sell", *options)
        assert (status, output) == (2, "")
        assert words in errors


def test_report_exit_status_reflects_health(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "report.json"
    assert run("fail", "--report", file)[0] == 1
    assert main(["report", str(file)]) == 1
    assert capsys.readouterr().out.startswith("shutdown of _shop: NOT HEALTHY")
    assert main(["report", str(file), "--json"]) == 1
    assert json.loads(capsys.readouterr().out) == json.loads(file.read_text())

    assert run("sell", "--report", file)[0] == 0
    assert main(["report", str(file)]) == 0


@pytest.mark.parametrize("text", [None, "", "{}", '{"format": 99}'])
def test_unreadable_report_exits_2(tmp_path: Path, text: str | None, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "report.json"
    if text is not None:
        file.write_text(text)
    assert main(["report", str(file)]) == 2
    errors = capsys.readouterr().err
    assert errors.startswith(f"tenure report: {file}")
    assert errors.count("\n") == 1
