"""The one layout of all help pages, and the one line of all errors. Loads nothing that takes time."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable
from textwrap import fill, wrap

WIDEST = 110
"""Columns of a help page, at most."""

BESIDE = 26
"""Columns of a label that has its text beside it; below a longer one the text begins on a line of its own."""

PASSWORD = re.compile(r"(\w+:/*)[^\s/]\S*@")
"""The part of a URL that may have one."""


class UsageError(Exception):
    """What a command was given cannot be used. The text says why, and what to do."""


def usage(text: str) -> str:
    """How the command is called."""
    return f"{_head('Usage:')} {text}"


def prose(text: str) -> str:
    """Paragraphs, broken anew for the terminal."""
    width = _width()
    return "\n\n".join(fill(" ".join(part.split()), width, break_on_hyphens=False) for part in text.split("\n\n"))


def section(title: str, rows: Iterable[tuple[str, str]]) -> str:
    """A list with a title: labels, and what each means. Nothing if it has no rows."""
    rows = list(rows)
    if not rows:
        return ""
    room = min(BESIDE, max(len(label) for label, _ in rows))
    lines = [_head(f"{title}:")]
    for label, text in rows:
        first, *rest = wrap(text, max(20, _width() - room - 4), break_on_hyphens=False) or [""]
        if len(label) > room:
            lines.append(f"  {label}")
            label = ""
        lines.append(f"  {label:{room}}  {first}".rstrip())
        lines += [" " * (room + 4) + line for line in rest]
    return "\n".join(lines)


def page(*parts: str) -> str:
    """Parts with a line between them; empty ones are left out."""
    return "\n\n".join(part for part in parts if part)


def fail(command: str, problem: str, status: int) -> int:
    """Say in one line what is wrong, and return the exit status."""
    print(f"tenure {command}".rstrip() + f": {' '.join(problem.splitlines())}", file=sys.stderr)
    return status


def misused(command: str, problem: str) -> int:
    """Say which argument cannot be used, without any password that is in it, and return the exit status."""
    problem = PASSWORD.sub(r"\1...@", problem).rstrip(".")
    return fail(command, f"{problem}; see `{f'tenure {command}'.rstrip()} --help`", 2)


def _width() -> int:
    from shutil import get_terminal_size  # loads the modules of all archives

    return max(40, min(WIDEST, get_terminal_size().columns))


def _head(text: str) -> str:
    """Bold, where a terminal shows it."""
    is_shown = sys.stdout.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
    return f"\x1b[1m{text}\x1b[0m" if is_shown else text
