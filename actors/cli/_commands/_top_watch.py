"""The view of `tenure top`: its message rates and sort order, and its interactive and one-shot output."""

from __future__ import annotations

import os
import sys
import termios
import tty
from contextlib import contextmanager
from math import inf
from typing import TYPE_CHECKING, Final

import msgspec
import trio
from rich.console import Group
from rich.live import Live
from rich.text import Text

from ._actors_text import console, headline, show, stack_lines, table
from ._dashboard_client import REDACTED_NOTE, DashboardError, InvalidDashboardRequest

if TYPE_CHECKING:
    from collections.abc import Generator

    from rich.console import Console
    from rich.table import Table

    from ._dashboard_client import ActorRow, ActorTree, DashboardClient

API_SORT_KEYS: Final = {
    "path": "path",
    "waiting": "queued",
    "handled": "handled",
    "rate": "handled",
    "restarts": "restarts",
    "in-hand": "age",
}
"""The server-side sort key for each column. The API has no rates, so the handled count approximates them."""

MIN_RATE_INTERVAL: Final = 0.1
"""Minimum seconds between rate samples. A key press polls immediately, which would give a noisy rate."""

KEYS: Final = {"p": "path", "w": "waiting", "h": "handled", "s": "rate", "r": "restarts", "i": "in-hand"}

HELP: Final = "sort by: p path  w waiting  h handled  s rate  r restarts  i busy   t stacks  q quits"


class TopView:
    """The table of `tenure top`."""

    def __init__(
        self, client: DashboardClient, sort: str, *, under: str, filter: str, has_stacks: bool = False
    ) -> None:
        self.sort = sort
        self.has_stacks = has_stacks
        self.stacks: list[str] = []
        self.tree: ActorTree | None = None
        self._client = client
        self._under = under
        self._filter = filter
        self._handled: dict[str, int] = {}
        self._sampled_at = -inf
        self._rates: dict[str, float] = {}

    async def poll(self) -> None:
        """Poll the dashboard. Raises the errors of `DashboardClient.tree`, keeping the previous data."""
        tree = await self._client.tree(sort=API_SORT_KEYS[self.sort], under=self._under, filter=self._filter)
        self.stacks = [*stack_lines(await self._client.busy(tree))] if self.has_stacks else []
        self.tree = tree
        now = trio.current_time()
        passed = now - self._sampled_at
        if passed < MIN_RATE_INTERVAL:
            return
        handled = {row.path: row.handled for row in tree.actors}
        self._rates = {
            path: (count - self._handled[path]) / passed
            for path, count in handled.items()
            if count >= self._handled.get(path, count + 1)  # a lower count means a new actor reused the path
        }
        self._handled, self._sampled_at = handled, now

    @property
    def redacted(self) -> bool:
        """Whether the dashboard redacts application data."""
        return self._client.redacted

    @property
    def headline(self) -> str:
        """The system summary and total message rate."""
        assert self.tree is not None
        return f"{headline(self.tree)}, {sum(self._rates.values()):,.0f} messages per second"

    def table(self, limit: int | None = None) -> Table:
        """Build the sorted table with at most `limit` rows."""
        assert self.tree is not None
        rows = list(self.tree.actors)
        if self.sort != "path":
            rows.sort(key=lambda row: (self._sort_key(row), bool(row.message)), reverse=True)
        return table(rows[:limit], as_tree=self.sort == "path", rates=self._rates)

    def _sort_key(self, row: ActorRow) -> float:
        if self.sort == "rate":
            return self._rates.get(row.path, 0.0)
        value: float | None = getattr(row, API_SORT_KEYS[self.sort])
        return value or 0.0


async def print_once(view: TopView, every: float, as_json: bool) -> None:
    """Print the table after two polls (rates need both), or the JSON of a single poll."""
    await view.poll()
    if view.redacted:
        print(f"tenure top: {REDACTED_NOTE}", file=sys.stderr)
    if as_json:
        print(msgspec.json.encode(view.tree).decode())
        return
    await trio.sleep(every)
    await view.poll()
    print(view.headline)
    show(view.table())
    for line in view.stacks:
        print(line)


async def watch(view: TopView, every: float) -> None:
    """Refresh the table until q is pressed. Failed polls are reported above the table."""
    await view.poll()
    target = console()
    with _cbreak_stdin() as keys, _screen(target) as live:
        problem = ""
        while True:
            notes = [Text(REDACTED_NOTE, "yellow")] if view.redacted else []
            stacks = [Text(line) for line in view.stacks[: target.height * 2 // 3]]
            lines = max(1, target.height - 4 - len(notes) - len(stacks))
            head = Text(problem, "red") if problem else Text(view.headline, "bold")
            for line in (head, *notes, *stacks):  # a wrapped line would push the key help off the screen
                line.truncate(target.width, overflow="ellipsis")
            live.update(Group(head, *notes, view.table(lines), *stacks, Text(HELP, "dim")), refresh=True)
            with trio.move_on_after(every):
                if await _handle_key(view, keys):
                    return
            try:
                await view.poll()
                problem = ""
            except InvalidDashboardRequest:
                raise
            except DashboardError as error:
                problem = str(error)


def _screen(target: Console) -> Live:
    """Return a full-screen display that starts no refresh thread and does not redirect output."""
    return Live(console=target, screen=True, auto_refresh=False, redirect_stdout=False, redirect_stderr=False)


async def _handle_key(view: TopView, keys: int | None) -> bool:
    """Wait for a bound key. Return True for quit, or False after changing the view."""
    if keys is None:
        await trio.sleep_forever()
    while True:
        await trio.lowlevel.wait_readable(keys)
        for key in os.read(keys, 64).decode(errors="replace") or "q":
            if key in ("q", "Q"):
                return True
            if key == "t":
                view.has_stacks = not view.has_stacks
                return False
            if key in KEYS:
                view.sort = KEYS[key]
                return False


@contextmanager
def _cbreak_stdin() -> Generator[int | None]:
    """Put standard input in cbreak mode and yield its descriptor, or None if it is not a terminal."""
    if not sys.stdin.isatty():
        yield None
        return
    keys = sys.stdin.fileno()
    before = termios.tcgetattr(keys)
    tty.setcbreak(keys)
    try:
        yield keys
    finally:
        termios.tcsetattr(keys, termios.TCSADRAIN, before)
