"""The commands that cyclopts reads: each from the signature and the docstring of its function."""

from __future__ import annotations

import io
from typing import TYPE_CHECKING, Annotated, TypeAlias

from cyclopts import App, CycloptsError, Group, MissingArgumentError, Parameter
from rich.console import Console

from . import _help
from ._registry import COMMANDS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from cyclopts.help import HelpEntry, HelpPanel

AsJson: TypeAlias = Annotated[bool, Parameter(name="--json", negative=(), help="Print JSON.")]
"""The option that every command has."""

EXIT_STATUS = "Exit status:"
"""What the last paragraph of a command's docstring begins with."""


def run(arguments: Sequence[str]) -> int:
    """Run the command that is named first, and return its exit status."""
    try:
        status: int | None = program()(arguments, print_error=False, exit_on_error=False)
    except CycloptsError as error:
        problem = str(error)
        if isinstance(error, MissingArgumentError) and error.argument is not None:
            problem = f"a value for {error.argument.name} is missing"
        return _help.misused(" ".join(error.command_chain or arguments[:1]), problem)
    return status or 0


def program() -> App:
    """All commands but those that work without cyclopts. None is loaded before it is used."""
    app = App(
        name="tenure",
        help_format="plaintext",
        help_formatter=HelpFormatter(),
        version_flags=(),
        result_action="return_value",
        suppress_keyboard_interrupt=False,
        group_arguments=Group("Arguments"),
        group_parameters=Group("Options"),
    )
    for name, command in COMMANDS.items():
        if not command.is_light:
            app.command(f"actors.cli._commands._{name}:{name}", name=name)
    return app


class HelpFormatter:
    """Lays the help of a command out as that of all others, when its last part is known: the options."""

    def __init__(self) -> None:
        self._name = ""
        self._text = ""
        self._arguments: list[HelpEntry] = []

    def render_usage(self, console: object, options: object, usage: object) -> None:
        """How it is called; what cyclopts says of the arguments is said better below."""
        self._name = str(usage).partition(" [")[0].strip()

    def render_description(self, console: object, options: object, description: object) -> None:
        """What it does."""
        self._text = _plain(description)

    def __call__(self, console: object, options: object, panel: HelpPanel) -> None:
        """Arguments, options, or commands, of which there are none."""
        if panel.title == "Arguments":
            self._arguments = panel.entries
        elif panel.title == "Options":
            print(self._page(panel.entries))

    def _page(self, options: list[HelpEntry]) -> str:
        places = [_label(entry) if entry.required else f"[{_label(entry)}]" for entry in self._arguments]
        text, mark, end = self._text.partition(EXIT_STATUS)
        return _help.page(
            _help.usage(" ".join([self._name, "[OPTIONS]", *places])),
            _help.prose(text.strip()),
            _help.section("Arguments", map(_row, self._arguments)),
            _help.section("Options", [*map(_row, options), ("-h, --help", "Show this help and exit.")]),
            _help.prose(mark + end),
        )


def _row(entry: HelpEntry) -> tuple[str, str]:
    return _label(entry), _explained(entry)


def _label(entry: HelpEntry) -> str:
    if entry.positional_label:
        return entry.positional_label
    return ", ".join([*entry.positive_shorts, *entry.positive_names]) + (f" {entry.metavar}" if entry.metavar else "")


def _explained(entry: HelpEntry) -> str:
    notes = [f"one of {', '.join(entry.choices)}"] if entry.choices else []
    if entry.env_var:
        notes.append(f"environment: {', '.join(entry.env_var)}")
    if entry.default not in (None, "False", '""'):
        notes.append(f"default: {entry.default}")
    text = _plain(entry.description).rstrip(".")
    return f"{text} ({'; '.join(notes)})." if notes else f"{text}."


def _plain(text: object) -> str:
    """What cyclopts has wrapped for a terminal, as it was written."""
    console = Console(file=io.StringIO(), width=10_000, no_color=True, force_terminal=False)
    with console.capture() as shown:
        console.print(text, markup=False, highlight=False, emoji=False)
    return "\n".join(line.rstrip() for line in shown.get().splitlines()).strip()
