"""What one viewer sees: its wishes and the state of the system in, what is new for it out. Does no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Literal, TypeAlias, final

import msgspec
import trio

from lifecycle._util._struct import Struct

from ._listing import SIZES, by_size, find_places, find_unfolded
from ._panels import PartName
from ._rows import detail_of, row_of

if TYPE_CHECKING:
    from actors._core._cell import Cell

    from ._panels import Panels
    from ._sampler import Sampler, TreeSample
    from ._tree_index import Tree

MANY: Final = 100
"""An actor with more children than this is folded until somebody unfolds it."""

MOST_LINES: Final = 400
"""Lines that one viewer gets at a time."""

Order: TypeAlias = Literal["path", "rate", "queued", "handled", "age", "restarts"]


class ViewRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """All that a viewer wants to see, at each change of it."""

    first: int = 0
    """The line at the top of its table."""
    count: int = 50
    sort: Order = "path"
    filter: str = ""
    unfolded: frozenset[str] = frozenset()
    folded: frozenset[str] = frozenset()
    """Paths of actors whose children it has shown or hidden."""
    actor: str | None = None
    """The path of the actor that it looks at."""
    tab: PartName | Literal[""] = ""
    """The part that it looks at, in place of the actors."""


Line: TypeAlias = "dict[str, Any]"
"""An actor in the table: a `Row`, the rate, how many are below it, and whether they are shown."""


@final
class View:
    """The table of one viewer. It remembers what was sent, so that only what has changed is sent again."""

    def __init__(self, sampler: Sampler, parts: Panels, *, can_order: bool = False) -> None:
        self.wish = ViewRequest()
        self._parts = parts
        self._can_order = can_order
        self._sampler = sampler
        self._places: list[int] = []
        self._made_for: tuple[object, ...] = ()
        self._first = -1
        self._lines: list[Line] = []
        self._points = 0
        self._actor: Cell | None = None
        """The one whose history it has, up to `_samples`."""
        self._samples = 0

    def want(self, wish: ViewRequest) -> None:
        """Something else is to be shown from now on."""
        if wish.actor != self.wish.actor:
            self._actor = None
        self.wish = wish

    async def update(self) -> dict[str, Any]:
        """What is to be sent now. A checkpoint at least once per slice."""
        sampler, wish, look = self._sampler, self.wish, self._sampler.last
        message: dict[str, Any] = {"head": self._head(look)}
        message["points"], message["begins"] = sampler.history.since(self._points), self._points == 0
        self._points = sampler.history.count
        if wish.tab:
            message["part"] = self._parts.read(wish.tab, look.tree.parts)
            return message
        places = await self._find(look)
        first = max(0, min(wish.first, len(places) - 1))
        count = max(0, min(wish.count, MOST_LINES))
        lines = [self._line(look, place) for place in places[first : first + count]]
        message["total"] = len(places)
        if first != self._first or len(lines) != len(self._lines):
            message["first"], message["lines"] = first, lines
        else:
            message["changes"] = {
                str(number): change
                for number, (old, new) in enumerate(zip(self._lines, lines, strict=True))
                if (change := _change(old, new))
            }
        self._first, self._lines = first, lines
        if wish.actor is not None:
            message |= self._look_at(wish.actor)
            if message["fresh"]:
                message["line"] = _line_of(wish.actor, look.tree, places)
        return message

    def _head(self, look: TreeSample) -> dict[str, Any]:
        system = self._sampler.system
        return {
            "system": system.name,
            "node": system.node_id,
            "uptime": round(trio.current_time() - system.opened_at, 1),
            "left": round(system.deadline.end - trio.current_time(), 1) if system.stopping.is_set() else None,
            "orders": self._can_order,
            "tabs": [("actors", "Actors"), *self._parts.tabs(look.tree.parts)],
            "actors": len(look.tree),
            "crashes": system.crashes,
            "dead": system.dead_letters.count,
        }

    def _look_at(self, path: str) -> dict[str, Any]:
        cell = self._sampler.system.root.find(path)
        if cell is None:
            self._actor = None
            return {"actor": None, "fresh": False}
        history = self._sampler.track(cell)
        fresh = cell is not self._actor
        new = history.since(0 if fresh else self._samples)
        self._actor, self._samples = cell, history.count
        return {"actor": detail_of(cell), "track": new, "fresh": fresh}

    # -- which lines there are

    async def _find(self, look: TreeSample) -> list[int]:
        """The places of all lines, in their order."""
        wish, tree = self.wish, look.tree
        made_for = (tree, wish.filter, wish.sort, wish.unfolded, wish.folded)
        if wish.sort == "path" and made_for == self._made_for:
            return self._places
        if wish.sort == "path" and not wish.filter.strip():
            places = await find_unfolded(tree, lambda place: self._is_open(tree, place))
        else:
            places = await find_places(tree, "/", wish.filter)
        if wish.sort == "rate":
            places = await by_size(places, look.rate_of)
        elif wish.sort != "path":
            cells, size = tree.cells, SIZES[wish.sort]
            places = await by_size(places, lambda place: size(cells[place]))
        self._places, self._made_for = places, made_for
        return places

    def _is_open(self, tree: Tree, place: int) -> bool:
        path = tree.paths[place]
        if path in self.wish.folded:
            return False
        return tree.widths[place] <= MANY or path in self.wish.unfolded

    def _line(self, look: TreeSample, place: int) -> Line:
        tree = look.tree
        below = tree.ends[place] - place - 1
        return {
            **msgspec.to_builtins(row_of(tree.cells[place], tree.levels[place], tree.paths[place])),
            "rate": round(look.rate_of(place), 1),
            "below": below,
            "open": below > 0 and self._is_open(tree, place),
        }


def _line_of(path: str, tree: Tree, places: list[int]) -> int | None:
    """At which line an actor is; None if its line is not there."""
    place = tree.find(path)
    return places.index(place) if place in places else None


def _change(old: Line, new: Line) -> Line:
    """The fields that are other ones now; the whole line if it is another actor's."""
    if old["path"] != new["path"]:
        return new
    return {name: value for name, value in new.items() if old[name] != value}
