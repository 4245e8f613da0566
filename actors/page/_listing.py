"""Filter and sort actors for `/tree.json` and the dashboard table."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Literal, TypeAlias, cast, get_args
from urllib.parse import parse_qsl

import attrs

from ._rows import row_of
from ._tree_index import YieldTimer

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._core._cell import Cell

    from ._presenter import Presenter
    from ._tree_index import FlatTree

SortKey: TypeAlias = Literal["path", "queued", "handled", "age", "restarts"]
"""`path` is tree order, parents first. The other keys sort in descending order."""

MAX_LIMIT: Final = 10_000
"""Maximum actors per response."""

SORT_KEYS: Final[dict[str, Callable[[Cell], float]]] = {
    "queued": lambda cell: cell.mailbox.depth,
    "handled": lambda cell: cell.handled,
    "age": lambda cell: cell.age,
    "restarts": lambda cell: max(0, cell.generation - 1),
}


class BadQuery(Exception):
    """Invalid query parameters."""


@attrs.frozen
class TreeQuery:
    """The parameters of a `/tree.json` request."""

    under: str = "/"
    sort: SortKey = "path"
    limit: int = 1000
    filter: str = ""

    @classmethod
    def parse(cls, query: str) -> TreeQuery:
        """Parse a URL query string. Raises `BadQuery`."""
        given = dict(parse_qsl(query, keep_blank_values=True))
        unknown = given.keys() - {"under", "sort", "limit", "filter"}
        if unknown:
            raise BadQuery(f"unknown parameter {min(unknown)!r}: valid parameters are under, sort, limit and filter")
        sort = given.get("sort", "path")
        if sort not in get_args(SortKey):
            raise BadQuery(f"sort must be one of {', '.join(get_args(SortKey))}")
        limit = given.get("limit", "1000")
        if not (limit.isascii() and limit.isdecimal() and len(limit) <= 5 and 1 <= int(limit) <= MAX_LIMIT):
            raise BadQuery(f"limit must be an integer from 1 to {MAX_LIMIT}")
        under = given.get("under", "/")
        if not under.startswith("/"):
            raise BadQuery("under must be the path of an actor, such as /bank")
        return cls(under.rstrip("/") or "/", cast("SortKey", sort), int(limit), given.get("filter", ""))


async def select(tree: FlatTree, query: TreeQuery, presenter: Presenter) -> tuple[list[Any], int]:
    """Return the matching rows, as JSON values, and the number omitted by the limit.

    Yields once per time slice. Raises `BadQuery` if `query.under` does not exist.
    """
    tree = await presenter.tree(tree)
    cells = tree.cells
    positions = await find_matching(tree, query.under, query.filter)
    if query.sort != "path":
        key = SORT_KEYS[query.sort]
        positions = await sort_descending(positions, lambda position: key(cells[position]))
    timer = YieldTimer()
    rows: list[Any] = []
    for position in positions[: query.limit]:
        if timer.expired:
            await timer.yield_now()
        rows.append(presenter.present(row_of(cells[position], tree.levels[position], tree.paths[position])))
    return rows, len(positions) - len(rows)


async def find_matching(tree: FlatTree, under: str, wanted: str) -> list[int]:
    """Return the positions, in tree order, of the actors in subtree `under` that match every word of `wanted`."""
    start, end = 0, len(tree)
    if under != "/":
        found = tree.find(under)
        if found is None:
            raise BadQuery(f"No such actor: {under}")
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


async def sort_descending(positions: Iterable[int], size_of: Callable[[int], float]) -> list[int]:
    """Sort positions by `size_of` in descending order. The sort is stable."""
    timer = YieldTimer()
    sizes: dict[int, float] = {}
    zeros: list[int] = []
    """Most values are zero, so keeping them out of the sort saves time."""
    for position in positions:
        if timer.expired:
            await timer.yield_now()
        size = size_of(position)
        if size:
            sizes[position] = size
        else:
            zeros.append(position)
    return sorted(sizes, key=sizes.__getitem__, reverse=True) + zeros
