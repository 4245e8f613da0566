"""Read the actor tree for diagnostics: snapshots for dumps and the dashboard, and statistics by class for metrics.

Nothing here changes a cell or adds work per message. For the statistics, a task samples each cell's counters in batches
and adds the differences to the totals. Rare events (starts, exits, crashes and dead letters) are counted immediately.
"""

import os
from collections import OrderedDict
from collections.abc import Collection, Iterator
from itertools import islice
from typing import Final, final

import attrs
import trio

from actors._model.telemetry._dump import ActorDump, TreeDump
from lifecycle._metrics._label_limit import LabelLimiter
from lifecycle._tasks._stack import task_stack
from lifecycle._util._callables import name_of
from lifecycle._util._task_waits import without_wait_frames
lazy from lifecycle import TaskGroup

from ._cell import Cell
from ._recovery import restarts_of
from ._waiting import describe_wait, waits_of
lazy from ._system_core import SystemCore

SAMPLE_BATCH: Final = 100
"""The number of actors sampled between checkpoints."""


MAX_ACTORS = 100_000

_FRAMEWORK_FRAMES = tuple(
    os.path.join(os.path.dirname(__file__), name)
    for name in (f"_runner{os.sep}", f"_calls{os.sep}", "_body.py:", "_loop.py:")
)
"""Files whose frames appear in every actor's stack and are omitted from dumps."""


def dump_system(system: SystemCore) -> TreeDump:
    """Take a consistent snapshot, with parents before children and siblings in start order."""
    actors: list[ActorDump] = []
    omitted = 0
    for cell, level, path, _ in walk(system, with_missing=True):
        if len(actors) < MAX_ACTORS:
            actors.append(dump_actor(cell, level, path))
        else:
            omitted += 1
    return TreeDump(system.name, tuple(actors), omitted)


def walk(system: SystemCore, *, with_missing: bool = False) -> Iterator[tuple[Cell, int, str, int]]:
    """Yield `(cell, level, path, child count)` for each actor, depth first and in start order.

    A caller that awaits during iteration may miss new actors or see terminated ones. `with_missing` adds the actors
    for which `awaits_replacement` is true.
    """
    todo: list[tuple[Cell, int, str]] = [(cell, 0, "") for cell in cells_of(system.group)]
    while todo:
        cell, level, above = todo.pop()
        path = f"{above}/{cell.name}"
        children = [] if cell.child_group is None else cells_of(cell.child_group)
        if with_missing and (failed := _to_replace(cell)):
            listed = set(children)
            children[:0] = [each for each in failed if each.exit is not None and each not in listed]
        below = above if cell.body.transparent else path
        todo.extend([(child, level + 1, below) for child in children])
        yield cell, level, path, len(children)


def _to_replace(cell: Cell | None) -> Collection[Cell]:
    return () if cell is None or cell.recovery is None else (cell.recovery.to_replace or {}).values()


def awaits_replacement(cell: Cell) -> bool:
    """Return whether an actor has terminated with a failure, and is listed until another replaces it."""
    return cell.exit is not None and cell in _to_replace(cell.namespace.cell)


def state_of(cell: Cell) -> str:
    """Return `Cell.state`, or for an actor that `awaits_replacement`, "restarting" or "failed"."""
    if not awaits_replacement(cell):
        return cell.state
    may_stay_down = any(each.recovery is not None and each.recovery.is_replaced_on_demand for each in cell.lineage())
    return "failed" if may_stay_down else "restarting"


def cells_of(group: TaskGroup) -> list[Cell]:
    """Return the actors of a task group, newest first."""
    return [record for record in group.records() if isinstance(record, Cell)][::-1]


def body_name(cell: Cell) -> str:
    """Return the qualified name of the actor's class, factory or function."""
    return name_of(cell.body.factory, qualified=True)


def dump_actor(cell: Cell, level: int, path: str, *, stack: bool = True) -> ActorDump:
    """Return a snapshot of one actor. Without `stack`, it has no stack and no waits, which dominate the cost."""
    busy = cell.mailbox.waiter is None and cell.task is not None
    crash = None if cell.recovery is None else cell.recovery.crash
    frames: tuple[str, ...] = ()
    if (work := cell.shown_work) is not None:
        busy, frames = True, _without_framework(work.stack()) if stack else ()
    elif stack and busy and not cell.awaits_decision:
        frames = _without_framework(task_stack(cell.task))
    state = state_of(cell)
    if state == "running":
        is_idle = not busy and cell.current is None  # A `def` handler can run while the actor's own task waits.
        state = "paused" if cell.system.is_worker_paused_.get(cell) else "idle" if is_idle else state
    return ActorDump(
        path=path,
        level=level,
        body=body_name(cell),
        state=state,
        generation=cell.generation,
        queued=cell.mailbox.queued,
        capacity=cell.mailbox.spec.limit,
        handled=cell.handled,
        abandoned=cell.abandoned,
        message=cell.work_label,
        age=cell.age,
        error=None if crash is None else crash.problem,
        stack=frames,
        restarts=restarts_of(cell),
        waiting_for=tuple(map(describe_wait, waits_of(cell))) if stack else (),
    )


def _without_framework(stack: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(line for line in without_wait_frames(stack) if not any(place in line for place in _FRAMEWORK_FRAMES))


@final
@attrs.define(eq=False)
class ClassCounts:
    """The totals for one actor class. `alive`, `busy`, `queued` and `asks` are gauges; the rest are counters."""

    started: int = 0
    restarts: int = 0
    crashes: int = 0
    interrupted_errors: int = 0
    late_replies: int = 0
    handled: int = 0
    abandoned: int = 0
    dead: int = 0
    alive: int = 0
    busy: int = 0
    queued: int = 0
    asks: int = 0


@final
class _ActorSample:
    """One actor's last sampled values, which are already included in the totals."""

    __slots__ = ("abandoned", "asks", "busy", "handled", "queued", "sums")

    def __init__(self, sums: ClassCounts) -> None:
        self.sums = sums
        self.handled = self.abandoned = self.queued = self.asks = 0
        self.busy = False

    def update(self, cell: Cell) -> None:
        """Add the changes since the last sample to the totals."""
        sums, box = self.sums, cell.mailbox
        if cell.handled != self.handled:
            sums.handled += cell.handled - self.handled
            self.handled = cell.handled
        if cell.abandoned != self.abandoned:
            sums.abandoned += cell.abandoned - self.abandoned
            self.abandoned = cell.abandoned
        self.set_gauges(
            box.queued,
            cell.is_handling,
            0 if cell.waits is None else len(cell.waits.asks),
        )

    def set_gauges(self, queued: int, busy: bool, asks: int) -> None:
        """Replace this actor's contribution to the gauges."""
        sums = self.sums
        if queued != self.queued:
            sums.queued += queued - self.queued
            self.queued = queued
        if busy is not self.busy:
            sums.busy += busy - self.busy
            self.busy = busy
        if asks != self.asks:
            sums.asks += asks - self.asks
            self.asks = asks


@final
class ActorStats:
    """The statistics of one system. Actors that are alive at its creation contribute their full history."""

    def __init__(self, system: SystemCore) -> None:
        self._names = LabelLimiter()
        self._sums: dict[str, ClassCounts] = {}
        self._seen: OrderedDict[Cell, _ActorSample] = OrderedDict()
        """All live actors, least recently sampled first."""
        for group in system.group.walk():
            for record in group.records():
                if isinstance(record, Cell) and record.generation and record.exit is None:
                    self.begun(record)
                    self.counts_for(record).restarts += record.generation - 1

    def classes(self) -> dict[str, ClassCounts]:
        """Return the totals by class name.

        With more than one batch of actors, they date from the last pass of `run`.
        """
        if len(self._seen) <= SAMPLE_BATCH:
            self._sample(SAMPLE_BATCH)
        return self._sums

    async def run(self, every: float) -> None:
        """Sample all actors every `every` seconds until cancelled."""
        while True:
            await trio.sleep(every)
            for _ in range(0, len(self._seen), SAMPLE_BATCH):
                self._sample(SAMPLE_BATCH)
                await trio.lowlevel.checkpoint()

    def _sample(self, limit: int) -> None:
        seen = self._seen
        for cell, each in list(islice(seen.items(), limit)):
            each.update(cell)
            seen.move_to_end(cell)

    def counts_for(self, cell: Cell) -> ClassCounts:
        """Return the totals of the actor's class, to which the caller may add a rare event."""
        name = self._names.of(cell.body.kind)
        sums = self._sums.get(name)
        if sums is None:
            sums = self._sums[name] = ClassCounts()
        return sums

    # -- events

    def begun(self, cell: Cell) -> None:
        """Count a start or restart."""
        sums = self.counts_for(cell)
        if cell in self._seen:
            sums.restarts += 1
            return
        sums.started += 1
        sums.alive += 1
        self._seen[cell] = _ActorSample(sums)

    def dead_letter(self, recipient: Cell) -> None:
        """Count a dead letter addressed to `recipient`."""
        self.counts_for(recipient).dead += 1

    def ended(self, cell: Cell) -> None:
        """Take the final sample of a terminated actor."""
        seen = self._seen.pop(cell, None)
        if seen is not None:
            seen.update(cell)
            seen.set_gauges(0, busy=False, asks=0)
            seen.sums.alive -= 1
