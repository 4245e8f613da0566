"""The program `tenure`: help, version, usage errors, what it loads."""

from __future__ import annotations

import sys
from importlib.metadata import PackageNotFoundError, version

import pytest

from actors.cli import main
from actors.cli._program import NO_EXTRA
from actors.cli._registry import COMMANDS
from tests.examples.programs import python


def usage(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str, str]:
    """Status, output and errors of arguments that are answered at once."""
    status = main(arguments)
    shown = capsys.readouterr()
    return status, shown.out, shown.err


def test_help_names_the_commands(capsys: pytest.CaptureFixture[str]) -> None:
    status, output, errors = usage(capsys, "--help")
    assert (status, errors) == (0, "")
    assert output.startswith("Usage: tenure COMMAND\n")
    for name, command in COMMANDS.items():
        assert f"  {name} " in output
        assert command.summary in output
    assert "Exit status: 0 " in output


@pytest.mark.parametrize("name", COMMANDS)
def test_help_of_a_command_tells_its_options_and_the_exit_status(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    status, output, errors = usage(capsys, name, "--help")
    assert (status, errors) == (0, "")
    assert output.startswith(f"Usage: tenure {name} [OPTIONS]")
    assert "\nExit status: 0 " in output
    assert output.endswith(".\n")
    text = " ".join(output.split())
    if name not in ("demo", "tubes"):  # these say more in their first sentence
        assert COMMANDS[name].summary in text
    if name != "tubes":  # the server prints nothing
        assert "--json Print " in text


def test_help_fits_the_terminal(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    for columns in (50, 200):
        monkeypatch.setenv("COLUMNS", str(columns))
        for arguments in ([], *([name] for name in COMMANDS)):
            _, output, _ = usage(capsys, *arguments, "--help")
            assert max(map(len, output.splitlines())) <= min(columns, 110)


def test_the_version_is_shown(capsys: pytest.CaptureFixture[str]) -> None:
    status, output, _ = usage(capsys, "--version")
    assert status == 0
    try:
        assert output == f"tenure {version('tenure')}\n"
    except PackageNotFoundError:
        assert output == "tenure, not installed: run from its sources\n"


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ([], "a command is missing: run, "),
        (["fly"], "there is no command 'fly'"),
        (["tubs"], "did you mean 'tubes'?"),
        (["--verson"], "there is no option '--verson'"),
        (["demo", "--fly"], "--fly"),
        (["demo", "a", "b"], "b"),
        (["demo", "--workers", "0"], "'0' is not a whole number from 1 to 1000"),
        (["demo", "--workers", "many"], "'many' is not a whole number from 1 to 1000"),
        (["demo", "--limit", "0"], "'0' is not a whole number"),
        (["demo", "--fault-rate", "1.1"], "'1.1' is not a number from 0 to 1"),
        (["demo", "--fault-rate", "nan"], "'nan' is not a number from 0 to 1"),
        (["demo", "--within", "inf"], "'inf' is not a number from 0 to 86400"),
        (["demo", "--within", "-1"], "'-1' is not a number from 0 to 86400"),
        (["demo", "--every", "0"], "'0' is not a number from 0.001 to 86400"),
        (["demo", "--seed", "x"], "--seed"),
        (["tubes", "-p", "65536"], "'65536' is not a whole number from 0 to 65535"),
        (["tubes", "check"], "DIR"),
        (["run"], "a value for MODULE:FUNCTION is missing"),
        (["run", "a:b", "--within", "-1"], '"-1.0" for --within'),
        (["run", "a:b", "--witin", "1"], "Did you mean --within?"),
        (["nodes"], "URL"),
        (["top", "http://h", "--sort", "size"], '"path", "waiting"'),
        (["tree", "http://h", "--limit", "0"], "--limit"),
        (["completion", "tcsh"], '"bash", "zsh"'),
    ],
)
def test_arguments_that_cannot_be_used_are_named_in_one_line(
    capsys: pytest.CaptureFixture[str], arguments: list[str], words: str
) -> None:
    status, output, errors = usage(capsys, *arguments)
    assert (status, output) == (2, "")
    assert errors.count("\n") == 1
    assert words in errors
    assert errors.startswith(f"tenure {arguments[0]}" if {*arguments} & {*COMMANDS} else "tenure: ")
    assert "--help`\n" in errors


def test_a_command_without_its_extra_says_which_one_to_install() -> None:
    for arguments in (["run", "a:b"], ["bench", "--help"]):
        program = (
            f"import sys\nsys.modules['cyclopts'] = None\nfrom actors.cli import main\nsys.exit(main({arguments!r}))\n"
        )
        status, output, errors = python("-c", program)
        assert (status, output) == (2, "")
        assert errors == f"tenure {arguments[0]}: {NO_EXTRA}\n"
        assert "pip install cyclopts rich" in errors


@pytest.mark.parametrize(
    "arguments", [["--help"], ["--version"], ["demo", "--help"], ["tubes", "--help"], ["demo", "-x"]]
)
def test_what_is_answered_at_once_loads_nothing_heavy(arguments: list[str]) -> None:
    program = (
        "import sys\n"
        "from actors.cli import main\n"
        f"main({arguments!r})\n"
        "print(sorted({'trio', 'attrs', 'attr', 'cyclopts', 'rich'} & set(sys.modules)))\n"
    )
    _, output, _ = python("-c", program)
    assert output.splitlines()[-1] == "[]"


def test_an_interrupt_outside_a_run_ends_with_a_line(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupted(_: object) -> int:
        raise KeyboardInterrupt

    monkeypatch.setattr("actors.cli._program.run", interrupted)
    assert main(["demo"]) == 130
    assert capsys.readouterr().err == "tenure: interrupted\n"


def test_the_arguments_of_the_process_are_the_default(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["tenure", "--help"])
    assert main() == 0
    assert capsys.readouterr().out.startswith("Usage: tenure ")
