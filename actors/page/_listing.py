"""`/tree.json`: which actors somebody wants to see, and in which order."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, TypeAlias, cast, get_args
from urllib.parse import parse_qsl

import attrs

from ._rows import row_of
from ._tree_index import YieldTimer

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._core._cell import Cell

    from ._rows import Row
    from ._tree_index import Tree

SortKey: TypeAlias = Literal["path", "queued", "handled", "age", "restarts"]
"""*path* is tree order, parents first; by the others, the largest come first."""

MOST: Final = 10_000
"""Actors in one answer."""

SIZES: Final[dict[str, Callable[[Cell], float]]] = {
    "queued": lambda cell: cell.box.depth,
    "handled": lambda cell: cell.handled,
    "age": lambda cell: cell.age,
    "restarts": lambda cell: max(0, cell.generation - 1),
}


class BadQuery(Exception):
    """The parameters of a request are none. The text says which, and what they may be."""


@attrs.frozen
class Query:
    """What is asked for."""

    under: str = "/"
    sort: SortKey = "path"
    limit: int = 1000
    filter: str = ""

    @classmethod
    def of(cls, query: str) -> Query:
        """Read the query of an address. Raises `BadQuery`."""
        given = dict(parse_qsl(query, keep_blank_values=True))
        unknown = given.keys() - {"under", "sort", "limit", "filter"}
        if unknown:
            raise BadQuery(f"unknown parameter {min(unknown)!r}: there are under, sort, limit and filter")
        sort = given.get("sort", "path")
        if sort not in get_args(SortKey):
            raise BadQuery(f"sort must be one of {', '.join(get_args(SortKey))}")
        limit = given.get("limit", "1000")
        if not (limit.isascii() and limit.isdecimal() and len(limit) <= 5 and 1 <= int(limit) <= MOST):
            raise BadQuery(f"limit must be a whole number from 1 to {MOST}")
        under = given.get("under", "/")
        if not under.startswith("/"):
            raise BadQuery("under must be the path of an actor, such as /bank")
        return cls(under.rstrip("/") or "/", cast("SortKey", sort), int(limit), given.get("filter", ""))


async def select(tree: Tree, query: Query) -> tuple[list[Row], int]:
    """The rows, and how many more there would be without the limit. Raises `BadQuery` if there is no actor `under`. A
    checkpoint at least once per slice."""
    cells = tree.cells
    places = await find_places(tree, query.under, query.filter)
    if query.sort != "path":
        key = SIZES[query.sort]
        places = await by_size(places, lambda place: key(cells[place]))
    pace = YieldTimer()
    rows: list[Row] = []
    for place in places[: query.limit]:
        if pace.is_over:
            await pace.rest()
        rows.append(row_of(cells[place], tree.levels[place], tree.paths[place]))
    return rows, len(places) - len(rows)


async def find_places(tree: Tree, under: str, wanted: str) -> list[int]:
    """The places, in tree order, of an actor and all below it whose text has all the words that are wanted."""
    start, end = 0, len(tree)
    if under != "/":
        found = tree.find(under)
        if found is None:
            raise BadQuery(f"there is no actor {under}")
        start, end = found, tree.ends[found]
    words = wanted.lower().split()
    if not words:
        return list(range(start, end))
    texts, pace = tree.texts, YieldTimer()
    places: list[int] = []
    for place in range(start, end):
        if pace.is_over:
            await pace.rest()
        if all(word in texts[place] for word in words):
            places.append(place)
    return places


async def find_unfolded(tree: Tree, is_open: Callable[[int], bool]) -> list[int]:
    """The places, in tree order, of those whose parents are all open."""
    pace = YieldTimer()
    places: list[int] = []
    place = 0
    while place < len(tree):
        if pace.is_over:
            await pace.rest()
        places.append(place)
        place = place + 1 if is_open(place) else tree.ends[place]
    return places


async def by_size(places: Iterable[int], size_of: Callable[[int], float]) -> list[int]:
    """The places, the largest first; equal ones stay in their order."""
    pace = YieldTimer()
    sizes: dict[int, float] = {}
    nothing: list[int] = []
    """Those of size 0: mostly nearly all, and not to be sorted."""
    for place in places:
        if pace.is_over:
            await pace.rest()
        size = size_of(place)
        if size:
            sizes[place] = size
        else:
            nothing.append(place)
    return sorted(sizes, key=sizes.__getitem__, reverse=True) + nothing
