"""The CLI reference covers every command and option, and its example runs."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from actors.cli._commands._completion import completion_spec
from actors.cli._registry import COMMANDS
from tests.examples.programs import python
from tools.conformance import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

    from cyclopts import App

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
def test_a_command_is_described_with_all_its_options(name: str) -> None:
    assert re.search(rf"`{name}`.* \| .*\|$", PAGE, re.MULTILINE), "the command is missing from the table"
    assert f"tenure {name}" in PAGE, "the command has no example"
    found = set(options(completion_spec()[name]))
    assert found
    assert {option for option in found if not re.search(rf"`[^`]*{option}\b", PAGE)} == set()


def test_completion_uses_command_summaries() -> None:
    program = completion_spec()
    for name, command in COMMANDS.items():
        assert program[name].help.partition("\n")[0] == command.summary


ONCE = """\
import os, signal, trio.testing
from shop import open_shop

async def main(system):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(open_shop, system)
        await trio.testing.wait_all_tasks_blocked()
        os.kill(os.getpid(), signal.SIGTERM)
"""
"""Sends SIGTERM once the example has started."""


def test_documented_example_runs(tmp_path: Path) -> None:
    assert "tenure run shop:open_shop\n" in PAGE
    (program,) = re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    (tmp_path / "shop.py").write_text(program)
    (tmp_path / "once.py").write_text(ONCE)
    status, _, errors = python("-m", "actors.cli", "run", "once:main", folder=tmp_path)
    assert status == 0, errors
    assert "reason: signal" in errors
