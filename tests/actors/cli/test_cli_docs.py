"""The CLI reference mentions every command, and `--help` describes every option."""

import re
from collections.abc import Iterator

import pytest
from cyclopts import App

from actors.cli import main
from actors.cli._commands._completion import completion_spec
from actors.cli._registry import COMMANDS
from tools.conformance import ROOT

PAGE = (ROOT / "docs/reference/cli.md").read_text()


def options(app: App) -> Iterator[str]:
    """Yield the options of a command and its subcommands."""
    if app.default_command is not None:
        for argument in app.assemble_argument_collection():
            yield from (name for name in argument.names if name.startswith("-"))
    for name in app:
        if not name.startswith("-"):
            yield from options(app[name])


@pytest.mark.parametrize("name", COMMANDS)
def test_a_command_is_in_the_reference(name: str) -> None:
    assert f"tenure {name}" in PAGE


@pytest.mark.parametrize("name", COMMANDS)
def test_help_lists_every_option(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    command = completion_spec()[name]
    for words in ([name], *([name, each] for each in command if not each.startswith("-"))):
        assert main([*words, "--help"]) == 0
    shown = capsys.readouterr().out
    found = set(options(command))
    assert found
    assert {option for option in found if not re.search(rf" {option}\b", shown)} == set()


def test_completion_uses_command_summaries() -> None:
    program = completion_spec()
    for name, summary in COMMANDS.items():
        assert program[name].help.partition("\n")[0] == summary
