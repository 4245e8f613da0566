"""Dispatch to a command. `--help` and `--version` are answered without importing one."""

import sys
from collections.abc import Callable, Sequence
from importlib import import_module
lazy from difflib import get_close_matches
lazy from importlib import metadata

from actors._command_errors import command_line

from ._help import CommandError, fail, join_sections, prose, section, usage, usage_error
from ._registry import COMMANDS, DESCRIPTION, EPILOG

NO_EXTRA = "needs the extra `cli`, which is not installed: pip install cyclopts rich"


def run(arguments: Sequence[str]) -> int:
    """Run the command named by the first argument and return its exit status."""
    command_line[:] = arguments
    name, *rest = arguments or ("",)
    if name in ("-h", "--help"):
        print(main_help())
        return 0
    if name == "--version":
        print(version())
        return 0
    if name not in COMMANDS:
        return usage_error("", _unknown_command_message(name))
    command: Callable[[list[str]], int] = import_module(f"actors.cli._commands._{name}").run
    try:
        return command(rest)
    except CommandError as error:
        if error.traceback:
            print(error.traceback, file=sys.stderr)
        return fail(name, str(error), error.status)
    except SystemExit as exited:  # from argparse, or from the application under `tenure run`
        if not isinstance(exited.code, int):
            raise
        return exited.code
    except ModuleNotFoundError as error:
        if (error.name or "").partition(".")[0] not in ("cyclopts", "rich"):
            raise
        return fail(name, NO_EXTRA, 2)


def main_help() -> str:
    """Return the text of `tenure --help`."""
    return join_sections(
        usage("tenure COMMAND"),
        prose(DESCRIPTION),
        section("Commands", COMMANDS.items()),
        section("Options", [("-h, --help", "Show this help and exit."), ("--version", "Show the version and exit.")]),
        prose(EPILOG),
    )


def version() -> str:
    """Return the text of `tenure --version`."""
    try:
        return f"tenure {metadata.version('tenure')}"
    except metadata.PackageNotFoundError:
        return "tenure, not installed: run from its sources"


def _unknown_command_message(name: str) -> str:
    if not name:
        return f"missing command; choose from {', '.join(COMMANDS)}"
    near = get_close_matches(name, COMMANDS, 1)
    return f"unknown {'option' if name.startswith('-') else 'command'} {name!r}" + (
        f"; did you mean {near[0]!r}?" if near else ""
    )
