"""Sample the counters of all actors: every second with viewers, every five seconds without."""

from __future__ import annotations

import resource
import sys
import time
from collections.abc import Generator
from contextlib import contextmanager
from math import inf
from typing import Final, final

import attrs
import trio

from actors._model.core._internals import core_of
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._system import System

from ._history import ActorHistory, Sample, SampleBuffer
from ._tree_index import FlatTree, TreeIndex, YieldTimer
lazy from ._subtrees import SubtreeSums

ACTIVE_INTERVAL: Final = 1.0
IDLE_INTERVAL: Final = 5.0
"""Seconds between ticks."""

COOLDOWN_FACTOR: Final = 1000
"""Wait this multiple of a sample's duration (at most `IDLE_INTERVAL`) before the next, to limit CPU use."""

BATCH_SIZE: Final = 1000
"""Actors sampled between checks of the time slice."""

MAX_TRACKED_ACTORS: Final = 64
"""Maximum actors with a full-resolution history."""


@final
class TrackedActor:
    """Full-resolution history of message rate and queue length for an actor that a viewer opened."""

    __slots__ = ("_at", "_handled", "cell", "history")

    def __init__(self, cell: Cell, past: list[Sample]) -> None:
        self.cell = cell
        self.history = SampleBuffer()
        for sample in past:
            self.history.add(sample)
        self._at = trio.current_time()
        self._handled = cell.handled

    def sample(self, now: float) -> None:
        """Take a sample."""
        elapsed, handled = now - self._at, self.cell.handled
        if elapsed > 0:
            self.history.add((now, round((handled - self._handled) / elapsed, 1), self.cell.mailbox.queued))
            self._at, self._handled = now, handled


@final
@attrs.frozen(eq=False)
class TreeSample:
    """The counters of all actors at one time."""

    tree: FlatTree
    at: float
    elapsed: float
    """Seconds since the previous sample."""
    handled: list[int]
    """Handled message counts by tree position."""
    before: list[int]
    """The same counts at the previous sample."""
    queued: int
    rate: float
    """Total messages per second, including those of actors that have terminated."""
    subtrees: dict[int, SubtreeSums] = attrs.field(factory=dict[int, "SubtreeSums"])
    """The sums that viewers have needed so far, by position."""

    def rate_of(self, position: int) -> float:
        """Return one actor's messages per second since the previous sample."""
        return (self.handled[position] - self.before[position]) / self.elapsed


@final
class TreeSampler:
    """The periodic sampler shared by all viewers of a system."""

    def __init__(self, system: System) -> None:
        self.system = system
        self.index = TreeIndex(system)
        self.history = SampleBuffer()
        """Samples of (time, messages per second, queued, actors, event loop lag in seconds, memory in bytes)."""
        self._actor_history = ActorHistory()
        self._tracks: dict[Cell, TrackedActor] = {}
        self.last = TreeSample(FlatTree(), trio.current_time(), 1.0, [], [], 0, 0.0)
        """The most recent sample."""
        self.viewers = 0
        """The number of open `viewing` blocks."""
        self._woken = trio.Event()
        self._next_sample_at = -inf
        self._loop_lag = 0.0
        self._total: tuple[float, int] | None = None
        """The time and the total message count from which the next rate is measured."""

    @contextmanager
    def viewing(self) -> Generator[None]:
        """Sample at the full rate for the duration of the block."""
        self.viewers += 1
        self._woken.set()
        try:
            yield
        finally:
            self.viewers -= 1

    async def run(self) -> None:
        """Sample until cancelled."""
        while True:
            if trio.current_time() >= self._next_sample_at:
                await self.sample()
            self._woken = trio.Event()
            due = trio.current_time() + (ACTIVE_INTERVAL if self.viewers else IDLE_INTERVAL)
            with trio.CancelScope(deadline=due) as scope:
                await self._woken.wait()
            if scope.cancelled_caught:
                self._loop_lag = trio.current_time() - due

    def track(self, cell: Cell) -> SampleBuffer:
        """Start or continue tracking an actor and return its history. Evicts the oldest tracked actor at the limit."""
        if cell not in self._tracks:
            while len(self._tracks) >= MAX_TRACKED_ACTORS:
                del self._tracks[next(iter(self._tracks))]
            self._tracks[cell] = TrackedActor(cell, self._actor_history.samples(cell))
        return self._tracks[cell].history

    async def sample(self) -> None:
        """Sample all actors, yielding once per time slice."""
        tree = await self.index.refresh()
        now, began, timer = trio.current_time(), time.perf_counter(), YieldTimer()
        handled: list[int] = []
        queued: list[int] = []
        for start in range(0, len(tree), BATCH_SIZE):
            handled += [cell.handled for cell in tree.cells[start : start + BATCH_SIZE]]
            # Most mailboxes are empty, and skipping their len() calls saves most of the time.
            queued += [
                box.queued if box.data or box.control or box.methods else 0
                for box in tree.boxes[start : start + BATCH_SIZE]
            ]
            if timer.expired:
                await timer.yield_now()
        if self._actor_history.is_due(now):
            self._actor_history.record(now, tree, handled, queued)
        last = self.last
        before = self._previous_counts(tree, handled)
        total_rate = self._total_rate(now, tree, handled)
        self.last = TreeSample(tree, now, max(now - last.at, 1e-3), handled, before, sum(queued), total_rate)
        if last.tree.cells:  # otherwise there is no rate yet
            rate, delay = round(self.last.rate, 1), round(self._loop_lag, 5)
            self.history.add((now, rate, self.last.queued, len(tree), delay, resident_memory()))
        for cell, track in list(self._tracks.items()):
            track.sample(now)
            if cell.exit is not None:
                del self._tracks[cell]
        self._next_sample_at = now + min((time.perf_counter() - began) * COOLDOWN_FACTOR, IDLE_INTERVAL)

    def _total_rate(self, now: float, tree: FlatTree, handled: list[int]) -> float:
        """Measure the system's messages per second. Actors such as entities may start and stop between samples."""
        total = core_of(self.system).handled_by_ended_
        if tree is self.index.tree and self.index.is_current:
            total += sum(handled) - sum(handled[position] for position in tree.missing)
        elif tree is self.last.tree:  # Its rebuild was postponed, so the messages of new actors would be missed.
            return self.last.rate
        else:
            total += sum(cell.handled for cell in tree.cells if cell.exit is None)
        since, before = self._total or (now, total)
        self._total = now, max(total, before)
        return max(0, total - before) / max(now - since, 1e-3)

    def _previous_counts(self, tree: FlatTree, handled: list[int]) -> list[int]:
        """Return the previous sample's counts, rearranged to the positions of `tree`."""
        last = self.last
        if tree is last.tree:
            return last.handled
        if not last.tree.cells:
            return handled
        known = dict(zip(last.tree.cells, last.handled, strict=True))
        return [known.get(cell, 0) for cell in tree.cells]


def resident_memory() -> int:
    """Return the resident memory in bytes, or the peak on platforms without /proc."""
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * resource.getpagesize()
    except OSError, ValueError, IndexError:
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return peak if sys.platform == "darwin" else peak * 1024
