"""The `tenure` command-line program.

`_program` looks up the command in `_registry` and imports only that module from `_commands`. Every command parses its
arguments with argparse, which loads quickly and needs no extra. Trio is imported only after parsing.

Exit status: 0 success; 1 failure or unhealthy shutdown report; 2 invalid arguments; 70 shutdown timeout; 130
interrupted with work still in flight.
"""

import os
import sys
from collections.abc import Sequence

lazy from ._program import run

__all__ = ["main"]


def main(argv: Sequence[str] | None = None) -> int:
    """Run the program with `argv` (default: `sys.argv[1:]`) and return its exit status."""
    reconfigure = getattr(sys.stdout, "reconfigure", None)
    if reconfigure is not None:
        reconfigure(errors="backslashreplace")  # escape characters that the terminal cannot encode
    try:
        status = run(sys.argv[1:] if argv is None else list(argv))
        sys.stdout.flush()
    except KeyboardInterrupt:  # no runtime is handling signals at this point
        print("tenure: interrupted", file=sys.stderr)
        return 130
    except BrokenPipeError:
        # The reader closed the pipe. Redirect stdout so that the flush at exit does not fail too.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    return status
