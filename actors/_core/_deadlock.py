"""Deadlock detection on the wait-for graph of local actors.

An actor is blocked while its handler waits for a reply, for mailbox space, or for another actor to start or stop. Each
new wait is checked before it begins, and the one that would complete a deadlock raises `AskCycle`.

An edge is a tuple of alternatives: the wait can end as soon as any one of those actors makes progress. Only a send
through a router has more than one. An actor with several edges needs all of them to end.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias, final

from trio.lowlevel import current_task

from actors._errors import AskCycle

from ._current import current_cell

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from ._cell import Cell

Edge: TypeAlias = "tuple[Cell, ...]"


@final
class TrackedWait:
    """Context manager that adds a wait of the running actor to the graph. Entering it raises `AskCycle` on deadlock.

    `edges` is called at every check, because a wait may be over before its task has resumed. Does nothing outside an
    actor or in a background task. Asks are tracked by `PendingAsks`, which is cheaper.
    """

    __slots__ = ("_waiter", "edges")

    def __init__(self, edges: Callable[[], Iterable[Edge]]) -> None:
        self.edges = edges
        self._waiter: Cell | None = None

    def __enter__(self) -> None:
        waiter = current_cell()
        if waiter is not None and waiter.must_await(current_task()):
            check_wait(waiter, list(self.edges()))
            waiter.extras.waits[self] = None
            self._waiter = waiter

    def __exit__(self, *_: object) -> None:
        if self._waiter is not None:
            del self._waiter.extras.waits[self]


def stop_edges(cell: Cell) -> list[Edge]:
    """Return the edges of a wait for `cell` to stop: its handler and those of its descendants must return."""
    edges: list[Edge] = []
    todo = [cell]
    while todo:
        cell = todo.pop()
        if cell.exit is None and cell.ending != "kill" and not cell.body.interrupt_on_stop:
            # This skips supervisors, which kill a child that does not stop in time.
            edges.append((cell,))
            if cell.extras_if_any is not None and cell.extras_if_any.children is not None:
                todo.extend(child for child in cell.extras_if_any.children.names.values() if child.supervisor is None)
    return edges


def check_wait(waiter: Cell, edges: list[Edge]) -> None:
    """Raise `AskCycle` if one of the new `edges` cannot end while `waiter` is blocked."""
    graph = {waiter: edges}
    came_from: dict[Cell, Cell] = {}
    todo = [waiter]
    while todo:
        cell = todo.pop()
        for edge in graph[cell]:
            for target in edge:
                came_from.setdefault(target, cell)
                if target not in graph:
                    graph[target] = _edges_of(target)
                    todo.append(target)
    if waiter in came_from and waiter in _deadlocked(graph):
        path = [waiter, came_from[waiter]]
        while path[-1] is not waiter:
            path.append(came_from[path[-1]])
        raise AskCycle(tuple(cell.path for cell in reversed(path)))


def _edges_of(cell: Cell) -> list[Edge]:
    if cell.waits and cell.namespace.cell is not None:
        return [(cell.namespace.cell,)]  # only its supervisor can restart it
    if cell.mailbox.waiter is not None or (cell.scope is not None and cell.scope.cancel_called):
        return []
    edges: list[Edge] = [] if cell.asks is None else [(target,) for target in cell.asks.targets()]
    if cell.extras_if_any is not None:
        for wait in cell.extras_if_any.waits:
            edges.extend(wait.edges())
    return edges


def _deadlocked(graph: dict[Cell, list[Edge]]) -> set[Cell]:
    """Remove actors that can make progress, until only those that cannot are left."""
    blocked = set(graph)
    while True:
        before = len(blocked)
        for cell, edges in reversed(graph.items()):
            if not any(blocked.issuperset(edge) for edge in edges):
                blocked.discard(cell)
        if len(blocked) == before:
            return blocked
