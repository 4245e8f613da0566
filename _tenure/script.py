"""The entry point of the `tenure` console script."""

import sys

lazy from actors.cli import main as run

from .shadowing import PackageShadowed, explain_shadowing


def main() -> int:
    """Run `actors.cli.main` and return its exit status, or 2 if a package that it needs is shadowed."""
    try:
        with explain_shadowing():
            return run()
    except PackageShadowed as error:
        sys.stderr.write(f"tenure: {error}\n")
        return 2
