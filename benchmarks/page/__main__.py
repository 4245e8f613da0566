"""`python -m benchmarks.page [--quick] [--json FILE]`: what it costs a node that somebody looks at its page.

10,000 actors get 2,000 messages a second. See `README.md`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Final

import attrs
import trio

from benchmarks._common import _command
from benchmarks._common._harness import Case, CaseFailed, Sample, interleave
from benchmarks._common._processes import ROOT, Worker
from benchmarks._common._results import Figure, document, table
from benchmarks.page._browser import NoBrowser, browser
from benchmarks.page._node import PER_SECOND
from benchmarks.page._viewer import frames, viewer

ACTORS: Final = 10_000
SECONDS: Final = 15
"""How long each case is looked at, in a full run."""

FIGURES: Final = (
    Figure(
        "viewer_vs_nobody", "CPU of the node with one viewer / with none", "page.viewer", "page.nobody", 1.05, "cost"
    ),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Measure, print the tables, write the JSON; the status is 0 whatever the figures are."""
    options = _command.parser("page", "Measure what the live page costs.").parse_args(argv)
    rounds, scale = _command.size(options)
    actors = ACTORS if options.scale is None else max(100, int(ACTORS * options.scale))
    with ExitStack() as stack:
        node = stack.enter_context(_node(actors))
        host, port = node.ask("address", within=120)["address"]
        results = interleave(
            _cases(stack, node, f"http://{host}:{port}"), rounds, scale=scale, progress=_command.progress
        )

    seen = {name: results.extra(case, name) for case, name, _ in SEEN}
    found = document(results, quick=options.quick, rounds=rounds, scale=scale, left_out={}, figures=FIGURES) | seen
    print(table(results, (), {}, FIGURES))
    for (_, name, says), value in zip(SEEN, seen.values(), strict=True):
        print(f"{name:<24}{'-' if value is None else format(value, ',.1f'):>8}  {says}")
    if options.json is not None:
        _command.write(found, options.json)
    return 0


SEEN: Final = (
    ("page.viewer", "bytes_per_second", "bytes to the viewer in a second"),
    ("page.scrolled", "frame", "milliseconds between two frames of a browser that scrolls through all actors"),
    ("page.scrolled", "frame_p99", "the same for the slowest frame in a hundred"),
    ("page.scrolled", "busy", "milliseconds of CPU that its main thread takes in each second"),
)
"""Of which case, by what name, and what it is."""


def _node(actors: int) -> Worker:
    path = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))
    return Worker([sys.executable, "-m", "benchmarks.page._node", str(actors)], env={**os.environ, "PYTHONPATH": path})


def _cases(stack: ExitStack, node: Worker, url: str) -> list[Case]:
    n = SECONDS * PER_SECOND
    return [
        Case("page.nobody", "node", n, partial(node.run, "nobody", within=120)),
        Case("page.viewer", "node", n, partial(_with_viewer, node, url)),
        Case("page.scrolled", "browser", n, _scroller(stack, url), optional=True),
    ]


def _with_viewer(node: Worker, url: str, n: int) -> Sample:
    async def look() -> Sample:
        async with viewer(url) as seen:
            before = seen.received
            sample = await trio.to_thread.run_sync(partial(node.run, "viewer", n, within=120))
            return attrs.evolve(sample, extra={"bytes_per_second": (seen.received - before) / sample.wall})

    return trio.run(look)


def _scroller(stack: ExitStack, url: str) -> Callable[[int], Sample]:
    """The browser is started at its first case, and stays."""
    address: list[str] = []

    def scroll(n: int) -> Sample:
        try:
            if not address:
                address.append(stack.enter_context(browser()))
        except NoBrowser as missing:
            raise CaseFailed(str(missing)) from missing
        seconds = max(0.5, n / PER_SECOND)
        return Sample(n, seconds, None, trio.run(frames, address[0], url, seconds))

    return scroll


if __name__ == "__main__":
    sys.exit(main())
