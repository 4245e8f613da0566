"""Start the actors that peers spawn. One that has a proxy gets its path, so that log lines name the same actor."""

from typing import Any, Final, final

import trio

from actors._model.core._internals import cell_of
from actors._model.supervision._child import Child
from actors._model.supervision._policy import one_for_one
from actors._model.supervision._supervisor import Supervisor
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._ref import Ref
lazy from actors._model.supervision._handle import Supervision

MAX_DEPTH: Final = 32
"""A peer chooses the path, and each part starts an actor."""


@final
class Guests:
    """The actors below the supervisor `root`. Each part of a path is a supervisor, which ends with its last child."""

    def __init__(self, root: Supervision) -> None:
        self._root = root
        self._lock = trio.Lock()

    async def start(self, child: Child[Any], path: str = "") -> Ref[Any]:
        """Start `child`, at `path` if that is free. An earlier instance may still be stopping there."""
        child.is_restarted_elsewhere_ = True
        if not path:
            return await self._root.start(child)
        *parents, name = path.strip("/").split("/")
        parent = cell_of(self._root.ref)
        try:
            async with self._lock:
                for part in parents[:MAX_DEPTH]:
                    parent = await _parent_named(part, parent)
            child.name = None if _child_named(name, parent) else name
            return await _supervisor_in(parent).start_child(child)
        finally:
            if parent is not cell_of(self._root.ref):
                _stop_if_empty(parent)


async def _parent_named(name: str, above: Cell) -> Cell:
    """Return the supervisor `name`, and start it if necessary. Return `above` if another actor has that name."""
    found = _child_named(name, above)
    if found is not None:
        return found if found.as_supervisor is not None and found.ending is None else above
    child = Child[Any](Supervisor, one_for_one(), name=name, restart="temporary")
    child.is_restarted_elsewhere_ = True
    cell = cell_of(await _supervisor_in(above).start_child(child))
    _supervisor_in(cell).on_child_gone_ = lambda _: _stop_if_empty(cell)
    return cell


def _child_named(name: str, parent: Cell) -> Cell | None:
    return None if parent.children is None else parent.children.registry.names.get(name)


def _supervisor_in(cell: Cell) -> Supervisor:
    if cell.as_supervisor is None or cell.ending is not None:
        raise cell.cannot_start_error()
    return cell.as_supervisor


def _stop_if_empty(cell: Cell) -> None:
    if cell.ending is None and cell.as_supervisor is not None and not cell.as_supervisor.has_children_:
        cell.namespace.forget(cell)  # The next instance need not wait for the name.
        cell.end("stop")
