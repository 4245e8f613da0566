"""The entry point of the `tenure` console script."""

import sys

from .shadowing import PackageShadowed, explain_shadowing


def main() -> int:
    """Run `actors.cli.main` and return its exit status, or 2 if a package that it needs is shadowed."""
    try:
        with explain_shadowing():
            from actors.cli import main as run

            return run()
    except PackageShadowed as error:
        sys.stderr.write(f"tenure: {error}\n")
        return 2
