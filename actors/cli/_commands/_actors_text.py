"""Actors of a running program as a table, for `tenure tree` and `tenure top`."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

from rich.console import Console
from rich.table import Table
from rich.text import Text

from actors.cli._format import plain, span

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from ._page_client import ActorDetails, ActorRow, ActorTree

DEEPEST = 12
"""Levels that are drawn; what lies deeper is drawn as if it were there."""

WIDE = 400
"""Columns where there is no terminal to fit."""

BUSY = 0.8
"""The share of a mailbox from which on it is shown as nearly full."""


def console() -> Console:
    """The standard output: colours only at a terminal, and no line cut where there is none."""
    if sys.stdout.isatty():
        return Console(highlight=False)
    return Console(highlight=False, width=WIDE, color_system=None, force_terminal=False)


def show(shown: object) -> None:
    """Print once."""
    target = console()
    with target.capture() as text:
        target.print(shown)
    print("\n".join(line.rstrip() for line in text.get().splitlines()))


def headline(tree: ActorTree) -> str:
    """What the table is of."""
    omitted = f", {tree.omitted:,} of them not shown" if tree.omitted else ""
    return f"{plain(tree.system)}, up {span(tree.uptime)}, {tree.total:,} actors{omitted}"


def details(actor: ActorDetails) -> Iterator[str]:
    """All about one."""
    yield f"{plain(actor.path)}, {plain(actor.body)}: {plain(actor.state)}, {actor.restarts} restarts"
    room = "" if actor.capacity is None else f" of {actor.capacity:,}"
    yield f"{actor.queued:,}{room} messages wait, {actor.handled:,} are handled"
    if actor.message is not None:
        yield f"in hand for {span(actor.age)}: {plain(actor.message)}"
    if actor.error is not None:
        yield f"last error: {plain(actor.error)}"
    for name, lines in (("stands at", actor.stack), ("children", actor.children), ("watched by", actor.watchers)):
        if lines:
            yield f"\n{name}:"
            yield from (f"  {plain(line.rstrip())}" for line in lines)


def table(rows: Sequence[ActorRow], *, as_tree: bool, rates: Mapping[str, float] | None = None) -> Table:
    """A line for each actor: by its place in the tree, or by its path."""
    made = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    made.add_column("ACTOR", overflow="ellipsis", no_wrap=True, min_width=20)
    made.add_column("STATE", no_wrap=True)
    for name in ("WAITING", "HANDLED", *(() if rates is None else ("PER SECOND",)), "RESTARTS", "IN HAND"):
        made.add_column(name, justify="right", no_wrap=True)
    made.add_column("MESSAGE, OR LAST ERROR", overflow="ellipsis", no_wrap=True)
    names = _drawn(rows) if as_tree else [plain(row.path) for row in rows]
    for row, name in zip(rows, names, strict=True):
        numbers = [_waiting(row), Text(f"{row.handled:,}")]
        if rates is not None:
            numbers.append(Text(f"{rates[row.path]:,.0f}" if row.path in rates else "-"))
        numbers += [Text(str(row.restarts), "yellow" if row.restarts else ""), Text(span(row.age))]
        what = Text(plain(row.error), "red") if row.error else Text(plain(row.message))
        made.add_row(Text(name), Text(plain(row.state), "green" if row.message else ""), *numbers, what)
    return made


def _waiting(row: ActorRow) -> Text:
    is_busy = row.capacity is not None and row.queued >= BUSY * row.capacity
    return Text(f"{row.queued:,}", "red" if row.queued and is_busy else "")


def _drawn(rows: Sequence[ActorRow]) -> list[str]:
    """Names with lines to their parents, for rows in the order of the tree."""
    can = (sys.stdout.encoding or "").lower().startswith("utf")
    through, turn, end = ("│  ", "├─ ", "└─ ") if can else ("|  ", "|- ", "`- ")
    names: list[str] = []
    top = min((row.level for row in rows), default=1)
    below: set[int] = set()  # levels on which another one follows
    for row in reversed(rows):
        level = min(row.level, top + DEEPEST)
        lines = "".join(through if each in below else "   " for each in range(top + 1, level))
        corner = "" if level == top else turn if level in below else end
        name = plain(row.path if level == top else row.path.rpartition("/")[2])
        names.append(f"{lines}{corner}{name}")
        below = {each for each in below if each < level} | {level}
    return names[::-1]
