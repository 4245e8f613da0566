"""Looks at the whole tree from time to time: every second while somebody sees it, else every five.

Actors know nothing of it: they count what they handle anyway, and the counts are read here.
"""

from __future__ import annotations

import resource
import sys
import time
from contextlib import contextmanager
from math import inf
from typing import TYPE_CHECKING, Final, final

import attrs
import trio

from ._actor_history import Archive
from ._history import History
from ._tree_index import Index, Tree, YieldTimer

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from actors._core._cell import Cell
    from actors._core._system import System

    from ._history import Sample

WATCHED: Final = 1.0
UNWATCHED: Final = 5.0
"""Seconds between two beats."""

SHARE: Final = 1000
"""Looks take no more than this part of the time: where there are very many actors, there is not one at each beat."""

PIECE: Final = 1000
"""Actors that are looked at without a look at the time."""

MOST_TRACKS: Final = 64
"""Actors that have a history of their own."""


@final
class Track:
    """The history of one actor that somebody has opened: messages handled per second, messages queued."""

    __slots__ = ("_at", "_handled", "cell", "history")

    def __init__(self, cell: Cell, past: list[Sample]) -> None:
        self.cell = cell
        self.history = History()
        for sample in past:
            self.history.add(sample)
        self._at = trio.current_time()
        self._handled = cell.handled

    def look(self, now: float) -> None:
        """Take a sample."""
        elapsed, handled = now - self._at, self.cell.handled
        if elapsed > 0:
            self.history.add((now, round((handled - self._handled) / elapsed, 1), self.cell.box.depth))
            self._at, self._handled = now, handled


@final
@attrs.frozen(eq=False)
class TreeSample:
    """All actors at one moment."""

    tree: Tree
    at: float
    elapsed: float
    """Seconds since the look before."""
    handled: list[int]
    """How many messages each has handled."""
    before: list[int]
    """The same at the look before."""
    queued: int

    @property
    def rate(self) -> float:
        """Messages per second that have been handled since the look before."""
        return (sum(self.handled) - sum(self.before)) / self.elapsed

    def rate_of(self, place: int) -> float:
        """The same for one actor."""
        return (self.handled[place] - self.before[place]) / self.elapsed


@final
class Sampler:
    """What is known of all actors: the tree, how much each handles, and the history of the system."""

    def __init__(self, system: System) -> None:
        self.system = system
        self.index = Index(system)
        self.history = History()
        """Samples of messages handled per second, messages queued, actors, the delay of the event loop in seconds, and
        bytes of memory."""
        self._archive = Archive()
        self._tracks: dict[Cell, Track] = {}
        self.last = TreeSample(Tree(), trio.current_time(), 1.0, [], [], 0)
        """As of the last look."""
        self.beat = 0
        """Grows each second while somebody looks."""
        self._viewers: set[Callable[[], None]] = set()
        self._woken = trio.Event()
        self._next = -inf
        self._delay = 0.0

    def __repr__(self) -> str:
        return f"<Sampler of {self.system.name}, {self.viewers} viewers>"

    @property
    def viewers(self) -> int:
        """How many look at it."""
        return len(self._viewers)

    @contextmanager
    def seen_by(self, wake: Callable[[], None]) -> Generator[None, None, None]:
        """Somebody looks, who is told by `wake` when it is time to look again."""
        self._viewers.add(wake)
        self._woken.set()
        try:
            yield
        finally:
            self._viewers.remove(wake)

    async def run(self) -> None:
        """Look until cancelled."""
        while True:
            if trio.current_time() >= self._next:
                await self.look()
            self.beat += 1
            for wake in list(self._viewers):
                wake()
            self._woken = trio.Event()
            due = trio.current_time() + (WATCHED if self._viewers else UNWATCHED)
            with trio.CancelScope(deadline=due) as scope:
                await self._woken.wait()
            if scope.cancelled_caught:
                self._delay = trio.current_time() - due

    def track(self, cell: Cell) -> History:
        """The history of one actor, which has more samples from now on. For too many, that of the first is given up."""
        if cell not in self._tracks:
            while len(self._tracks) >= MOST_TRACKS:
                del self._tracks[next(iter(self._tracks))]
            self._tracks[cell] = Track(cell, self._archive.samples(cell))
        return self._tracks[cell].history

    async def look(self) -> None:
        """Take a sample of everything. A checkpoint at least once per slice."""
        tree = await self.index.refresh()
        now, began, pace = trio.current_time(), time.perf_counter(), YieldTimer()
        handled: list[int] = []
        queued: list[int] = []
        for start in range(0, len(tree), PIECE):
            handled += [cell.handled for cell in tree.cells[start : start + PIECE]]
            # Most mailboxes are empty, and to look into one costs more than all the rest.
            queued += [
                len(box.data) + len(box.control) if box.data or box.control else 0
                for box in tree.boxes[start : start + PIECE]
            ]
            if pace.is_over:
                await pace.rest()
        if self._archive.is_due(now):
            self._archive.mark(now, tree, handled, queued)
        last = self.last
        before = self._aligned(tree, handled)
        self.last = TreeSample(tree, now, max(now - last.at, 1e-3), handled, before, sum(queued))
        if last.tree.cells:  # otherwise there is no rate yet
            rate, delay = round(self.last.rate, 1), round(self._delay, 5)
            self.history.add((now, rate, self.last.queued, len(tree), delay, memory()))
        for cell, track in list(self._tracks.items()):
            track.look(now)
            if cell.exit is not None:
                del self._tracks[cell]
        self._next = now + min((time.perf_counter() - began) * SHARE, UNWATCHED)

    def _aligned(self, tree: Tree, handled: list[int]) -> list[int]:
        """What the actors of this tree had handled at the look before."""
        last = self.last
        if tree is last.tree:
            return last.handled
        if not last.tree.cells:
            return handled
        known = dict(zip(last.tree.cells, last.handled, strict=True))
        return [known.get(cell, 0) for cell in tree.cells]


def memory() -> int:
    """Bytes of memory that the process has; at its highest, where the system does not tell the present."""
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * resource.getpagesize()
    except (OSError, ValueError, IndexError):
        most = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return most if sys.platform == "darwin" else most * 1024
