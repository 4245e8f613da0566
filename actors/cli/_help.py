"""Format help text and one-line errors. Keep imports cheap: every command loads this module."""

import os
import sys
from collections.abc import Iterable
lazy from shutil import get_terminal_size  # slow: shutil imports the compression modules
lazy from textwrap import wrap  # slow: it compiles several regular expressions

from actors._command_errors import fail as fail

MAX_WIDTH = 110
"""Maximum width of help text, in columns."""

MAX_LABEL_WIDTH = 26
"""A label wider than this gets a line of its own."""

STORE = "URL|MODULE:APP"
"""The label of an argument that names a store."""

STORE_HELP = (
    "Coordination store: MODULE:APP for that of an App, sqlite:PATH, postgresql://USER@HOST/DATABASE or "
    "etcd://HOST:PORT,HOST:PORT/PREFIX."
)


class CommandError(Exception):
    """The failure of a command, which `_program` reports in one line."""

    status = 1
    """The exit status."""
    traceback = ""
    """Text to print before the one-line error."""

    is_setup_error_ = True


class UsageError(CommandError):
    """An invalid argument."""

    status = 2


def usage(text: str) -> str:
    """Format the usage line."""
    return "\n  ".join(_wrap(f"Usage: {text}", _width() - 2)).replace("Usage:", _bold("Usage:"), 1)


def prose(text: str) -> str:
    """Wrap paragraphs to the terminal width."""
    width = _width()
    return "\n\n".join("\n".join(_wrap(" ".join(part.split()), width)) for part in text.split("\n\n"))


def section(title: str, rows: Iterable[tuple[str, str]]) -> str:
    """Format a titled list of labels and descriptions, or return an empty string if there are no rows."""
    rows = list(rows)
    if not rows:
        return ""
    label_width = min(MAX_LABEL_WIDTH, max(len(label) for label, _ in rows))
    lines = [_bold(f"{title}:")]
    for label, text in rows:
        first, *rest = _wrap(text, max(20, _width() - label_width - 4)) or [""]
        if len(label) > label_width:
            lines.append(f"  {label}")
            label = ""
        lines.append(f"  {label:{label_width}}  {first}".rstrip())
        lines += [" " * (label_width + 4) + line for line in rest]
    return "\n".join(lines)


def join_sections(*parts: str) -> str:
    """Join the non-empty parts with blank lines."""
    return "\n\n".join(part for part in parts if part)


def usage_error(command: str, problem: str) -> int:
    """Print a usage error and return exit status 2."""
    problem = problem.rstrip(".")
    return fail(command, f"{problem}; see `{f'tenure {command}'.rstrip()} --help`", 2)


def _wrap(text: str, width: int) -> list[str]:
    return wrap(text, width, break_on_hyphens=False)


def _width() -> int:
    return max(40, min(MAX_WIDTH, get_terminal_size().columns))


def _bold(text: str) -> str:
    """Make `text` bold if the terminal supports it."""
    is_shown = sys.stdout.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
    return f"\x1b[1m{text}\x1b[0m" if is_shown else text
