"""What `tenure top` knows between two looks: rates, and the order of the rows."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final

import trio

from ._actors_text import headline, table

if TYPE_CHECKING:
    from rich.table import Table

    from ._page_client import ActorRow, ActorTree, PageClient

ASKED: Final = {
    "path": "path",
    "waiting": "queued",
    "handled": "handled",
    "rate": "handled",
    "restarts": "restarts",
    "in-hand": "age",
}
"""By what the page sorts, for each column. It knows no rates: the busiest are among those that have handled most."""

SHORTEST: Final = 0.1
"""Seconds between two looks from which a rate is taken: after a key, the next look comes at once."""


class View:
    """The table of `tenure top`."""

    def __init__(self, page: PageClient, sort: str, *, under: str, filter: str) -> None:
        self.sort = sort
        self.tree: ActorTree | None = None
        self._page = page
        self._under = under
        self._filter = filter
        self._handled: dict[str, int] = {}
        self._at = -inf
        self._rates: dict[str, float] = {}

    async def look(self) -> None:
        """Read the page. Raises as `PageClient.tree`, and then shows what it has shown before."""
        tree = await self._page.tree(sort=ASKED[self.sort], under=self._under, filter=self._filter)
        self.tree = tree
        now = trio.current_time()
        passed = now - self._at
        if passed < SHORTEST:
            return
        handled = {row.path: row.handled for row in tree.actors}
        self._rates = {
            path: (count - self._handled[path]) / passed
            for path, count in handled.items()
            if count >= self._handled.get(path, count + 1)  # fewer than before: it is another actor of that name
        }
        self._handled, self._at = handled, now

    @property
    def headline(self) -> str:
        """What it is of, and how busy that is."""
        assert self.tree is not None
        return f"{headline(self.tree)}, {sum(self._rates.values()):,.0f} messages per second"

    def table(self, most: int | None = None) -> Table:
        """The rows, at most so many."""
        assert self.tree is not None
        rows = list(self.tree.actors)
        if self.sort != "path":
            rows.sort(key=self._value, reverse=True)
        return table(rows[:most], as_tree=self.sort == "path", rates=self._rates)

    def _value(self, row: ActorRow) -> float:
        if self.sort == "rate":
            return self._rates.get(row.path, 0.0)
        value: float | None = getattr(row, ASKED[self.sort])
        return value or 0.0
