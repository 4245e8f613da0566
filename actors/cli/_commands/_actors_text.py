"""Render actor tables and details for `tenure tree` and `tenure top`."""

import sys
from collections.abc import Iterator, Sequence

from msgspec import UNSET
from rich.console import Console
from rich.table import Table
from rich.text import Text

from actors.cli._format import duration
from lifecycle._util._text import MAX_LAST_ERROR, counted, printable

lazy from ._dashboard_client import ActorDetails, ActorRow, ActorTree, BusyActors

MAX_DEPTH = 12
"""Maximum indentation level. Deeper actors are drawn at this level."""

PIPE_WIDTH = 400
"""Output width when standard output is not a terminal."""

MAX_QUIET_AGE = 2.0
"""Seconds after which the headline has the age of the list of actors."""

NEARLY_FULL = 0.8
"""Fraction of mailbox capacity at which the queue length turns red."""


def console() -> Console:
    """Return a console for standard output. Piped output is wide and has no colors."""
    if sys.stdout.isatty():
        return Console(highlight=False)
    return Console(highlight=False, width=PIPE_WIDTH, color_system=None, force_terminal=False)


def show(shown: object) -> None:
    """Print a Rich renderable without trailing spaces."""
    target = console()
    with target.capture() as text:
        target.print(shown)
    print("\n".join(line.rstrip() for line in text.get().splitlines()))


def headline(tree: ActorTree, cut: int = 0) -> str:
    """Return the system name, uptime, actor count and any rate. The table lacks the last `cut` rows."""
    parts = [printable(tree.system), f"up {duration(tree.uptime)}", f"{tree.total:,} actor{'s' * (tree.total != 1)}"]
    if omitted := tree.omitted + cut:
        parts.append(f"{omitted:,} of them not shown")
    if tree.listed_age and tree.listed_age >= MAX_QUIET_AGE:
        parts.append(f"listed {duration(tree.listed_age)} ago")
    if tree.rate is not UNSET:
        parts.append(f"{_rate(tree.rate)} message{'s' * (tree.rate != 1)} per second")
    return ", ".join(parts)


def _rate(value: float) -> str:
    """An actor that is slow must not look idle."""
    return f"{value:.1f}" if value < 10 and value % 1 else f"{value:,.0f}"


def details(actor: ActorDetails) -> Iterator[str]:
    """Yield the lines of one actor's detail view."""
    restarts = counted(actor.restarts, "restart")
    yield f"{printable(actor.path)}, {printable(actor.body)}: {printable(actor.state)}, {restarts}"
    capacity = "" if actor.capacity is None else f" of {actor.capacity:,}"
    yield f"{actor.queued:,}{capacity} messages queued, {actor.handled:,} handled"
    if actor.message is not None:
        yield f"processing for {duration(actor.age)}: {printable(actor.message)}"
    yield from _waits(actor)
    if actor.error is not None:
        yield f"last error: {printable(actor.error, MAX_LAST_ERROR)}"
    for name, text in ("while handling", actor.error_handling), ("raised at", actor.error_location):
        if text is not None:
            yield f"  {name} {printable(text)}"
    for name, lines in _stacks(actor):
        yield from _section(name, lines, len(lines))
    yield from _more_jobs(actor)
    yield from _section("children", actor.children, actor.child_count)
    yield from _section("watched by", actor.watchers, actor.watcher_count)


def _waits(actor: ActorRow) -> Iterator[str]:
    for wait in actor.waiting_for:
        held = "" if wait.holder is None else f", held by {wait.holder}"
        yield printable(f"waiting for {wait.target}{held} ({wait.detail})")


def _section(name: str, lines: Sequence[str], total: int) -> Iterator[str]:
    if lines:
        yield f"\n{name}:"
        yield from (f"  {printable(line.rstrip())}" for line in lines)
    if total > len(lines):
        yield f"  and {total - len(lines):,} more"


def _more_jobs(actor: ActorDetails) -> Iterator[str]:
    if (more := actor.job_count - len(actor.jobs)) > 0:
        yield from ("", f"{printable(actor.path)} also runs {counted(more, 'newer job')}.")


def _stacks(actor: ActorDetails) -> list[tuple[str, Sequence[str]]]:
    jobs: list[tuple[str, Sequence[str]]]
    jobs = [(f"{printable(job.label)}, running for {duration(job.age)}", job.stack or ["-"]) for job in actor.jobs]
    return jobs or [("stack", actor.stack)]


def stack_lines(busy: BusyActors) -> Iterator[str]:
    """Yield the lines of `--stacks`."""
    for actor in busy.actors:
        for name, lines in _stacks(actor) if actor.message else ():
            what = name if actor.jobs else f"{printable(actor.message or '')}, processing for {duration(actor.age)}"
            yield from ("", f"{printable(actor.path)}: {what}", *(f"  {printable(line.rstrip())}" for line in lines))
        yield from _more_jobs(actor)
    if busy.has_more:
        yield from ("", "More actors are busy, for less time. Select them with --under or --filter.")


def table(rows: Sequence[ActorRow], *, as_tree: bool, with_rates: bool = False) -> Table:
    """Build a table with one row per actor, labeled by tree position or by full path."""
    rate = ["RATE/S"] if with_rates else []
    headers = ["ACTOR", "STATE", "WAITING", "HANDLED", *rate, "RESTARTS", "BUSY", "MESSAGE/ERROR"]
    cells: list[list[Text]] = []
    names = _tree_labels(rows) if as_tree else [printable(row.path) for row in rows]
    for row, name in zip(rows, names, strict=True):
        numbers = [_waiting(row), Text(f"{row.handled:,}")]
        if with_rates:
            numbers.append(Text("-" if row.rate is UNSET else _rate(row.rate)))
        numbers += [Text(str(row.restarts), "yellow" if row.restarts else ""), Text(duration(row.age))]
        doing = ", ".join(filter(None, (row.message, *_waits(row))))
        parts = [Text(printable(text), style) for text, style in ((doing, ""), (row.error, "red")) if text]
        what = Text("; last error: ").join(parts) or Text("-")
        cells.append([Text(name), Text(printable(row.state), "green" if row.message else ""), *numbers, what])
    return _fit(headers, cells, console().width)


def _fit(headers: list[str], cells: list[list[Text]], width: int) -> Table:
    """Fit a table into `width` by truncating only its first and last columns. Rich would shrink all of them."""
    widths = [max(cell.cell_len for cell in column) for column in zip(map(Text, headers), *cells, strict=True)]
    gap = 2 if sum(widths) + 2 * len(widths) <= width else 1
    available = width - sum(widths[1:-1]) - gap * len(widths)
    widths[0] = max(1, min(widths[0], max(available - widths[-1], available * 2 // 3)))
    widths[-1] = max(1, min(widths[-1], available - widths[0]))
    result = Table(box=None, pad_edge=False, padding=(0, gap, 0, 0), header_style="bold")
    for index, header in enumerate(headers):
        is_number = 2 <= index < len(headers) - 1
        result.add_column(header, justify="right" if is_number else "left", no_wrap=True, width=widths[index])
    for name, *rest in cells:
        if name.cell_len > widths[0]:  # keep the end, which distinguishes siblings
            name = Text("…" + name.plain[max(0, len(name) - widths[0] + 1) :])
        result.add_row(name, *rest)
    return result


def _waiting(row: ActorRow) -> Text:
    is_busy = row.capacity is not None and row.queued >= NEARLY_FULL * row.capacity
    return Text(f"{row.queued:,}", "red" if row.queued and is_busy else "")


def _tree_labels(rows: Sequence[ActorRow]) -> list[str]:
    """Return actor names prefixed with tree branches. `rows` must be in tree order."""
    is_unicode = (sys.stdout.encoding or "").lower().startswith("utf")
    through, branch, end = ("│  ", "├─ ", "└─ ") if is_unicode else ("|  ", "|- ", "`- ")
    names: list[str] = []
    top = min((row.level for row in rows), default=1)
    below: set[int] = set()  # levels that have a later sibling
    for row in reversed(rows):
        level = min(row.level, top + MAX_DEPTH)
        lines = "".join(through if each in below else "   " for each in range(top + 1, level))
        corner = "" if level == top else branch if level in below else end
        name = printable(row.path if level == top else row.path.rpartition("/")[2])
        names.append(f"{lines}{corner}{name}")
        below = {each for each in below if each < level} | {level}
    return names[::-1]
