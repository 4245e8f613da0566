"""The history behind the dashboard's plots.

`SampleBuffer` is a ring buffer of plot samples. `ActorHistory` is a compact five-minute history of all actors, so that
an actor's plots are already filled when it is opened.
"""

from array import array
from collections import deque
from itertools import pairwise
from typing import Final, final

import attrs

lazy from actors._model.core._cell import Cell

lazy from ._tree_index import FlatTree

MAX_SAMPLES: Final = 300
"""Five minutes of samples at one per second."""

type Sample = tuple[float, ...]
"""A timestamp followed by the sampled values."""

SNAPSHOT_INTERVAL: Final = 5.0
"""Minimum seconds between snapshots."""

MAX_SNAPSHOTS: Final = 60

COUNTER_MASK: Final = 2**32 - 1
"""Counters are stored modulo 2**32, which is enough to compute differences."""


@final
class SampleBuffer:
    """A ring buffer that readers consume incrementally by remembering `count`."""

    __slots__ = ("_samples", "count")

    def __init__(self) -> None:
        self._samples: deque[Sample] = deque(maxlen=MAX_SAMPLES)
        self.count: int = 0
        """Total number of samples added."""

    def add(self, sample: Sample) -> None:
        """Append a sample, evicting the oldest if the buffer is full."""
        self._samples.append(sample)
        self.count += 1

    def since(self, count: int) -> list[Sample]:
        """Return the retained samples that were added after the first `count`."""
        new = min(self.count - count, len(self._samples))
        return list(self._samples)[len(self._samples) - new :] if new > 0 else []


@attrs.frozen(eq=False)
class _CounterSnapshot:
    """The counters of all actors at one time, indexed by slot."""

    at: float
    handled: array[int]
    queued: array[int]


@final
class ActorHistory:
    """Recent handled and queued counts of every actor, in about 600 bytes per actor.

    Each live actor owns one slot in the snapshot arrays. Slots are reused after actors stop.
    """

    def __init__(self) -> None:
        self._count = 0
        """Total number of snapshots recorded."""
        self._snapshots: deque[_CounterSnapshot] = deque(maxlen=MAX_SNAPSHOTS)
        self._tree: FlatTree | None = None
        self._slots: dict[Cell, tuple[int, int]] = {}
        """Each actor's slot and first snapshot number. Earlier values in the slot belong to another actor."""
        self._free: list[int] = []
        self._positions: list[int] = []
        """Tree position by slot. Free slots point one past the last actor, where a zero is appended."""

    def is_due(self, now: float) -> bool:
        """Return whether the next snapshot is due."""
        return not self._snapshots or now >= self._snapshots[-1].at + SNAPSHOT_INTERVAL

    def record(self, now: float, tree: FlatTree, handled: list[int], queued: list[int]) -> None:
        """Record the counters of the actors in `tree`, and release the slots of all others."""
        if tree is not self._tree:
            self._assign_slots(tree)
        numbers = [
            array("I", [line[position] & COUNTER_MASK for position in self._positions])
            for line in ([*handled, 0], [*queued, 0])
        ]
        self._snapshots.append(_CounterSnapshot(now, *numbers))
        self._count += 1

    def _assign_slots(self, tree: FlatTree) -> None:
        positions = {cell: position for position, cell in enumerate(tree.cells)}
        for cell in [cell for cell in self._slots if cell not in positions]:
            self._free.append(self._slots.pop(cell)[0])
        taken = len(self._positions)
        for cell in positions:
            if cell not in self._slots:
                slot = self._free.pop() if self._free else taken
                taken = max(taken, slot + 1)
                self._slots[cell] = slot, self._count
        self._positions = [len(tree)] * taken
        for cell, (slot, _) in self._slots.items():
            self._positions[slot] = positions[cell]
        self._tree = tree

    def samples(self, cell: Cell) -> list[Sample]:
        """Return (time, messages per second, queue length) samples for one actor."""
        if cell not in self._slots:
            return []
        slot, since = self._slots[cell]
        snapshots = list(self._snapshots)[max(0, since - self._count + len(self._snapshots)) :]
        found: list[Sample] = []
        for before, record in pairwise(snapshots):
            rate = ((record.handled[slot] - before.handled[slot]) & COUNTER_MASK) / (record.at - before.at)
            found.append((record.at, round(rate, 1), record.queued[slot]))
        return found
