"""`tenure bench`."""

from __future__ import annotations

import json
import os
import platform
import statistics
from typing import Annotated

from cyclopts import Parameter
from cyclopts.validators import Number

from actors.cli._app import AsJson
from actors.cli._format import columns


def bench(
    *, seconds: Annotated[float, Parameter(metavar="SECONDS", validator=Number(gte=0.1, lte=3600))] = 3.0,
    as_json: AsJson = False,
) -> int:  # fmt: skip
    """Measure how fast messages between actors are on this machine.

    Each measurement is taken in turn with the nearest thing that raw Trio can do, in the same process; the median of
    five rounds is shown.

    Exit status: 0 it was measured; 2 the arguments cannot be used; 130 interrupted.

    Args:
        seconds: About how long it takes.
    """
    # Only now: this loads Trio and the actors.
    import trio

    from ._bench_cases import PAIRS, measure

    rounds = trio.run(measure, seconds)
    python = f"{platform.python_implementation()} {platform.python_version()}"
    found = {
        pair.name: {
            "actors": statistics.median(ours for ours, _ in rounds[pair.name]),
            "trio": statistics.median(theirs for _, theirs in rounds[pair.name]),
            "ratio": statistics.median(ours / theirs for ours, theirs in rounds[pair.name]),
        }
        for pair in PAIRS
    }
    if as_json:
        about = {"python": python, "trio": trio.__version__, "processors": os.cpu_count(), "per_second": found}
        print(json.dumps(about, indent=2))
        return 0
    print(f"{python}, Trio {trio.__version__}, {os.cpu_count()} processors; per second of processor time:\n")
    rows = [["", "ACTORS", "RAW TRIO", "RATIO", "WHAT"]]
    for pair in PAIRS:
        rates = found[pair.name]
        rows.append([pair.name, f"{rates['actors']:,.0f}", f"{rates['trio']:,.0f}", f"{rates['ratio']:.1f}", pair.what])
    print("\n".join(columns(rows, left=(0, 4))))
    return 0
