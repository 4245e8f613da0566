"""`tenure completion`."""

from __future__ import annotations

import inspect
import json
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

from cyclopts import App, Parameter

from actors.cli._app import AsJson, program
from actors.cli._help import fail
from actors.cli._parser import explained
from actors.cli._registry import COMMANDS

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors.cli._parser import Parser

LOADED = {
    "bash": "new shells load it, if the package bash-completion is installed",
    "zsh": "new shells load it, if its folder is in fpath before compinit",
    "fish": "new shells load it",
    "powershell": "put `. FILE` with its name into $PROFILE",
}
"""What it takes that a written script has an effect."""


def completion(
    shell: Literal["bash", "zsh", "fish", "powershell"] | None = None,
    /,
    *,
    install: Annotated[bool, Parameter(negative=())] = False,
    as_json: AsJson = False,
) -> int:
    """Print or install the completion of commands for a shell.

    `eval "$(tenure completion bash)"` completes commands and options in the shell that runs it. `--install` is for
    new shells.

    Exit status: 0 it is printed, or installed; 1 the file cannot be written; 2 the arguments cannot be used, or the
    shell is not known.

    Args:
        shell: The shell; without it, the one that runs the command.
        install: Write the script to where the shell looks for it, and say where that is.
    """
    from cyclopts.completion import ShellDetectionError, detect_shell

    app = whole_program()
    try:
        shell = shell or detect_shell()
        if install:
            place = app.install_completion(shell=shell, add_to_startup=False)
            print(json.dumps({"file": str(place)}) if as_json else f"{place} is written; {LOADED[shell]}")
            return 0
        script = app.generate_completion(shell=shell)
    except ShellDetectionError:
        return fail("completion", "the shell is not known: name bash, zsh, fish or powershell", 2)
    except OSError as error:
        return fail("completion", f"{error.filename} cannot be written: {error.strerror}", 1)
    print(json.dumps({"script": script}) if as_json else script)
    return 0


def whole_program() -> App:
    """All commands, as cyclopts sees them: those that work without it are described from their parsers."""
    app = program()
    for name, command in COMMANDS.items():
        if command.is_light:
            parser: Parser = import_module(f"{__package__}._{name}").parser()
            part = App(name=name, help=command.summary, version_flags=())
            part.default(_described(parser))
            for each in parser.commands:
                offline = import_module(f"{__package__}._{name}_offline")
                part.command(_described(offline.parser(each)), name=each)
            app.command(part)
    return app


def _described(parser: Parser) -> Callable[..., None]:
    """A function with the options of a parser as its parameters. It is never called."""

    def function(**_: object) -> None:
        raise NotImplementedError

    parameters: list[inspect.Parameter] = []
    for action in parser.actions:
        if action.dest == "help":
            continue
        is_flag = action.nargs == 0
        kind: Any = bool if is_flag else Path if action.type is Path or action.metavar == "DIR" else str
        names = tuple(action.option_strings) or None
        about = Parameter(name=names, help=explained(action), negative=())
        where = inspect.Parameter.KEYWORD_ONLY if names else inspect.Parameter.POSITIONAL_ONLY
        name = f"{action.dest}_{len(parameters)}" if names else action.dest  # options may share a destination
        parameters.append(inspect.Parameter(name, where, default=None, annotation=Annotated[kind, about]))
    parameters.sort(key=lambda each: each.kind)
    function.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    function.__annotations__ = {each.name: each.annotation for each in parameters}
    function.__doc__ = parser.description
    return function
