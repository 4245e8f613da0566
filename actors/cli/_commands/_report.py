"""`tenure report`."""

from __future__ import annotations

import sys
from pathlib import Path

from actors.cli._app import AsJson
from actors.cli._help import fail

LARGEST = 256 * 2**20
"""Bytes of a report, at most."""


def report(file: Path, /, *, as_json: AsJson = False) -> int:
    """Show a shutdown report that was saved.

    `tenure run --report FILE` saves one, and so does a program that writes `report.to_json()` into a file.

    Exit status: 0 the report is healthy; 1 it is not: something failed, ran out of time or did not end; 2 it cannot be
    read.

    Args:
        file: The report, as JSON; - reads it from the standard input.
    """
    # Only now: this loads Trio.
    from lifecycle import LifecycleError, ShutdownReport

    try:
        if str(file) == "-":
            data = sys.stdin.buffer.read(LARGEST + 1)
        else:
            with file.open("rb") as source:
                data = source.read(LARGEST + 1)
    except OSError as error:
        return fail("report", f"{file} cannot be read: {error.strerror or error}", 2)
    if len(data) > LARGEST:
        return fail("report", f"{file} has more than {LARGEST // 2**20} MiB, which no report has", 2)
    try:
        found = ShutdownReport.from_json(data)
    except LifecycleError as error:
        return fail("report", f"{file}: {error}", 2)
    print(found.to_json() if as_json else found.render())
    return 0 if found.is_healthy() else 1
