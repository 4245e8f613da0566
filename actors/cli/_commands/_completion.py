"""`tenure completion`.

The scripts are derived from the argparse parsers. cyclopts only generates and installs them; it parses no arguments.
"""

import inspect
import json
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any, Literal

lazy from cyclopts import App, Parameter
lazy from cyclopts.completion import ShellDetectionError, detect_shell

from actors.cli._help import fail
from actors.cli._parser import Parser, help_text
from actors.cli._registry import COMMANDS

ACTIVATION_HINTS = {
    "bash": "new shells load it, if the package bash-completion is installed",
    "zsh": "new shells load it, if its folder is in fpath before compinit",
    "fish": "new shells load it",
    "powershell": "dot-source this file in $PROFILE",
}
"""How each shell activates an installed script."""


DESCRIPTION = """\
`eval "$(tenure completion bash)"` enables completion in the current shell. Use --install for future shells."""

EPILOG = """\
Exit status: 0 success; 1 cannot write the file; 2 invalid arguments or unknown shell."""


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("completion", DESCRIPTION, EPILOG)
    add = parser.add_argument
    add(
        "shell",
        nargs="?",
        type=str.lower,
        choices=tuple(ACTIVATION_HINTS),
        metavar="SHELL",
        help="Target shell; detected if omitted.",
    )
    add("--install", action="store_true", help="Write the script to the shell's completion directory.")
    add("--json", dest="as_json", action="store_true", help="Print JSON.")
    return parser


def run(arguments: list[str]) -> int:
    """Run `tenure completion` and return its exit status."""
    options = parser().parse(arguments)

    app = completion_spec()
    try:
        shell = options.shell or detect_shell()
        if options.install:
            path = app.install_completion(shell=shell, add_to_startup=False)
            print(json.dumps({"file": str(path)}) if options.as_json else f"Wrote {path}; {ACTIVATION_HINTS[shell]}")
            return 0
        script = app.generate_completion(shell=shell)
    except ShellDetectionError:
        return fail("completion", "cannot detect the shell; specify bash, zsh, fish or powershell", 2)
    except OSError as error:
        return fail("completion", f"{error.filename} cannot be written: {error.strerror}", 1)
    print(json.dumps({"script": script}) if options.as_json else script)
    return 0


def completion_spec() -> App:
    """Describe all commands to the script generator."""
    app = App(name="tenure", help_format="plaintext", version_flags=())
    for name, summary in COMMANDS.items():
        module = import_module(f"{__package__}._{name}")
        parser: Parser = module.parser()
        part = App(name=name, help=summary, version_flags=())
        part.default(_as_function(parser))
        for each in parser.commands:
            part.command(_as_function(module.subcommand_parser(each)), name=each)
        app.command(part)
    return app


def _as_function(parser: Parser) -> Callable[..., None]:
    """Return a placeholder function whose signature mirrors the parser's arguments."""

    def function(**_: object) -> None:
        raise NotImplementedError

    parameters: list[inspect.Parameter] = []
    for action in parser.actions:
        if action.dest == "help":
            continue
        is_flag = action.nargs == 0
        kind: Any = bool if is_flag else Path if action.type is Path or action.metavar == "DIR" else str
        if action.choices:
            literal: Any = Literal
            kind = literal[tuple(action.choices)]
        names = tuple(action.option_strings) or None
        about = Parameter(name=names, help=help_text(action), negative=())
        where = inspect.Parameter.KEYWORD_ONLY if names else inspect.Parameter.POSITIONAL_ONLY
        name = f"{action.dest}_{len(parameters)}" if names else action.dest  # options may share a destination
        parameters.append(inspect.Parameter(name, where, default=None, annotation=Annotated[kind, about]))
    parameters.sort(key=lambda each: each.kind)
    function.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    function.__annotations__ = {each.name: each.annotation for each in parameters}
    function.__doc__ = parser.description
    return function
