"""Filter and sort actors for `/tree.json` and the dashboard table."""

import sys
from collections.abc import Callable
from typing import Any, Final, Literal, cast, get_args
from urllib.parse import parse_qsl

import attrs

from actors._model.core._recovery import restarts_of
lazy from actors._model.core._cell import Cell

from ._answers import Refused, parse_limit
from ._rows import row_of
from ._tree_index import FlatTree, YieldTimer
lazy from ._presenter import Presenter
lazy from ._rates import Rates

SortKey = Literal["path", "queued", "handled", "age", "restarts", "rate"]
"""`path` is tree order, parents first. The other keys sort in descending order."""

MAX_LIMIT: Final = 10_000
"""Maximum actors per response."""

SORT_KEYS: Final[dict[str, Callable[[Cell], float]]] = {
    "queued": lambda cell: cell.mailbox.queued,
    "handled": lambda cell: cell.handled,
    "age": lambda cell: cell.age,
    "restarts": restarts_of,
}


@attrs.frozen
class TreeQuery:
    """The parameters of a `/tree.json` request."""

    under: str = "/"
    sort: SortKey = "path"
    limit: int = 1000
    filter: str = ""
    since: str | None = None
    """The `mark` of the response since which to measure rates. An empty one only requests a mark."""

    @classmethod
    def parse(cls, query: str) -> TreeQuery:
        """Parse a URL query string. Raises `Refused`."""
        given = dict(parse_qsl(query, keep_blank_values=True))
        unknown = given.keys() - {"under", "sort", "limit", "filter", "since"}
        if unknown:
            raise Refused(400, f"unknown parameter {min(unknown)!r}: use under, sort, limit, filter or since")
        sort = given.get("sort", "path")
        if sort not in get_args(SortKey):
            raise Refused(400, f"sort must be one of {', '.join(get_args(SortKey))}")
        if sort == "rate" and "since" not in given:
            raise Refused(400, "sort=rate needs since, which is empty in the first request")
        limit = parse_limit(given.get("limit", "1000"), MAX_LIMIT)
        under = given.get("under", "/")
        if not under.startswith("/"):
            raise Refused(400, "under must be the path of an actor, such as /bank")
        wanted, since = given.get("filter", ""), given.get("since")
        return cls(under.rstrip("/") or "/", cast("SortKey", sort), limit, wanted, since)


async def select(tree: FlatTree, query: TreeQuery, presenter: Presenter, rates: Rates | None) -> dict[str, Any]:
    """Return the matching `actors`, the number `omitted` by the limit, and any `rate` of them all, as JSON values.

    Yields once per time slice. Raises `Refused` if `query.under` does not exist.
    """
    tree = await presenter.tree(tree)
    cells = tree.cells
    positions = await find_matching(tree, query.under, query.filter)
    positions = await sort_actors(tree, positions, query.sort, lambda each: _activity(cells[each], each, rates))
    timer = YieldTimer()
    rows: list[Any] = []
    for position in positions[: query.limit]:
        if timer.expired:
            await timer.yield_now()
        rows.append(presenter.present(row_of(cells[position], tree.levels[position], tree.paths[position])))
        if rates is not None:
            rows[-1]["rate"] = round(rates.of_actors[position], 1)
    found: dict[str, Any] = {"omitted": len(positions) - len(rows), "actors": rows}
    if rates is not None:
        is_whole_system = query.under == "/" and not query.filter.strip()
        total = sum(map(rates.of_actors.__getitem__, positions)) + (rates.of_ended if is_whole_system else 0)
        found["rate"] = round(total, 1)
    return found


def _activity(cell: Cell, position: int, rates: Rates | None) -> float:
    """An actor that is stuck in a message has no rate, but comes before the idle ones."""
    rate = 0.0 if rates is None else rates.of_actors[position]
    return rate or (sys.float_info.min if cell.is_handling or cell.activities else 0.0)


async def find_matching(tree: FlatTree, under: str, wanted: str) -> list[int]:
    """Return the positions, in tree order, of the actors in subtree `under` that match every word of `wanted`."""
    start, end = 0, len(tree)
    if under != "/":
        found = tree.find(under)
        if found is None:
            raise Refused(400, f"No such actor: {under}")
        start, end = found, tree.ends[found]
    words = set(wanted.lower().split())
    if not words:
        return list(range(start, end))
    texts, timer = tree.texts, YieldTimer()
    positions: list[int] = []
    for position in range(start, end):
        if timer.expired:
            await timer.yield_now()
        if all(word in texts[position] for word in words):
            positions.append(position)
    return positions


async def find_expanded(tree: FlatTree, is_open: Callable[[int], bool]) -> list[int]:
    """Return the positions, in tree order, of the actors whose ancestors are all expanded."""
    timer = YieldTimer()
    positions: list[int] = []
    position = 0
    while position < len(tree):
        if timer.expired:
            await timer.yield_now()
        positions.append(position)
        position = position + 1 if is_open(position) else tree.ends[position]
    return positions


async def sort_actors(tree: FlatTree, positions: list[int], key: SortKey, rate_of: Callable[[int], float]) -> list[int]:
    """Sort positions that are in tree order by `key`. The sort is stable."""
    if key == "path":
        return positions
    timer = YieldTimer()
    sizes: dict[int, float] = {}
    zeros: list[int] = []
    """Most values are zero, so keeping them out of the sort saves time."""
    for position in positions:
        if timer.expired:
            await timer.yield_now()
        size = rate_of(position) if key == "rate" else SORT_KEYS[key](tree.cells[position])
        if size:
            sizes[position] = size
        else:
            zeros.append(position)
    return sorted(sizes, key=sizes.__getitem__, reverse=True) + zeros
