"""Let the children of an instance that has ended finish their told messages, whose senders would not learn of a loss.

1. The children stay open until none has such a message from another actor, because one may still need another.
2. They drain, so that they also finish what they have buffered or sent to themselves.

Each phase ends when it makes no progress. The caller then kills what is left. Meanwhile, the parent's mailbox discards
the results of the old instance's work; see `is_old_result`.

Rejected: Keeping the children for the next instance. That creates its own, so a key would have two actors.
"""

from collections.abc import Callable, Iterator
from typing import Final

import trio

import lifecycle
from actors._model.core._deadlock import actors_blocked_by, waiting_for_cleanup
from actors._model.core._namespace import children_of
from actors._model.core._recovery import work_interrupted
from actors._model.mailbox._envelopes import MessageEnvelope, is_loss
from actors._model.stopping._progress import ProgressMonitor, policy_of
from actors._model.stopping._work import stops_own_children
lazy from actors._model.core._cell import Cell
lazy from lifecycle import TaskGroup

FIRST_POLL: Final = 0.001
LONGEST_POLL: Final = 0.25
"""Seconds between checks, which double so that neither a short backlog delays a restart nor a long one costs much."""


def must_wait_for_children(cell: Cell, group: TaskGroup) -> bool:
    """Return whether the children in `group` have told messages that they may finish."""
    is_ordinary_parent = cell.as_supervisor is None and not stops_own_children(cell)
    return is_ordinary_parent and _may_wait(cell, group) and any(map(_has_told_message, _below(cell)))


async def finish_told_messages(cell: Cell, group: TaskGroup) -> None:
    """Wait for the children in `group` while they make progress."""
    _end_own_tasks(cell, group)
    cell.mailbox.discard_old_results()
    try:
        with waiting_for_cleanup(cell, cell.child_actors()):
            stuck = await _wait_while_progress(cell, group, lambda: any(map(_has_message_of_another, _below(cell))))
            _kill(cell, stuck, "makes no progress")
            if _may_wait(cell, group):
                group.close("drain")
                _kill(cell, await _wait_while_progress(cell, group, lambda: not group.over), "makes no progress")
    finally:
        cell.mailbox.accept_results()
    if cell.stop_requested and cell.ending != "drain":
        cell.supervision = "decided"  # Only this wait has kept the supervisor from handling the crash.


def _may_wait(cell: Cell, group: TaskGroup) -> bool:
    """Return False after a request to stop or kill, and if a context manager has failed, as a lost lock does."""
    has_failed_manager = cell.resources is not None and cell.resources.has_failed
    return cell.ending in (None, "drain") and not group.killed and not has_failed_manager


def _below(cell: Cell) -> list[Cell]:
    return cell.subtree()[1:]


def _told_messages(cell: Cell) -> Iterator[MessageEnvelope]:
    if cell.ending != "kill":
        for items in (cell.handling(), cell.unread()):
            yield from (item for item in items if item[2] is None and is_loss(item))


def _has_told_message(cell: Cell) -> bool:
    return any(_told_messages(cell))


def _has_message_of_another(cell: Cell) -> bool:
    """An actor's messages to itself may be an endless loop, which only a drain ends."""
    return any(sender is not cell for _, sender, _ in _told_messages(cell))


def _end_own_tasks(cell: Cell, group: TaskGroup) -> None:
    """Cancel the code of the old instance, whose state may be broken. The children may still need its lanes."""
    cell.system.timers.cancel_all(cell)
    if children_of(cell).services:
        work_interrupted(cell)
    for task in group.records():
        serves_lane = task.kind == "blocking" and not isinstance(task, lifecycle.DedicatedThread)
        if task.kind != "actor" and not serves_lane:
            task.request_stop("kill")


async def _wait_while_progress(cell: Cell, group: TaskGroup, has_work: Callable[[], bool]) -> list[Cell]:
    """Wait until `has_work` is false, or the descendants stall. Return those that have then handled nothing lately."""
    now = trio.current_time()
    timeout, delay = policy_of(cell, now).stall_timeout, FIRST_POLL
    monitor, handled = ProgressMonitor(_below(cell), now), dict["Cell", int]()
    while _may_wait(cell, group):
        askers = [asker for asker in actors_blocked_by(cell) if cell in asker.lineage()]
        _kill(cell, askers, "waits for a reply from it")
        if not has_work():
            break
        monitor.poll(now)
        if monitor.progressed == now:
            handled = {each: each.handled for each in _below(cell)}
        elif now >= monitor.progressed + timeout:
            return [each for each in _below(cell) if _has_told_message(each) and handled.get(each) == each.handled]
        with trio.move_on_at(min(now + delay, monitor.progressed + timeout)):
            await group.wait_over()
        now, delay = trio.current_time(), min(2 * delay, LONGEST_POLL)
    return []


def _kill(parent: Cell, cells: list[Cell], why: str) -> None:
    for each in cells:
        if lost := sum(1 for _ in _told_messages(each)):
            text = "Actor %s loses its messages (%d), because %s has crashed or restarts, and it %s"
            parent.system.warnings_.warning(f"{parent.path} kills", text, each.path, lost, parent.path, why)
        each.end("kill")
