"""`tenure bench` and `tenure completion`."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from actors.cli import main
from actors.cli._commands._bench_cases import CASES
from actors.cli._registry import COMMANDS


def test_bench_compares_actors_with_raw_trio(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("actors.cli._commands._bench_cases.ROUNDS", 1)
    assert main(["bench", "--seconds", "0.1"]) == 0
    rows = capsys.readouterr().out.splitlines()[-len(CASES) :]
    assert [row.startswith(name) for row, name in zip(rows, CASES, strict=True)] == [True] * len(CASES)
    assert main(["bench", "--seconds", "0.1", "--json"]) == 0
    found = json.loads(capsys.readouterr().out)["per_second"]
    assert found.keys() == CASES.keys()
    assert all(rate > 0 for rates in found.values() for rate in rates.values())


@pytest.fixture
def completed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Path:
    """A script for bash that loads the completion and then completes each of its arguments, a command line."""
    assert main(["completion", "bash"]) == 0
    script = tmp_path / "completion"
    script.write_text(capsys.readouterr().out)
    program = tmp_path / "complete"
    program.write_text(
        f"source {script}\n"
        "complete -p tenure >/dev/null || exit\n"
        'for line in "$@"; do\n'
        '  read -ra COMP_WORDS <<< "$line"; [[ $line == *" " ]] && COMP_WORDS+=("")\n'
        "  COMP_CWORD=$((${#COMP_WORDS[@]} - 1)) COMPREPLY=()\n"
        "  _tenure 2>/dev/null\n"
        '  echo "${COMPREPLY[*]}"\n'
        "done\n"
    )
    return program


def test_bash_completes_commands_options_and_values(completed: Path) -> None:
    bash = shutil.which("bash")
    assert bash is not None
    lines = [
        "tenure ",
        "tenure tu",
        "tenure tubes --s",
        "tenure tubes ch",
        "tenure top --sort r",
        f"tenure report {completed}",
    ]
    done = subprocess.run([bash, completed, *lines], capture_output=True, text=True, timeout=60, check=True)
    assert done.stderr == ""
    commands, *others = done.stdout.splitlines()
    assert sorted(commands.split()) == sorted(COMMANDS)
    assert others == ["tubes", "--slots --stall", "check", "rate restarts", str(completed)]


def test_completion_installs_without_editing_bashrc(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    assert main(["completion", "bash", "--install", "--json"]) == 0
    file = Path(json.loads(capsys.readouterr().out)["file"])
    assert file.is_relative_to(tmp_path)
    assert "complete -F _tenure tenure" in file.read_text()
    assert not (tmp_path / ".bashrc").exists()
