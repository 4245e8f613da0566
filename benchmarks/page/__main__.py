"""`python -m benchmarks.page [--quick] [--json FILE]`: the cost of a dashboard viewer.

The workload is 2,000 messages per second across 10,000 actors. See `README.md`.
"""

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
from benchmarks.page._viewer import TOKEN, frames, viewer

ACTORS: Final = 10_000
SECONDS: Final = 15
"""Duration of each case in a full run."""

FIGURES: Final = (
    Figure(
        "viewer_vs_nobody", "CPU of the node with one viewer / with none", "page.viewer", "page.nobody", 1.05, "cost"
    ),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    options = _command.parser("page", "Measure the dashboard's overhead.").parse_args(argv)
    rounds, scale = _command.size(options)
    actors = ACTORS if options.scale is None else max(100, int(ACTORS * options.scale))
    with ExitStack() as stack:
        node = stack.enter_context(_node(actors))
        host, port = node.ask("address", within=120)["address"]
        results = interleave(
            _cases(stack, node, f"http://{host}:{port}"), rounds, scale=scale, progress=_command.progress
        )

    seen = {name: results.extra(case, name) for case, name, _ in EXTRA_FIGURES}
    found = document(results, quick=options.quick, rounds=rounds, scale=scale, left_out={}, figures=FIGURES) | seen
    print(table(results, (), {}, FIGURES))
    for (_, name, description), value in zip(EXTRA_FIGURES, seen.values(), strict=True):
        print(f"{name:<24}{'-' if value is None else format(value, ',.1f'):>8}  {description}")
    if options.json is not None:
        _command.write(found, options.json)
    return 0


EXTRA_FIGURES: Final = (
    ("page.viewer", "bytes_per_second", "bytes per second sent to the viewer"),
    ("page.scrolled", "frame", "median frame time while scrolling, ms"),
    ("page.scrolled", "frame_p99", "p99 frame time while scrolling, ms"),
    ("page.scrolled", "busy", "browser main thread CPU, ms per second"),
)
"""Additional results, as (case, key, description)."""


def _node(actors: int) -> Worker:
    path = os.pathsep.join(filter(None, [str(ROOT), os.environ.get("PYTHONPATH")]))
    command = [sys.executable, "-m", "benchmarks.page._node", str(actors), TOKEN]
    return Worker(command, env={**os.environ, "PYTHONPATH": path})


def _cases(stack: ExitStack, node: Worker, url: str) -> list[Case]:
    n = SECONDS * PER_SECOND
    return [
        Case("page.nobody", "node", n, partial(node.run, "nobody", within=120)),
        Case("page.viewer", "node", n, partial(_with_viewer, node, url)),
        Case("page.scrolled", "browser", n, _scroller(stack, url), optional=True),
    ]


def _with_viewer(node: Worker, url: str, n: int) -> Sample:
    async def measure() -> Sample:
        async with viewer(url) as seen:
            before = seen.received
            sample = await trio.to_thread.run_sync(partial(node.run, "viewer", n, within=120))
            return attrs.evolve(sample, extra={"bytes_per_second": (seen.received - before) / sample.wall})

    return trio.run(measure)


def _scroller(stack: ExitStack, url: str) -> Callable[[int], Sample]:
    """Return the scrolling case. The browser starts on first use and is reused."""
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
