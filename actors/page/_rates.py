"""Message rates between two requests of one client, such as `tenure top`.

Only the server sees every actor, so only it can find the busiest and add up the others. The sampler's rates would not
do, because they cover its own interval and can be five seconds old.
"""

from array import array
from typing import Final, NamedTuple, final

import trio

from actors._model.core._internals import core_of
from lifecycle._util._environment import id_random
lazy from actors._model.core._system import System

from ._tree_index import FlatTree, YieldTimer

MAX_MARKS: Final = 8
"""The clients that can measure at one time. The oldest mark is forgotten, so its next response has no rates."""

MIN_INTERVAL: Final = 0.001


class Rates(NamedTuple):
    """Messages per second."""

    of_actors: list[float]
    """By position in the tree."""
    of_ended: float
    """The sum for the actors that have terminated meanwhile."""


class _Counts(NamedTuple):
    """The handled messages at one time. It has no cells, which it would keep alive."""

    at: float
    listed_at: float
    """An actor that is not in `paths` has started since this time."""
    paths: list[str]
    handled: array[int]
    of_ended: int


@final
class RateMeter:
    """Remembers the counters at each client's last request."""

    def __init__(self, system: System) -> None:
        self._system = system
        self._marks: dict[str, _Counts] = {}

    async def measure(self, tree: FlatTree, listed_at: float, since: str) -> tuple[str, Rates | None]:
        """Return a new mark, and the rates since the mark `since` if that is known. Yields once per time slice."""
        before, now = self._marks.pop(since, None), await self._count(tree, listed_at)
        self._marks[mark := id_random().randbytes(8).hex()] = now
        if len(self._marks) > MAX_MARKS:
            del self._marks[next(iter(self._marks))]
        return mark, None if before is None else await _rates(before, now)

    async def _count(self, tree: FlatTree, listed_at: float) -> _Counts:
        at, of_ended, handled, timer = (
            trio.current_time(),
            core_of(self._system).handled_by_ended_,
            array("Q"),
            YieldTimer(),
        )
        for cell in tree.cells:
            if timer.expired:
                await timer.yield_now()
            handled.append(cell.handled if cell.exit is None else 0)
        return _Counts(at, listed_at, tree.paths, handled, of_ended)


async def _rates(before: _Counts, now: _Counts) -> Rates:
    elapsed, since_listed = (max(now.at - each, MIN_INTERVAL) for each in (before.at, before.listed_at))
    unmatched, rates, timer = dict(zip(before.paths, before.handled, strict=True)), list[float](), YieldTimer()
    for path, count in zip(now.paths, now.handled, strict=True):
        if timer.expired:
            await timer.yield_now()
        is_new = path not in unmatched or count < unmatched[path]  # A new actor can have the path of an old one.
        rates.append(count / since_listed if is_new else (count - unmatched.pop(path)) / elapsed)
    return Rates(rates, max(0, now.of_ended - before.of_ended - sum(unmatched.values())) / elapsed)
