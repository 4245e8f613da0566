"""Deadlock detection on the wait-for graph of local actors.

An actor handles one message at a time. If a handler of A asks B, and the handler of B then asks A, the second request
waits behind the first forever. The *wait-for graph* has an edge from each blocked actor to the one that it waits for,
so this deadlock is the cycle from A to B and back.

An actor is blocked while its handler waits for a reply, for mailbox space, or for another actor to start or stop. Each
new wait is checked before it begins, and the one that would complete a deadlock raises `AskCycle`.

A context manager that `ActorContext.enter` is entering or exiting blocks its actor as it would with `async with`. A
restart waits for the cleanup of other actors. That wait cannot fail, so the wait of the cleanup does.

A request to a local entity is a wait for the actor that runs its turns.

An edge is a tuple of alternatives: the wait can end as soon as any one of those actors makes progress. Only a send
through a router has more than one. An actor with several edges needs all of them to end.

A search visits all that the target waits for, which is thousands of actors if it is a hub that gathers replies. But a
cycle must also lead back to the waiter, and few actors usually wait for that one. So `_may_form_cycle` first follows
the asks backward. Other edges are computed on demand and cannot be followed backward, so it gives up at an actor that
may be the end of one.
"""

from collections.abc import Callable, Collection, Generator, Iterable
from typing import Self, final

import trio
from trio.lowlevel import current_task

from actors._errors import AskCycle
from lifecycle._util._context_manager import contextmanager
lazy from actors._model.mailbox._blocked_sends import BlockedSend

from ._current import current_cell
lazy from ._cell import Cell
lazy from ._reply import Ask

type Edge = tuple[Cell, ...]

_BACKWARD_STEPS = 16
"""The asks that `_may_form_cycle` may follow, in addition to one for each edge that a search would begin with."""


class PubliclyNamed:
    """Base class of an internal actor that applications know by another name than its path, such as an entity.

    They have no ref to it, so they wait for it in a `TrackedWait` instead of an ask.
    """

    @property
    def public_name_(self) -> str:
        """The name to show in `AskCycle`."""
        raise NotImplementedError


@final
class BlockingWaits:
    """The waits that block one actor. There can be several if a handler opens a nursery."""

    __slots__ = ("asks", "tracked")

    def __init__(self) -> None:
        self.asks: dict[Ask, None] = {}
        self.tracked: dict[TrackedWait, None] | None = None
        """The waits other than asks. Most actors that ask have none."""


def begin_ask(asker: Cell, ask: Ask, task: trio.lowlevel.Task, is_accepted: bool = False) -> bool:
    """Track the `ask` of `task`, and return True if it blocks `asker`. The caller must then call `end_ask` afterward.

    Raise `AskCycle` if it would deadlock, unless the receiver has already accepted it.
    """
    if task is not asker.task and not must_await(asker, task):
        return False
    target = ask.cell
    if not is_accepted:
        if target is asker:
            raise AskCycle((asker.path, asker.path))
        # A target without an edge cannot be part of a cycle, so most asks skip the search.
        if target.mailbox.waiter is None:
            blocked = target.waits
            if target.state == "restarting" or (blocked is not None and (blocked.asks or blocked.tracked)):
                check_wait(asker, [(target,)])
    waits = asker.waits
    if waits is None:
        waits = asker.waits = BlockingWaits()
    waits.asks[ask] = None
    if target.blocking_asks is None:
        target.blocking_asks = {}
    target.blocking_asks[ask] = asker
    return True


def end_ask(ask: Ask) -> None:
    """Remove an ask that `begin_ask` has tracked."""
    incoming = ask.cell.blocking_asks
    assert incoming is not None
    waits = incoming.pop(ask).waits
    assert waits is not None
    del waits.asks[ask]


@final
class TrackedWait:
    """Context manager that adds a wait of the running actor to the graph. Entering it raises `AskCycle` on deadlock.

    `edges` is called at every check, because a wait may be over before its task has resumed. Does nothing outside an
    actor or in a background task. Asks are tracked by `begin_ask`, which is cheaper.

    `_may_have_other_waiters` must be true for every actor that `edges` returns, or a deadlock could be missed.
    """

    __slots__ = ("_tracked_in", "edges", "send", "stop_of")

    def __init__(self, edges: Callable[[], Iterable[Edge]], *, stop_of: Cell | None = None) -> None:
        self.edges = edges
        self.stop_of = stop_of
        """The actor whose termination ends the wait, if that is its purpose."""
        self.send: BlockedSend | None = None
        """The send that waits, if this is one."""
        self._tracked_in: dict[TrackedWait, None] | None = None

    def __enter__(self) -> Self:
        waiter = current_cell()
        if waiter is not None and must_await(waiter, current_task()):
            if edges := list(self.edges()):
                check_wait(waiter, edges)
            waits = waiter.waits = waiter.waits or BlockingWaits()
            self._tracked_in = waits.tracked = waits.tracked or {}
            self._tracked_in[self] = None
        return self

    def __exit__(self, *_: object) -> None:
        if self._tracked_in is not None:
            del self._tracked_in[self]


@contextmanager
def waiting_for_cleanup(waiter: Cell, roots: Collection[Cell]) -> Generator[None]:
    """Add the running actor's wait for `roots` and their descendants to the graph. Never raises `AskCycle`."""
    if not roots or not must_await(waiter, current_task()):
        yield
        return
    awaited: dict[Cell, None] = {}
    with TrackedWait(lambda: _cleanup_edges(awaited)):
        awaited.update(dict.fromkeys(roots))  # only now, so that entering has found no cycle
        for (cell,) in _cleanup_edges(awaited):
            if cell.waits is not None:
                _withdraw_deadlocked(cell, cell.waits, waiter)
        yield


def _withdraw_deadlocked(cell: Cell, waits: BlockingWaits, waiter: Cell) -> None:
    """Fail the asks and sends of `cell` that cannot end now that `waiter` waits for it."""
    blocked: list[tuple[Ask | BlockedSend, Cell]] = [
        (ask, ask.cell) for ask in waits.asks if ask.task is not None and (ask.cell is waiter or not ask.deferred)
    ]
    blocked += [(wait.send, wait.send.mailbox.cell) for wait in waits.tracked or () if wait.send and any(wait.edges())]
    for wait, target in blocked:
        if target is waiter:  # A search would visit all siblings.
            wait.withdraw(AskCycle((_name_of(cell), _name_of(waiter), _name_of(cell))))
            continue
        try:
            check_wait(cell, [(target,)])
        except AskCycle as cycle:
            wait.withdraw(cycle)


def _cleanup_edges(roots: Collection[Cell]) -> list[Edge]:
    """Return an edge to each actor in these subtrees whose waits no supervisor's timeout or kill will end."""
    here = current_cell()
    if here is not None and _is_shielded(here) and any(cell in roots for cell in here.lineage()):
        return [(here,)]  # This is the actor being checked, so the others make no difference.
    return [(cell,) for root in roots for cell in root.subtree() if _is_shielded(cell)]


def _is_shielded(cell: Cell) -> bool:
    return cell.exit is None and (cell.is_cleaning_up or cell.ending == "kill")


def must_await(cell: Cell, task: trio.lowlevel.Task) -> bool:
    """Return whether the actor cannot take its next message while `task` is blocked.

    That holds for the actor's own task and for nurseries opened by the current handler, but not for nurseries
    around the message loop. A context manager's task counts as the task that waits for its entry or exit.
    """
    if cell.resources is not None:
        task = cell.resources.task_waiting_for(task)
    nursery: trio.Nursery | None = None
    above = task
    own = cell.task
    while above is not own:
        nursery = above.parent_nursery
        if nursery is None:
            return False
        above = nursery.parent_task
    if nursery is None:
        return True
    if cell.state == "starting" and cell.reads_own_inbox:
        return False  # the body has not reached its loop, so this nursery may be around it
    return nursery not in above.child_nurseries[: cell.outer_nurseries]


def stop_edges(cell: Cell) -> list[Edge]:
    """Return the edges of a wait for `cell` to stop: its handlers and hooks, and those below it, must return."""
    edges = _cleanup_edges((cell,))
    todo = [cell]
    while todo:
        cell = todo.pop()
        if cell.exit is None and cell.ending != "kill" and not cell.body.interrupt_on_stop:
            # This skips supervisors, which kill a child that does not stop in time.
            edges.append((cell,))
            if cell.children is not None:
                todo.extend(child for child in cell.children.names.values() if child.namespace.supervisor is None)
    return edges


def check_wait(waiter: Cell, edges: list[Edge]) -> None:
    """Raise `AskCycle` if one of the new `edges` cannot end while `waiter` is blocked."""
    if len(edges) == 1 == len(edges[0]) and not _may_form_cycle(waiter, edges[0][0]):
        return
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
        raise AskCycle(tuple(map(_name_of, reversed(path))))


def _may_form_cycle(waiter: Cell, target: Cell) -> bool:
    """Return False if `target` certainly does not wait for `waiter`, directly or through other actors."""
    if target is waiter or target.awaits_decision:
        return True
    waits = target.waits
    if waits is None or not (waits.asks or waits.tracked):
        return False  # the usual case: it waits for nothing
    steps = _BACKWARD_STEPS + len(waits.asks)
    todo = [waiter]
    while todo:  # The limit on the steps also ends a walk around a cycle of deferred asks.
        cell = todo.pop()
        if cell is target or _may_have_other_waiters(cell):
            return True
        if cell.blocking_asks:
            steps -= len(cell.blocking_asks)
            if steps < 0:
                return True
            todo += cell.blocking_asks.values()
    return False


def _may_have_other_waiters(cell: Cell) -> bool:
    """Return whether an edge that is not an ask may lead to `cell`."""
    box = cell.mailbox
    # A send, directly or through a router, and a wait for a start or restart.
    may_block_senders = not box.is_available or bool(box.waiting)
    # Children that are down wait for their supervisor, and an entity's callers for its actor.
    is_awaited_by_role = cell.as_supervisor is not None or isinstance(cell.target, PubliclyNamed)
    return may_block_senders or is_awaited_by_role or _is_shielded(cell) or _is_stop_awaited(cell)


def _is_stop_awaited(cell: Cell) -> bool:
    """Return whether a task waits for the end of `cell`, or of an ancestor whose `stop_edges` include it."""
    for one in cell.lineage():
        if one.awaited:
            return True
        if one.namespace.supervisor is not None:
            break
    return False


def _name_of(cell: Cell) -> str:
    target: object = cell.target
    return target.public_name_ if isinstance(target, PubliclyNamed) else cell.path


def _edges_of(cell: Cell) -> list[Edge]:
    if cell.awaits_decision and cell.namespace.cell is not None:
        return [(cell.namespace.cell,)]  # only its supervisor can restart it
    if cell.mailbox.waiter is not None or (cell.scope is not None and cell.scope.cancel_called):
        return []
    if cell.waits is None:
        return []
    # An actor that deferred its reply can send it from another task, so that ask is not an edge.
    edges: list[Edge] = [(ask.cell,) for ask in cell.waits.asks if not (ask.done or ask.deferred or ask.abandoned)]
    for wait in cell.waits.tracked or ():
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
