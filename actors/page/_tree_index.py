"""A flattened index of the actor tree, built in time slices so that it does not stall the event loop."""

import time
from typing import Final, final

import attrs
import trio

from actors._model.core._cell import Cell
from actors._model.core._inspection import body_name, walk
from actors._model.core._internals import core_of
from actors._model.mailbox._queue import MessageQueue
lazy from actors._model.core._system import System

from ._discovery import PanelActors, PanelName, Role, classify
from ._text import MAX_NAME, printable_path

TIME_SLICE: Final = 0.001
"""Maximum seconds of work between checkpoints."""

MAX_SMALL_TREE: Final = 1000
"""The rebuild of up to this many actors has no cooldown. It costs little, although it can take long under load."""

COOLDOWN_FACTOR: Final = 50
"""After the rebuild of a larger tree, wait this multiple of its duration before the next one."""

MAX_COOLDOWN: Final = 5.0
"""The limit of that wait, in seconds. Under load, most of a rebuild's duration is the time of other tasks."""


@final
class YieldTimer:
    """A timer that tells a long loop when to yield."""

    __slots__ = ("_until",)

    def __init__(self) -> None:
        self._until = time.perf_counter() + TIME_SLICE

    @property
    def expired(self) -> bool:
        """Whether the time slice has expired."""
        return time.perf_counter() > self._until

    async def yield_now(self) -> None:
        """Execute a checkpoint and start a new time slice."""
        await trio.lowlevel.checkpoint()
        self._until = time.perf_counter() + TIME_SLICE


@final
@attrs.frozen(eq=False)
class FlatTree:
    """A snapshot of the actor tree as parallel lists: parents first, siblings in start order.

    An actor's index in the lists is its *position*. The lists do not change once the snapshot is built.
    """

    cells: list[Cell] = attrs.field(factory=list["Cell"])
    boxes: list[MessageQueue] = attrs.field(factory=list["MessageQueue"])
    levels: list[int] = attrs.field(factory=list[int])
    paths: list[str] = attrs.field(factory=list[str])
    texts: list[str] = attrs.field(factory=list[str])
    """Lowercase path and class name, for filtering."""
    child_counts: list[int] = attrs.field(factory=list[int])
    """Number of direct children."""
    ends: list[int] = attrs.field(factory=list[int])
    """The position just past each actor's subtree."""
    panels: PanelActors = attrs.field(factory=dict["PanelName", "list[Cell]"])
    """The actors that supply component tabs."""
    infrastructure: set[int] = attrs.field(factory=set[int])
    """The positions of the outermost subtrees that have Tenure's own actors, and none of the application's."""
    missing: list[int] = attrs.field(factory=list[int])
    """The positions of the actors that had already terminated, and are listed until they are replaced."""
    read_at: float = attrs.field(factory=trio.current_time)

    def __len__(self) -> int:
        return len(self.cells)

    def find(self, path: str) -> int | None:
        """Return the position of the actor at `path`, or None."""
        try:
            return self.paths.index(printable_path(path))
        except ValueError:
            return None


@final
class TreeIndex:
    """A cache of a system's flattened tree."""

    def __init__(self, system: System) -> None:
        self.tree: FlatTree = FlatTree()
        """Replaced, never mutated, when actors start or stop."""
        self._system = system
        self._changes = -1
        self._next_rebuild_at = 0.0
        self._lock = trio.Lock()

    @property
    def is_current(self) -> bool:
        """Whether no actor has started or stopped since the last rebuild began."""
        return self._changes == core_of(self._system).changes

    async def refresh(self, needed: Cell | None = None) -> FlatTree:
        """Return the tree, rebuilding it if it changed. Always a checkpoint; yields once per time slice.

        A large tree stays out of date during its cooldown, unless it lacks the actor `needed`.
        """
        async with self._lock:
            began, changes = time.perf_counter(), core_of(self._system).changes
            may_rebuild = began >= self._next_rebuild_at or (needed is not None and needed not in self.tree.cells)
            if self._changes != changes and may_rebuild:
                self.tree = await read_tree(self._system)
                self._changes = changes
                took = time.perf_counter() - began
                cooldown = min(took * COOLDOWN_FACTOR, MAX_COOLDOWN)
                self._next_rebuild_at = began + took + cooldown if len(self.tree) > MAX_SMALL_TREE else 0.0
        return self.tree


def filter_text(cell: Cell, path: str) -> str:
    """Return the text in which a filter looks for its words."""
    return f"{path} {body_name(cell)[:MAX_NAME]}".lower()


async def read_tree(system: System) -> FlatTree:
    """Flatten the current tree. Actors that start or stop meanwhile may or may not be included."""
    timer, tree = YieldTimer(), FlatTree()
    ancestors: list[int] = []
    """Positions of the actors whose subtrees are not finished yet."""
    known: dict[type[object], tuple[Role, PanelName | None]] = {}
    last: dict[Role, int] = {"application": -1, "infrastructure": -1}
    """The position of the latest actor with each role."""
    infrastructure: list[int] = []

    def finish_subtree() -> None:
        top = ancestors.pop()
        tree.ends[top] = len(tree.cells)
        if last["application"] < top <= last["infrastructure"]:
            while infrastructure and infrastructure[-1] > top:
                infrastructure.pop()
            infrastructure.append(top)

    for cell, level, path, width in walk(core_of(system), with_missing=True):
        if timer.expired:
            await timer.yield_now()
        position = len(tree.cells)
        while ancestors and tree.levels[ancestors[-1]] >= level:
            finish_subtree()
        ancestors.append(position)
        tree.cells.append(cell)
        if cell.exit is not None:
            tree.missing.append(position)
        tree.boxes.append(cell.mailbox)
        tree.levels.append(level)
        tree.paths.append(printable_path(path))
        tree.texts.append(filter_text(cell, tree.paths[position]))
        tree.child_counts.append(width)
        tree.ends.append(position + 1)
        kind: object = cell.body.factory if cell.target is None else type(cell.target)
        made = kind if isinstance(kind, type) else object
        if made not in known:
            known[made] = classify(made)
        role, panel = known[made]
        last[role] = position
        if panel is not None:
            tree.panels.setdefault(panel, []).append(cell)
    while ancestors:
        finish_subtree()
    tree.infrastructure.update(infrastructure)
    return tree
