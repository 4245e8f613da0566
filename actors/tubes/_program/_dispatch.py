"""The entry point for `actors.cli`, which imports only the modules that the command needs."""

from __future__ import annotations

TYPE_CHECKING = False  # importing typing would delay `tenure tubes`
if TYPE_CHECKING:
    import argparse


def run_command_(name: str, options: argparse.Namespace) -> int:
    """Run a `tenure tubes` command with parsed options and return its exit status. For Tenure's own CLI only.

    `name` is `serve`, `show`, `check`, `export` or `import`. A server that has started exits the process when it stops.
    """
    if name == "serve":
        from ._startup import run as run_server

        return run_server(options)
    from ._offline_commands import run

    return run(name, options)
