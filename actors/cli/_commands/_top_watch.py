"""The view of `tenure top`, and its interactive and one-shot output. The dashboard measures, sums and sorts."""

import os
import sys
import termios
import tty
from collections.abc import Generator
from contextlib import contextmanager
from math import inf
from typing import Final

import msgspec
import trio
from rich.console import Console, Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from ._actors_text import console, headline, show, stack_lines, table
from ._dashboard_client import REDACTED_NOTE, ActorTree, DashboardClient, DashboardError, InvalidDashboardRequest

API_SORT_KEYS: Final = {
    "path": "path",
    "waiting": "queued",
    "handled": "handled",
    "rate": "rate",
    "restarts": "restarts",
    "in-hand": "age",
}
"""The server-side sort key for each column."""

MIN_RATE_INTERVAL: Final = 0.1
"""Minimum seconds between rate samples. A key press polls immediately, which would give a noisy rate."""

KEYS: Final = {"p": "path", "w": "waiting", "h": "handled", "s": "rate", "r": "restarts", "i": "in-hand"}

HELP: Final = "sort by: p path  w waiting  h handled  s rate  r restarts  i busy   t stacks  q quits"


class TopView:
    """The table of `tenure top`."""

    def __init__(self, client: DashboardClient, sort: str, *, under: str, filter: str, has_stacks: bool) -> None:
        self.sort = sort
        self.has_stacks = has_stacks
        self.stacks: list[str] = []
        self.tree: ActorTree | None = None
        self.client = client
        self._under = under
        self._filter = filter
        self._polled_at = -inf

    async def poll(self) -> None:
        """Poll the dashboard. Raises the errors of `DashboardClient.tree`, keeping the previous data."""
        await trio.sleep_until(self._polled_at + MIN_RATE_INTERVAL)
        since, sort = (self.tree and self.tree.mark) or "", API_SORT_KEYS[self.sort]
        self.tree = await self.client.tree(sort=sort, under=self._under, filter=self._filter, since=since)
        self._polled_at = trio.current_time()
        self.stacks = [*stack_lines(await self.client.busy(self._under, self._filter))] if self.has_stacks else []

    def render(self, limit: int | None = None) -> tuple[str, Table]:
        """Return the headline, and the table with at most `limit` rows."""
        assert self.tree is not None
        rows = self.tree.actors[:limit]
        head = headline(self.tree, cut=len(self.tree.actors) - len(rows))
        return head, table(rows, as_tree=self.sort == "path", with_rates=True)


async def print_once(view: TopView, every: float, as_json: bool) -> None:
    """Print the table or the JSON after two polls, because rates need both."""
    await view.poll()
    if view.client.redacted:
        print(f"tenure top: {REDACTED_NOTE}", file=sys.stderr)
    await trio.sleep(every)
    await view.poll()
    if as_json:
        print(msgspec.json.encode(view.tree).decode())
        return
    head, rows = view.render()
    print(head)
    show(rows)
    for line in view.stacks:
        print(line)


async def watch(view: TopView, every: float) -> None:
    """Refresh the table until q is pressed. Failed polls are reported above the table."""
    await view.poll()
    target = console()
    with _cbreak_stdin() as keys, _screen(target) as live:
        problem = ""
        while True:
            notes = [Text(REDACTED_NOTE, "yellow")] if view.client.redacted else []
            notes += [Text("Showing the last data received.", "red")] if problem else []
            stacks = [Text(line) for line in _first_lines(view.stacks, target.height * 2 // 3)]
            summary, rows = view.render(max(1, target.height - 4 - len(notes) - len(stacks)))
            head = Text(problem, "red") if problem else Text(summary, "bold")
            for line in (head, *notes, *stacks):  # a wrapped line would push the key help off the screen
                line.truncate(target.width, overflow="ellipsis")
            live.update(Group(head, *notes, rows, *stacks, Text(HELP, "dim")), refresh=True)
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


def _first_lines(stacks: list[str], limit: int) -> list[str]:
    if len(stacks) <= limit:
        return stacks
    return [*stacks[: limit - 1], f"{len(stacks) - limit + 1} more lines; see tenure tree --stacks"]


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
