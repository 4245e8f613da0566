"""The argument parser shared by all commands: argparse with Tenure's help layout and one-line errors."""

import argparse
import math
from collections.abc import Callable, Iterator, Mapping
lazy from difflib import get_close_matches
lazy from typing import NoReturn

from lifecycle._util._parse import BOOLEANS, environment_variable, parse_duration, parse_size

from . import _help
from ._registry import COMMANDS


class Parser(argparse.ArgumentParser):
    """The argument parser for `tenure NAME`.

    Args:
        name: The command, optionally followed by a space and a subcommand.
        description: Help text between the command's summary and its options.
        epilog: Help text after the options.
        commands: Subcommand names and summaries.
    """

    def __init__(self, name: str, description: str, epilog: str, commands: Mapping[str, str] | None = None) -> None:
        if name in COMMANDS:
            description = f"{COMMANDS[name]}\n\n{description}"
        super().__init__(
            prog=f"tenure {name}",
            description=description,
            epilog=epilog,
            add_help=False,
            allow_abbrev=False,
            # `add_argument` creates a formatter, which imports shutil unless it is given a width.
            formatter_class=lambda prog: argparse.HelpFormatter(prog, width=_help.MAX_WIDTH),
        )
        self.environment: Mapping[str, str] = {}
        """Maps an option to the environment variable that supplies its default."""
        self._from_environment: dict[str, str] = {}
        self.name = name
        self.commands: Mapping[str, str] = commands or {}
        self.add_argument("-h", "--help", action="help", help="Show this help and exit.")

    @property
    def actions(self) -> tuple[argparse.Action, ...]:
        """All arguments and options."""
        return tuple(self._actions)

    def parse(self, arguments: list[str]) -> argparse.Namespace:
        """Parse options and positional arguments in any order. Raises `SystemExit` after help or a usage error."""
        end = arguments.index("--") if "--" in arguments else len(arguments)
        words = list(self._normalize(arguments[:end]))
        given = {word.partition("=")[0] for word in words}
        self._from_environment = {}
        for option, variable in self.environment.items():
            if option not in given and (value := environment_variable(variable)):
                words.append(f"{option}={value}")
                self._from_environment[option] = variable
        words += arguments[end:]
        options, unknown = self.parse_known_args(words)
        if unknown:
            # An optional positional may follow an option. This mode comes second because it garbles the usage line.
            options, unknown = self.parse_known_intermixed_args(words)
        if unknown:
            near = get_close_matches(unknown[0], [name for action in self.actions for name in action.option_strings], 1)
            self.error(f"unrecognized arguments: {' '.join(unknown)}" + (f" (did you mean {near[0]}?)" if near else ""))
        return options

    def source_of(self, option: str) -> str:
        """Return the name that an error should blame: the variable from which `parse` took `option`, or else itself."""
        return self._from_environment.get(option, option)

    def _normalize(self, words: list[str]) -> Iterator[str]:
        """Rewrite the supported spellings that argparse lacks: `--log_level` and `--json=true`."""
        actions = {name: action for action in self.actions for name in action.option_strings if name.startswith("--")}
        for word in words:
            name, equals, value = word.partition("=")
            name = name.replace("_", "-")
            if not word.startswith("--") or name not in actions:
                yield word
            elif actions[name].nargs != 0 or value.lower() not in BOOLEANS:
                yield name + equals + value
            elif BOOLEANS[value.lower()]:
                yield name

    def error(self, message: str) -> NoReturn:
        """Print a one-line usage error and exit with status 2."""
        for option, variable in self._from_environment.items():
            message = message.replace(f"argument {option}:", f"environment variable {variable}:", 1)
        self.exit(_help.usage_error(self.name, message))

    def format_help(self, formatter: argparse.HelpFormatter | None = None) -> str:
        """Return the `--help` text, which has its own layout and so needs no `formatter`."""
        positionals = [action for action in self.actions if not action.option_strings]
        options = [action for action in self.actions if action.option_strings]
        options.append(options.pop(0))  # the help comes last
        call = " ".join([self.prog, "[OPTIONS]", *map(_positional_usage, positionals)])
        parts = (
            _help.usage(call),
            _help.prose(self.description or ""),
            _help.section("Arguments", map(_row, positionals)),
            _help.section("Options", map(_row, options)),
            _help.section("Commands", self.commands.items()),
            _help.section("Environment", [(name, f"Default for {flag}.") for flag, name in self.environment.items()]),
            _help.prose(self.epilog or ""),
        )
        return _help.join_sections(*parts) + "\n"


def _positional_usage(action: argparse.Action) -> str:
    name = str(action.metavar)
    return {"?": f"[{name}]", "+": f"{name}..."}.get(str(action.nargs), name)


def _row(action: argparse.Action) -> tuple[str, str]:
    choices = f" Choices: {', '.join(action.choices)}." if action.choices else ""
    return "".join(_label(action)), help_text(action) + choices


def _label(action: argparse.Action) -> Iterator[str]:
    yield ", ".join(action.option_strings)
    if action.metavar is not None:
        yield " " if action.option_strings else ""
        yield f"[{action.metavar}]" if action.option_strings and action.nargs == "?" else str(action.metavar)


def help_text(action: argparse.Action) -> str:
    """Return an argument's help text with its placeholders filled in."""
    return (action.help or "") % vars(action)


# -- values


def integer(minimum: int, maximum: int) -> Callable[[str], int]:
    """Return an argparse type that accepts an integer in the inclusive range."""

    def read(text: str) -> int:
        value = int(text) if text.isascii() and text.isdigit() and len(text) < 20 else minimum - 1
        if not minimum <= value <= maximum:
            raise argparse.ArgumentTypeError(f"{text!r} is not an integer from {minimum} to {maximum}")
        return value

    return read


def number(minimum: float, maximum: float) -> Callable[[str], float]:
    """Return an argparse type that accepts a float in the inclusive range."""

    def read(text: str) -> float:
        try:
            value = float(text)
        except ValueError:
            value = math.nan
        if not minimum <= value <= maximum:
            raise argparse.ArgumentTypeError(f"{text!r} is not a number from {minimum:g} to {maximum:g}")
        return value

    return read


def duration(minimum: float, maximum: float, unit: str = "s") -> Callable[[str], float]:
    """Return an argparse type for a duration. The inclusive range, the result and a bare number are in `unit`."""
    return _in_range(lambda text: parse_duration(text, unit), minimum, maximum, unit)


def whole_seconds(minimum: int, maximum: int) -> Callable[[str], int]:
    """Like `duration`, but reject fractions of a second."""

    def parse(text: str) -> int:
        seconds = parse_duration(text)
        if not seconds.is_integer():
            raise ValueError("expected a whole number of seconds")
        return int(seconds)

    return _in_range(parse, minimum, maximum, "s")


def size(minimum: int, maximum: int) -> Callable[[str], int]:
    """Return an argparse type for a size in the inclusive range, in bytes."""
    return _in_range(parse_size, minimum, maximum, "bytes")


def _in_range[N: float](parse: Callable[[str], N], minimum: float, maximum: float, unit: str) -> Callable[[str], N]:
    def read(text: str) -> N:
        try:
            value = parse(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(f"{text!r} is invalid: {error}") from None
        if not minimum <= value <= maximum:
            raise argparse.ArgumentTypeError(f"{text!r} is not a number from {minimum} to {maximum} {unit}")
        return value

    return read
