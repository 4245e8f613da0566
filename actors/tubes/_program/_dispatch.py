"""The entry point for `actors.cli`, which imports only the modules that the command needs."""

lazy import argparse

lazy from ._offline_commands import run
lazy from ._startup import run as run_server


def run_command_(name: str, options: argparse.Namespace) -> int:
    """Run a `tenure tubes` command with parsed options and return its exit status. For Tenure's own CLI only.

    `name` is `serve`, `show`, `check`, `export` or `import`. A server that has started exits the process when it stops.
    """
    if name == "serve":
        return run_server(options)
    return run(name, options)
