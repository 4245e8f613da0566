"""Help, version, argument parsing and lazy imports of `tenure`."""

import sys
from importlib.metadata import PackageNotFoundError, version

import pytest

from actors.cli import main
from actors.cli._commands import _run, _tree
from actors.cli._program import NO_EXTRA
from actors.cli._registry import COMMANDS
from tests.examples.programs import python


def usage(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str, str]:
    """Run the program and return its exit status, stdout and stderr."""
    status = main(arguments)
    shown = capsys.readouterr()
    return status, shown.out, shown.err


def test_help_names_the_commands(capsys: pytest.CaptureFixture[str]) -> None:
    status, output, errors = usage(capsys, "--help")
    assert (status, errors) == (0, "")
    assert output.startswith("Usage: tenure COMMAND\n")
    for name, summary in COMMANDS.items():
        assert f"  {name} " in output
        assert summary in output
    assert "Exit status: 0 " in output


@pytest.mark.parametrize("name", COMMANDS)
def test_command_help_lists_options_and_exit_status(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    status, output, errors = usage(capsys, name, "--help")
    assert (status, errors) == (0, "")
    assert output.startswith(f"Usage: tenure {name} [OPTIONS]")
    assert "\nExit status: 0 " in output
    assert output.endswith(".\n")
    text = " ".join(output.split())
    assert COMMANDS[name] in text
    if name != "tubes":  # the server prints nothing
        assert "--json Print " in text


def test_help_fits_the_terminal(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    for columns in (50, 200):
        monkeypatch.setenv("COLUMNS", str(columns))
        for arguments in ([], *([name] for name in COMMANDS)):
            _, output, _ = usage(capsys, *arguments, "--help")
            assert max(map(len, output.splitlines())) <= min(columns, 110)


def test_alternative_option_spellings_and_order():
    options = _run.parser().parse(["--json=true", "a:b", "--log_level", "debug"])
    assert (options.as_json, options.log_level) == (True, "debug")
    options = _tree.parser().parse(["9100", "--limit=5", "--json=false", "/till"])
    assert (options.actor, options.limit, options.as_json) == ("/till", 5, False)


def test_environment_is_validated_unless_overridden(monkeypatch):
    monkeypatch.setenv("TENURE_SHUTDOWN_TIMEOUT_SECONDS", "7")
    monkeypatch.setenv("TENURE_LOG_LEVEL", "loud")
    assert _run.parser().parse(["a:b", "--log-level", "info"]).within == 7
    with pytest.raises(SystemExit, match="2"):
        _run.parser().parse(["a:b"])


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
        ([], "missing command; choose from run, "),
        (["fly"], "unknown command 'fly'"),
        (["tubs"], "did you mean 'tubes'?"),
        (["--verson"], "unknown option '--verson'"),
        (["demo", "--fly"], "--fly"),
        (["demo", "a", "b"], "b"),
        (["demo", "--workers", "0"], "'0' is not an integer from 1 to 1000"),
        (["demo", "--workers", "many"], "'many' is not an integer from 1 to 1000"),
        (["demo", "--limit", "0"], "'0' is not an integer"),
        (["demo", "--fault-rate", "1.1"], "'1.1' is not a number from 0 to 1"),
        (["demo", "--fault-rate", "nan"], "'nan' is not a number from 0 to 1"),
        (["demo", "--within", "inf"], "'inf' is not a number from 0 to 86400"),
        (["demo", "--within", "-1"], "'-1' is not a number from 0 to 86400"),
        (["demo", "--every", "0"], "'0' is not a number from 0.001 to 86400"),
        (["demo", "--seed", "x"], "--seed"),
        (["tubes", "-p", "65536"], "'65536' is not an integer from 0 to 65535"),
        (["tubes", "check"], "DIR"),
        (["run"], "required: MODULE:NAME"),
        (["run", "a:b", "--within", "-1"], "--within: '-1' is not a number"),
        (["run", "a:b", "--witin", "1"], "did you mean --within?"),
        (["jobs"], "required: MODULE:APP"),
        (["jobs", "a:b", "--retry", "all", "--discard", "all"], "--discard: not allowed with argument --retry"),
        (["jobs", "a:b", "--failed", "--retry", "all"], "--retry: not allowed with argument --failed"),
        (["jobs", "a:b", "--retry", "all", "--limit", "1"], "--limit needs --list or --failed"),
        (["jobs", "a:b", "--store", ""], "--store is empty"),
        (["nodes"], "URL"),
        (["top", "http://h", "--sort", "size"], "invalid choice: 'size' (choose from "),
        (["tree", "http://h", "--limit", "0"], "--limit"),
        (["completion", "tcsh"], "invalid choice: 'tcsh' (choose from "),
        (["channels", "embedded:", "jobs", "--del"], "unrecognized arguments: --del"),
    ],
)
def test_usage_error_is_one_line(capsys: pytest.CaptureFixture[str], arguments: list[str], words: str) -> None:
    status, output, errors = usage(capsys, *arguments)
    assert (status, output) == (2, "")
    assert errors.count("\n") == 1
    assert words in errors
    assert errors.startswith(f"tenure {arguments[0]}" if {*arguments} & {*COMMANDS} else "tenure: ")
    assert "--help`\n" in errors


def test_missing_extra_error_has_an_install_hint() -> None:
    for arguments in (["top", "1"], ["completion", "bash"]):
        program = (
            "import sys\nsys.modules['cyclopts'] = sys.modules['rich'] = None\n"
            f"from actors.cli import main\nsys.exit(main({arguments!r}))\n"
        )
        status, output, errors = python("-c", program)
        assert (status, output) == (2, "")
        assert errors == f"tenure {arguments[0]}: {NO_EXTRA}\n"
        assert "pip install cyclopts rich" in errors


@pytest.mark.parametrize(
    "arguments", [["--help"], ["--version"], *([name, "--help"] for name in COMMANDS), ["demo", "-x"]]
)
def test_help_and_usage_errors_avoid_slow_imports(arguments: list[str]) -> None:
    program = (
        "import sys\n"
        "from actors.cli import main\n"
        f"main({arguments!r})\n"
        "print(sorted({'trio', 'attrs', 'attr', 'cyclopts', 'rich'} & set(sys.modules)))\n"
    )
    _, output, _ = python("-c", program)
    assert output.splitlines()[-1] == "[]"


def test_keyboard_interrupt_exits_130(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def interrupted(_: object) -> int:
        raise KeyboardInterrupt

    monkeypatch.setattr("actors.cli.run", interrupted)
    assert main(["demo"]) == 130
    assert capsys.readouterr().err == "tenure: interrupted\n"


def test_argv_defaults_to_sys_argv(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(sys, "argv", ["tenure", "--help"])
    assert main() == 0
    assert capsys.readouterr().out.startswith("Usage: tenure ")
