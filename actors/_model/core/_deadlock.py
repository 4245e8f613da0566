"""Deadlock detection on the wait-for graph of local actors.

An actor handles one message at a time. If a handler of A asks B, and the handler of B then asks A, the second request
waits behind the first forever. The *wait-for graph* has an edge from each blocked actor to the one that it waits for,
so this deadlock is the cycle from A to B and back.

An actor is blocked while its handler waits for a reply, for mailbox space, or for another actor to start or stop. Each
new wait is checked before it begins, and the one that would complete a deadlock raises `AskCycle`.

A context manager that `ActorContext.enter` is entering or exiting blocks its actor as it would with `async with`. A
restart waits for the cleanup of other actors. That wait cannot fail, so the wait of the cleanup does.

A request to a local entity is a wait for the actor that runs its turns. Concurrent calls, streams and their readers are
further nodes of the graph; see `_calls._waits`. One wait can block several of them.

An edge is a tuple of alternatives: the wait can end as soon as any one of those actors makes progress. Only a send
through a router and a wait for a slot have more than one. An actor with several edges needs all of them to end.

A search visits all that the target waits for, which is thousands of actors if it is a hub that gathers replies. But a
cycle must also lead back to the waiter, and few actors usually wait for that one. So `_may_form_cycle` first follows
the asks backward. Other edges are computed on demand and cannot be followed backward, so it gives up at an actor that
may be the end of one.
"""

from collections.abc import Callable, Collection, Generator, Iterable, Sequence
from itertools import groupby
from typing import Any, Self, TypeIs, final

import trio
from trio.lowlevel import current_task

from actors._errors import AskCycle
from lifecycle._tasks._task import TaskRecord
from lifecycle._util._context_manager import contextmanager
lazy from actors._model.mailbox._blocked_sends import BlockedSend

from ._current import READERS_IN_USE, current_cell, current_reader
lazy from ._calls import _waits as call_waits
lazy from ._calls._call import RunningCall
lazy from ._calls._readers import Reader
lazy from ._calls._stream_ask import StreamAsk
lazy from ._cell import Cell
lazy from ._reply import Ask

type Waiter = Cell | RunningCall | Reader
type Node = Waiter | StreamAsk
type Edge = tuple[Node, ...]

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
        self.asks: dict[Ask, int] = {}
        """Each with the number of streams that had been opened from its receiver before it."""
        self.tracked: dict[TrackedWait, None] | None = None
        """The waits other than asks. Most actors that ask have none."""


def begin_ask(asker: Cell | None, ask: Ask, task: trio.lowlevel.Task, is_accepted: bool = False) -> bool:
    """Track the `ask` of `task`, and return True if it blocks a waiter. The caller must then call `end_ask` afterward.

    Raise `AskCycle` if it would deadlock, unless the receiver has already accepted it.
    """
    target = ask.cell
    if READERS_IN_USE and current_reader() is not None:
        return _begin_among_calls(asker, ask, task, is_accepted)
    if asker is None:
        return False
    if task is not asker.task and not must_await(asker, task):
        return asker.calls is not None and _begin_among_calls(asker, ask, task, is_accepted)
    if target.calls is not None:
        return _begin_among_calls(asker, ask, task, is_accepted)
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
    waits.asks[ask] = 0
    if target.blocking_asks is None:
        target.blocking_asks = {}
    target.blocking_asks[ask] = asker
    return True


def _begin_among_calls(asker: Cell | None, ask: Ask, task: trio.lowlevel.Task, is_accepted: bool) -> bool:
    """Continue `begin_ask` if a call or a stream may be involved."""
    target, waiters = ask.cell, call_waits.blocked_waiters(asker, task)
    if not waiters:
        return False
    call_waits.refuse_own_method(waiters, target, ask.message)
    for waiter in waiters:  # first, because a cycle can lead through two of them
        _waits_of(waiter).asks[ask] = call_waits.streams_before(ask)
    target.blocking_asks = target.blocking_asks or {}
    target.blocking_asks[ask] = waiters
    try:
        if not is_accepted:
            _check_ask(waiters, ask)
    except AskCycle:
        end_ask(ask)
        raise
    return True


def check_accepted_ask(ask: Ask) -> None:
    """Raise `AskCycle` if an ask that must now wait at a barrier blocks a waiter for which that barrier waits."""
    if ask.cell.blocking_asks and (waiters := ask.cell.blocking_asks.get(ask)) is not None:
        _check_ask(waiters if isinstance(waiters, list) else [waiters], ask)


def _check_ask(waiters: list[Waiter], ask: Ask) -> None:
    for waiter in waiters:
        if _may_form_cycle(waiter, ask.cell):
            _search(waiter, call_waits.ask_edges(ask, _waits_of(waiter).asks[ask]))


def end_ask(ask: Ask) -> None:
    """Remove an ask that `begin_ask` has tracked."""
    incoming = ask.cell.blocking_asks
    assert incoming is not None
    blocked: Any = incoming.pop(ask)
    if blocked.__class__ is list:  # `isinstance` would be slow for an actor.
        for waiter in blocked:
            del waiter.waits.asks[ask]
    else:
        del blocked.waits.asks[ask]


def _waits_of(waiter: Waiter) -> BlockingWaits:
    waiter.waits = waiter.waits or BlockingWaits()
    return waiter.waits


def actors_blocked_by(cell: Cell) -> list[Cell]:
    """Return the actors whose loop, call or stream waits for a reply from `cell`."""
    actors: list[Cell] = []
    for blocked in (cell.blocking_asks or {}).values():
        for waiter in blocked if isinstance(blocked, list) else (blocked,):
            actors += _held_up_by(waiter)
    return actors


def _held_up_by(waiter: Waiter) -> list[Cell]:
    return [waiter] if _is_actor(waiter) else call_waits.held_up_actors(waiter)


def _is_actor(node: Node) -> TypeIs[Cell]:
    return isinstance(node, TaskRecord)  # `Cell` cannot be imported before this module.


@final
class TrackedWait:
    """Context manager that adds a wait of the running actor to the graph. Entering it raises `AskCycle` on deadlock.

    `edges` is called at every check, because a wait may be over before its task has resumed. Does nothing if the wait
    blocks no actor, call or stream. Asks are tracked by `begin_ask`, which is cheaper.

    `_may_have_other_waiters` must be true for every actor that `edges` returns, or a deadlock could be missed.
    """

    __slots__ = ("_waiters", "edges", "send", "stop_of")

    def __init__(self, edges: Callable[[], Iterable[Edge]], *, stop_of: Cell | None = None) -> None:
        self.edges = edges
        self.stop_of = stop_of
        """The actor whose termination ends the wait, if that is its purpose."""
        self.send: BlockedSend | None = None
        """The send that waits, if this is one."""
        self._waiters: Sequence[Waiter] = ()

    def __enter__(self) -> Self:
        actor = current_cell()
        if (READERS_IN_USE and current_reader() is not None) or (actor is not None and actor.calls is not None):
            self._waiters = call_waits.blocked_waiters(actor, current_task())
        elif actor is not None and must_await(actor, current_task()):
            self._waiters = (actor,)
        else:
            return self
        for waiter in self._waiters:
            waits = _waits_of(waiter)
            waits.tracked = waits.tracked or {}
            waits.tracked[self] = None
        try:
            if self._waiters and (edges := list(self.edges())):
                for waiter in self._waiters:
                    check_wait(waiter, edges)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for waiter in self._waiters:
            if waiter.waits is not None and waiter.waits.tracked is not None:
                del waiter.waits.tracked[self]


@contextmanager
def waiting_for_cleanup(waiter: Cell, roots: Collection[Cell]) -> Generator[None]:
    """Add the running actor's wait for `roots` and their descendants to the graph. Never raises `AskCycle`."""
    if not roots or not must_await(waiter, current_task()):
        yield
        return
    awaited: dict[Cell, None] = {}
    with TrackedWait(lambda: _cleanup_edges(awaited)):
        awaited.update(dict.fromkeys(roots))  # only now, so that entering has found no cycle
        for cell in _cleaning_up(awaited):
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
    return [(cell,) for cell in _cleaning_up(roots)]


def _cleaning_up(roots: Collection[Cell]) -> list[Cell]:
    """Return the actors in these subtrees whose waits no supervisor's timeout or kill will end."""
    here = current_cell()
    if here is not None and _is_shielded(here) and any(cell in roots for cell in here.lineage()):
        return [here]  # This is the actor being checked, so the others make no difference.
    return [cell for root in roots for cell in root.subtree() if _is_shielded(cell)]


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
            if cell.calls is not None:
                edges += call_waits.ending_edges(cell.calls)
            if cell.children is not None:
                todo.extend(child for child in cell.children.names.values() if child.namespace.supervisor is None)
    return edges


def check_wait(waiter: Waiter, edges: list[Edge]) -> None:
    """Raise `AskCycle` if one of the new `edges` cannot end while `waiter` is blocked."""
    target = edges[0][0] if len(edges) == 1 == len(edges[0]) else None
    if target is None or not _is_actor(target) or _may_form_cycle(waiter, target):
        _search(waiter, edges)


def _search(waiter: Waiter, edges: list[Edge]) -> None:
    graph: dict[Node, list[Edge]] = {waiter: edges}
    came_from: dict[Node, Node] = {}
    todo: list[Node] = [waiter]
    while todo:
        cell = todo.pop()
        for edge in graph[cell]:
            for target in edge:
                came_from.setdefault(target, cell)
                if target not in graph:
                    graph[target] = _edges_of(target)
                    todo.append(target)
    if waiter in came_from and waiter in _deadlocked(graph):
        path: list[Node] = [waiter, came_from[waiter]]
        while path[-1] is not waiter:
            path.append(came_from[path[-1]])
        raise _cycle_error(path[::-1])


def _cycle_error(cycle: list[Node]) -> AskCycle:
    if all(map(_is_actor, cycle)):
        return AskCycle(tuple(map(_name_of, cycle)))
    names = [name for name, _ in groupby(map(_name_of, cycle))]  # An actor, its call and its stream have one name.
    error = AskCycle(tuple(names * 2 if len(names) == 1 else names))
    error.remedy_ = call_waits.remedy_for(cycle)
    return error


def _may_form_cycle(waiter: Waiter, target: Cell) -> bool:
    """Return False if `target` certainly does not wait for `waiter`, directly or through other actors."""
    if target is waiter or target.awaits_decision:
        return True
    waits = target.waits
    if target.calls is None and (waits is None or not (waits.asks or waits.tracked)):
        return False  # the usual case: it waits for nothing
    steps = _BACKWARD_STEPS + (0 if waits is None else len(waits.asks))
    todo = _held_up_by(waiter)
    while todo:  # The limit on the steps also ends a walk around a cycle of deferred asks.
        cell = todo.pop()
        if cell is target or _may_have_other_waiters(cell):
            return True
        if cell.blocking_asks:
            steps -= len(cell.blocking_asks)
            if steps < 0:
                return True
            todo += actors_blocked_by(cell)
    return False


def _may_have_other_waiters(cell: Cell) -> bool:
    """Return whether an edge that is not an ask may lead to `cell`."""
    box = cell.mailbox
    # A send, directly or through a router, and a wait for a start or restart.
    may_block_senders = not box.is_available or bool(box.waiting or (box.methods and box.methods.full))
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


def _name_of(node: Node) -> str:
    if not _is_actor(node):
        return call_waits.name_of_node(node)
    target: object = node.target
    return target.public_name_ if isinstance(target, PubliclyNamed) else node.path


def _edges_of(node: Node) -> list[Edge]:
    if not _is_actor(node):
        return call_waits.stream_edges(node) + _wait_edges(getattr(node, "waits", None))
    if node.awaits_decision and node.namespace.cell is not None:
        return [(node.namespace.cell,)]  # only its supervisor can restart it
    edges = [] if node.calls is None else call_waits.actor_edges(node.calls)
    if node.mailbox.waiter is not None or (node.scope is not None and node.scope.cancel_called):
        return edges
    return edges + _wait_edges(node.waits)


def _wait_edges(waits: BlockingWaits | None) -> list[Edge]:
    if waits is None:
        return []
    edges: list[Edge] = []
    for ask, streams_before in waits.asks.items():
        if ask.done or ask.abandoned:
            continue
        if ask.cell.calls is not None:
            edges += call_waits.ask_edges(ask, streams_before)
        elif not ask.deferred:  # An actor that deferred its reply can send it from another task.
            edges.append((ask.cell,))
    for wait in waits.tracked or ():
        edges.extend(wait.edges())
    return edges


def _deadlocked(graph: dict[Node, list[Edge]]) -> set[Node]:
    """Remove nodes that can make progress, until only those that cannot are left."""
    blocked = set(graph)
    while True:
        before = len(blocked)
        for cell, edges in reversed(graph.items()):
            if not any(blocked.issuperset(edge) for edge in edges):
                blocked.discard(cell)
        if len(blocked) == before:
            return blocked
