"""Error output that the CLI and the `tenure tubes` implementation share."""

# ruff: noqa: T201

import os
import sys

from lifecycle._util._redact import redact_in
from lifecycle._util._text import printable

command_line: list[str] = []
"""The arguments of the running command. An error may repeat one, and a misplaced store URL may have a password."""


def fail(command: str, problem: str, status: int) -> int:
    """Print a one-line error to standard error and return `status`. Connection strings are redacted."""
    settings = [value for name, value in os.environ.items() if name.startswith("TENURE_")]
    problem = redact_in(problem, [*command_line, *settings])
    print(f"tenure {command}".rstrip() + f": {printable(' '.join(problem.splitlines()))}", file=sys.stderr)
    return status
