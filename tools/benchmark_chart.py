"""Draw the chart of the performance page from its tables: `python -m tools.benchmark_chart`.

A missing figure is an error, so that a loss cannot silently disappear.
"""

import math
import re
import statistics
from collections.abc import Iterator, Mapping
from html import escape
from itertools import groupby
from pathlib import Path

import attrs

DOCS = Path(__file__).resolve().parent.parent / "docs"
SOURCE = DOCS / "performance.md"
TARGET = DOCS / "images" / "benchmarks.svg"


@attrs.frozen
class Row:
    """One bar: the cell in the table of `section` whose row and column have these labels."""

    section: str
    case: str
    column: str
    baseline: str


_JOB_CASES = ("One producer", "16 producers in one process", "8 producer processes", "50 jobs per second, of 20 types")

_PROCESS_CASES = ("A small call", "A NumPy array of 8 MB", "Starting the pool")

_ACTOR_KINDS = ("`def` handlers", "`async def` handlers", "function actors")
_ACTOR_PEERS = {"asyncio": "asyncio queues", "Trio": "Trio channels", "Pykka": "Pykka"}

ROWS = (
    Row("Everyday uses", "All, as a geometric mean", "Ratio", "the standard library"),
    Row("Everyday uses", "Ask an `async def` method", "Ratio", "an asyncio queue"),
    Row("Everyday uses", "`Job.list` of 100 jobs", "Ratio", "one SELECT"),
    *(Row("Actors", f"Messages to {kind}", *peer) for peer in _ACTOR_PEERS.items() for kind in _ACTOR_KINDS),
    Row("Actors", "Ping-pong, `def` handlers", "Erlang", "Erlang processes"),
    Row("Actors", "Asks to an `async def` handler", "asyncio", "asyncio queues"),
    Row("Actors", "50 senders to one `def` handler", "asyncio", "asyncio queues"),
    Row("Actors", "Spawning class actors", "asyncio", "asyncio tasks"),
    Row("Actors", "Spawning function actors", "asyncio", "asyncio tasks"),
    *(Row("Jobs", case, "SQLite / huey 3.6", "huey, on SQLite") for case in _JOB_CASES),
    *(Row("Jobs", case, "PostgreSQL / PgQueuer 2.5", "PgQueuer, on PostgreSQL") for case in _JOB_CASES),
    Row("Entities", "To 256 keys at once", "SQLite", "casty, on SQLite"),
    Row("Entities", "To 256 keys at once", "PostgreSQL", "casty, on PostgreSQL"),
    Row("Entities", "By one caller", "SQLite", "casty, on SQLite"),
    *(Row("Child processes", case, "`ProcessPoolExecutor`", "ProcessPoolExecutor") for case in _PROCESS_CASES),
    Row("Remote actors", "One ask in flight, on loopback", "Raw Trio TCP", "raw Trio TCP"),
    Row("Channels", "1 KiB in batches of 10, on etcd", "Redis Streams", "Redis Streams"),
    Row("Tubes", "One client, no log", "beanstalkd", "beanstalkd"),
    Row("Tubes", "16 clients, no log", "beanstalkd", "beanstalkd"),
    Row("Tubes", "One client, log", "beanstalkd", "beanstalkd"),
    Row("Tubes", "16 clients, log", "beanstalkd", "beanstalkd"),
    Row("Tubes", "16 clients, log and fsync (wall time)", "beanstalkd", "beanstalkd"),
)

DASH = "\N{EN DASH}"

# The layout, in pixels.
WIDTH = 880
MARGIN = 16
BASELINE_LEFT = 280
PLOT_LEFT, PLOT_RIGHT = 520, 800
PLOT_TOP = 76
LINE_HEIGHT = 22

# The background is opaque because the color scheme of the page may differ from that of the browser.
STYLE = """
text { font: 13px system-ui, Helvetica, Arial, sans-serif; fill: #1f2328 }
.heading { font-weight: 600 } .muted { fill: #59636e } .background { fill: #fff }
.grid { stroke: #8c959f; opacity: .35 } .parity { stroke: #8c959f } .win { fill: #2f81f7 } .loss { fill: #db6d28 }
@media (prefers-color-scheme: dark) { text { fill: #f0f6fc } .muted { fill: #9198a1 } .background { fill: #0d1117 } }
"""


def read_figures(page: str) -> dict[Row, str]:
    """Return the text of each row's cell, which is a number or a range. Raises `ValueError` if one is missing."""
    cells: dict[tuple[str, str, str], str] = {}
    for section in page.split("\n## ")[1:]:
        title = section.partition("\n")[0]
        for block in section.split("\n\n"):  # Each table has its own columns.
            lines = [line for line in block.splitlines() if line.startswith("| ")]
            table = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]
            for case, *values in table[1:]:
                cells |= {(title, case, column): text for column, text in zip(table[0][1:], values, strict=True)}
    figures = {row: cells.get((row.section, row.case, row.column), "") for row in ROWS}
    for row, text in figures.items():
        if not re.fullmatch(f"[0-9.]+({DASH}[0-9.]+)?", text):
            raise ValueError(f"{row.section}: {row.case!r} needs a ratio in the column {row.column!r} (got {text!r})")
    return figures


def _middle(figure: str) -> float:
    return statistics.geometric_mean(map(float, figure.split(DASH)))


def render(figures: Mapping[Row, str]) -> str:
    """Return the chart as SVG."""
    bottom = PLOT_TOP + LINE_HEIGHT * (len(figures) + len({row.section for row in figures}))
    height = bottom + MARGIN
    title = "Tenure relative to each baseline"
    subtitle = "Throughput per CPU second unless noted, on a log scale, at mid-range. Above 1x, Tenure is ahead."
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}">',
        f"<title>{title}</title>",
        f"<style>{STYLE}</style>",
        '<rect class="background" width="100%" height="100%" rx="6"/>',
        _text(MARGIN, 26, title, "heading"),
        _text(MARGIN, 45, subtitle, "muted"),
        *_plot(figures, bottom),
        "</svg>\n",
    ]
    return "\n".join(lines)


def _plot(figures: Mapping[Row, str], bottom: int) -> Iterator[str]:
    ratios = {row: _middle(figure) for row, figure in figures.items()}
    # The axis is symmetric around 1 and reaches at least from 0.1 to 10.
    decades = max(1, *(abs(math.log10(ratio)) for ratio in ratios.values()))
    center = (PLOT_LEFT + PLOT_RIGHT) / 2
    pixels_per_decade = (PLOT_RIGHT - center) / decades
    for exponent in range(-int(decades), int(decades) + 1):
        x = center + exponent * pixels_per_decade
        yield f'<path class="{"grid" if exponent else "parity"}" d="M{x:.1f} {PLOT_TOP}V{bottom + 6}"/>'
        yield _text(x, PLOT_TOP - 6, f"{10**exponent:g}x", "muted", "middle")
    y = PLOT_TOP
    for section, rows in groupby(ratios, lambda row: row.section):
        y += LINE_HEIGHT
        yield _text(MARGIN, y, section, "heading")
        for row in rows:
            y += LINE_HEIGHT
            ratio = ratios[row]
            length = abs(math.log10(ratio)) * pixels_per_decade
            style, left = ("win", center) if ratio >= 1 else ("loss", center - length)
            label = f"{figures[row]}x"
            yield _text(MARGIN + 12, y, row.case.replace("`", ""))
            yield _text(BASELINE_LEFT, y, f"vs. {row.baseline}", "muted")
            yield f'<rect class="{style}" x="{left:.1f}" y="{y - 12}" width="{max(length, 1):.1f}" height="14"/>'
            yield _text(left + length + 6, y, label) if ratio >= 1 else _text(left - 6, y, label, anchor="end")


def _text(x: float, y: float, content: str, style: str = "label", anchor: str = "start") -> str:
    return f'<text class="{style}" x="{x:.1f}" y="{y}" text-anchor="{anchor}">{escape(content)}</text>'


if __name__ == "__main__":
    TARGET.write_text(render(read_figures(SOURCE.read_text("utf-8"))), "utf-8")
