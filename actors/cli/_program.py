"""From the arguments to a command. What is answered here is answered at once."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, cast

from ._help import fail, misused, page, prose, section, usage
from ._registry import COMMANDS, DESCRIPTION, EPILOG

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

NO_EXTRA = "needs the extra `cli`, which is not installed: pip install cyclopts rich"


def run(arguments: Sequence[str]) -> int:
    """Run the command that was chosen and return the exit status."""
    name, *rest = arguments or ("",)
    if name in ("-h", "--help"):
        print(top_page())
        return 0
    if name == "--version":
        print(version())
        return 0
    if name not in COMMANDS:
        return misused("", _unknown(name))
    if COMMANDS[name].is_light:
        command = cast("Callable[[list[str]], int]", import_module(f"actors.cli._commands._{name}").run)
        try:
            return command(rest)
        except SystemExit as ended:  # argparse has answered by itself
            return int(ended.code or 0)
    try:
        from ._app import run as run_app
    except ModuleNotFoundError as error:
        if (error.name or "").partition(".")[0] not in ("cyclopts", "rich"):
            raise
        return fail(name, NO_EXTRA, 2)
    return run_app(arguments)


def top_page() -> str:
    """The page of `tenure --help`."""
    return page(
        usage("tenure COMMAND"),
        prose(DESCRIPTION),
        section("Commands", [(name, command.summary) for name, command in COMMANDS.items()]),
        section("Options", [("-h, --help", "Show this help and exit."), ("--version", "Show the version and exit.")]),
        prose(EPILOG),
    )


def version() -> str:
    """Which Tenure this is."""
    from importlib.metadata import PackageNotFoundError, version

    try:
        return f"tenure {version('tenure')}"
    except PackageNotFoundError:
        return "tenure, not installed: run from its sources"


def _unknown(name: str) -> str:
    from difflib import get_close_matches

    if not name:
        return f"a command is missing: {', '.join(COMMANDS)}"
    near = get_close_matches(name, COMMANDS, 1)
    return f"there is no {'option' if name.startswith('-') else 'command'} {name!r}" + (
        f"; did you mean {near[0]!r}?" if near else ""
    )
