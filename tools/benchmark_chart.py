"""Draw the README's chart from benchmark results: `python -m tools.benchmark_chart FOLDER`.

FOLDER holds `NAME.json`, as written by `python -m benchmarks.NAME --json`, for each benchmark in the chart. A missing
figure is an error, so that a loss cannot silently disappear.
"""

from __future__ import annotations

import argparse
import json
import math
import statistics
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from itertools import groupby
from pathlib import Path

import attrs

TARGET = Path(__file__).resolve().parent.parent / "docs" / "images" / "benchmarks.svg"


@attrs.frozen
class Row:
    """One bar: the figure `key` of a benchmark. `is_cost` marks a ratio for which lower is better."""

    benchmark: str
    key: str
    case: str
    baseline: str
    is_cost: bool = False


SECTIONS = {
    "savina": "Actors",
    "links": "Remote actors",
    "entities": "Durable entities",
    "tubes": "Job server",
    "channels": "Channels",
    "jobs": "Background jobs",
}

ROWS = (
    Row("savina", "messaging_vs_asyncio", "mean of 11 messaging workloads", "asyncio queues"),
    Row("savina", "messaging_vs_trio", "mean of 11 messaging workloads", "Trio channels"),
    Row("savina", "messaging_vs_pykka", "mean of 11 messaging workloads", "Pykka"),
    Row("savina", "ping_pong_vs_erlang", "ping-pong", "Erlang processes"),
    Row("savina", "ask_async_vs_asyncio", "ask to an async def handler", "asyncio queues"),
    Row("savina", "spawning_vs_asyncio", "mean of 3 spawn workloads", "asyncio tasks"),
    Row("links", "ask_1_vs_tcp", "one ask in flight", "raw Trio TCP"),
    Row("entities", "sqlite_256_vs_casty", "256 keys on SQLite", "casty"),
    Row("entities", "postgres_256_vs_casty", "256 keys on PostgreSQL", "casty"),
    Row("entities", "single_vs_casty", "one caller", "casty"),
    Row("tubes", "synced_16", "16 clients, fsync (wall time)", "beanstalkd"),
    Row("tubes", "clients_16", "16 clients, no pipelining", "beanstalkd"),
    Row("tubes", "sequential", "one client, no pipelining", "beanstalkd"),
    Row("tubes", "bytes_after_restart", "jobs per MB of memory after restart", "beanstalkd", is_cost=True),
    Row("channels", "streams_hiredis_cpu", "1 KiB in batches of 10", "Redis Streams, hiredis"),
    Row("jobs", "sqlite_1_vs_huey", "one producer on SQLite", "huey"),
    Row("jobs", "sqlite_16_vs_huey", "16 producers on SQLite", "huey"),
    Row("jobs", "sqlite_processes_vs_huey", "8 producer processes on SQLite", "huey"),
    Row("jobs", "sqlite_paced_vs_huey", "50 jobs a second on SQLite", "huey"),
    Row("jobs", "postgres_1_vs_pgqueuer", "one producer on PostgreSQL", "PgQueuer"),
    Row("jobs", "postgres_16_vs_pgqueuer", "16 producers on PostgreSQL", "PgQueuer"),
    Row("jobs", "postgres_processes_vs_pgqueuer", "8 producer processes on PostgreSQL", "PgQueuer"),
    Row("jobs", "postgres_paced_vs_pgqueuer", "50 jobs a second on PostgreSQL", "PgQueuer"),
)

# The layout, in pixels.
WIDTH = 880
MARGIN = 16
BASELINE_LEFT = 280
PLOT_LEFT, PLOT_RIGHT = 520, 820
PLOT_TOP = 76
LINE_HEIGHT = 22

# The background is opaque because the color scheme of the page may differ from that of the browser.
STYLE = """
text { font: 13px system-ui, Helvetica, Arial, sans-serif; fill: #1f2328 }
.heading { font-weight: 600 } .muted { fill: #59636e } .background { fill: #fff }
.grid { stroke: #8c959f; opacity: .35 } .parity { stroke: #8c959f } .win { fill: #2f81f7 } .loss { fill: #db6d28 }
@media (prefers-color-scheme: dark) { text { fill: #f0f6fc } .muted { fill: #9198a1 } .background { fill: #0d1117 } }
"""


def read_ratios(folder: Path) -> dict[Row, float]:
    """Return each row's ratio, with higher being better. Raises `OSError` or `ValueError` if one is unavailable."""
    ratios: dict[Row, float] = {}
    for row in ROWS:
        path = folder / f"{row.benchmark}.json"
        value = json.loads(path.read_text()).get(row.key)
        if not isinstance(value, int | float) or not 0 < value < math.inf:
            raise ValueError(f"{path}: {row.key} must be a positive number (got {value!r})")
        ratios[row] = 1 / value if row.is_cost else value
    return ratios


def render(ratios: Mapping[Row, float]) -> str:
    """Return the chart as SVG."""
    bottom = PLOT_TOP + LINE_HEIGHT * (len(ratios) + len(SECTIONS))
    height = bottom + MARGIN
    title = "Tenure relative to each baseline"
    subtitle = "Throughput per CPU second unless noted, on a log scale. Above 1x, Tenure is ahead."
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}">',
        f"<title>{title}</title>",
        f"<style>{STYLE}</style>",
        '<rect class="background" width="100%" height="100%" rx="6"/>',
        _text(MARGIN, 26, title, "heading"),
        _text(MARGIN, 45, subtitle, "muted"),
        *_plot(ratios, bottom),
        "</svg>\n",
    ]
    return "\n".join(lines)


def _plot(ratios: Mapping[Row, float], bottom: int) -> Iterator[str]:
    # The axis is symmetric around 1 and reaches at least from 0.1 to 10.
    decades = max(1, *(abs(math.log10(ratio)) for ratio in ratios.values()))
    center = (PLOT_LEFT + PLOT_RIGHT) / 2
    pixels_per_decade = (PLOT_RIGHT - center) / decades
    for exponent in range(-int(decades), int(decades) + 1):
        x = center + exponent * pixels_per_decade
        yield f'<path class="{"grid" if exponent else "parity"}" d="M{x:.1f} {PLOT_TOP}V{bottom + 6}"/>'
        yield _text(x, PLOT_TOP - 6, f"{10**exponent:g}x", "muted", "middle")
    y = PLOT_TOP
    for benchmark, rows in groupby(ratios, lambda row: row.benchmark):
        y += LINE_HEIGHT
        yield _text(MARGIN, y, SECTIONS[benchmark], "heading")
        for row in rows:
            y += LINE_HEIGHT
            ratio = ratios[row]
            length = abs(math.log10(ratio)) * pixels_per_decade
            style, left = ("win", center) if ratio >= 1 else ("loss", center - length)
            label = f"{ratio:.0f}x" if ratio >= 9.95 else f"{ratio:#.2g}x"
            yield _text(MARGIN + 12, y, row.case)
            yield _text(BASELINE_LEFT, y, f"vs. {row.baseline}", "muted")
            yield f'<rect class="{style}" x="{left:.1f}" y="{y - 12}" width="{max(length, 1):.1f}" height="14"/>'
            yield _text(left + length + 6, y, label) if ratio >= 1 else _text(left - 6, y, label, anchor="end")


def _text(x: float, y: float, content: str, style: str = "label", anchor: str = "start") -> str:
    return f'<text class="{style}" x="{x:.1f}" y="{y}" text-anchor="{anchor}">{escape(content)}</text>'


def main(argv: Sequence[str] | None = None) -> None:
    """Write the chart. Exits with status 2 if a result is missing or invalid."""
    parser = argparse.ArgumentParser(prog="python -m tools.benchmark_chart", description="Draw the README's chart.")
    files = ", ".join(f"{name}.json" for name in SECTIONS)
    parser.add_argument("folder", type=Path, nargs="+", help=f"contains {files}; several runs give their median")
    parser.add_argument("--output", type=Path, default=TARGET, help="default: docs/images/benchmarks.svg")
    options = parser.parse_args(argv)
    try:
        runs = [read_ratios(folder) for folder in options.folder]
        options.output.write_text(render({row: statistics.median(run[row] for run in runs) for row in ROWS}))
    except (OSError, ValueError) as error:
        parser.error(str(error))


if __name__ == "__main__":
    main()
