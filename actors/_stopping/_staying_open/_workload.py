"""Classify the actors of a shutdown: the work that each has left, and whether it can stay open."""

from __future__ import annotations

from typing import TYPE_CHECKING, Never

from actors._core._body import inbox_protocol
from actors._stopping._origin import running_jobs

from ._policy import Workload

if TYPE_CHECKING:
    from actors._core._cell import Cell


# -- work


def unfinished_work(cell: Cell) -> int:
    """Return the number of the actor's messages and jobs that a drain lets it finish.

    A running hook or background task is not work, so no actor stays open for it.
    """
    if cell.exit is not None or cell.body.interrupt_on_stop:
        return 0
    running = running_jobs(cell) or int(cell.current is not None)
    return cell.mailbox.depth + running


def sample_workload(cell: Cell) -> Workload:
    """Describe the actor's work for `StayOpenPolicy`."""
    if cell.exit is not None:
        return Workload(cell.handled, 0)
    # An actor that stashes requests until it is connected still has to answer them
    # (`test_stashed_messages_count_as_work`).
    stashed = 0 if cell.deferred is None else len(cell.deferred.stashed)
    postponed = len(cell.mailbox.waiting or ()) + stashed
    if cell.waits is None:
        return Workload(cell.handled, unfinished_work(cell), postponed, cell.current)

    asks = cell.waits.asks
    awaits_only_deferred_replies = all(ask.deferred and not ask.done for ask in asks)
    deferred_reply = next(iter(asks), None) if awaits_only_deferred_replies else None
    awaited_actors = [wait.stop_of for wait in cell.waits.tracked or () if wait.stop_of is not None]
    awaits_stop = any(_is_left_to_the_shutdown(other, cell) for other in awaited_actors)
    return Workload(cell.handled, unfinished_work(cell), postponed, cell.current, deferred_reply, awaits_stop)


def _is_left_to_the_shutdown(awaited: Cell, waiter: Cell) -> bool:
    """Return whether only the shutdown will stop an actor for whose end a handler of `waiter` waits.

    If that handler counted as work, the awaited actor would stay open for it, and each would wait for the other
    (`test_handler_that_waits_for_a_stop_does_not_delay_it`).
    """
    is_being_stopped = awaited.stop_origin == "external"
    # A handler that waits for its own child has delegated its work to it
    # (`test_handler_that_waits_for_its_own_child_is_still_work`).
    is_descendant = waiter in awaited.lineage()
    return not (is_being_stopped or is_descendant)


# -- kinds of actors


def can_stay_open(cell: Cell) -> bool:
    """Return whether this is an application's actor that can still handle messages."""
    has_left_its_loop = cell.state == "stopping" or cell.instance == "inbox_ended"
    if has_left_its_loop or stops_by_own_rules(cell):
        return False
    if cell.reads_own_inbox:
        return not _declares_no_messages(cell)
    return bool(cell.sync_handlers or cell.async_handlers or cell.behaviors)


def stops_by_own_rules(cell: Cell) -> bool:
    """Return whether this is a supervisor, a worker, a schedule or another part of Tenure."""
    if cell.body.interrupt_on_stop or takes_jobs(cell):
        return True
    if cell.as_supervisor is not None:  # A supervisor that stayed open would restart no child.
        return True
    instance = cell.target  # If a factory made the actor, only the instance has the settings of its class.
    return instance is not None and (instance.interrupt_on_stop_ or not instance.may_stay_open_())


def _declares_no_messages(cell: Cell) -> bool:
    """Return whether the actor takes an `Inbox[Never]`, which it can read only to wait for the stop."""
    if cell.accepts is not None:
        return False
    function = cell.body.factory if cell.target is None else cell.target
    return inbox_protocol(function) is Never


def takes_jobs(cell: Cell) -> bool:
    """Return whether this is a worker or a schedule, whose work does not come through its mailbox."""
    is_worker = cell.activities is not None
    return is_worker or (cell.target is not None and cell.target.active_runs_() is not None)


def only_waits_for_stop(cell: Cell) -> bool:
    """Return whether an actor without work is a function that does not wait for messages either, such as a poller."""
    if not cell.reads_own_inbox or cell.state != "running":
        return False
    waits_for_message = cell.mailbox.waiter is not None and can_stay_open(cell)
    return not waits_for_message


def delays_another_stop(cell: Cell) -> bool:
    """Return whether the stop of another actor must wait until this one has stopped.

    That other actor is one in its `needs=`, or an earlier sibling under its supervisor. Ancestors that only wait for
    their children to end do not count.
    """
    if cell.needs is not None and (cell.needs.needed or cell.needs.delegate_of is not None):
        return True
    if cell.is_temporary:  # See `OpenActors._scope_of_temporary_child`.
        return False
    return cell.supervisor is not None and cell.supervisor.has_children_to_stop_


def outermost_waiting_supervisor(cell: Cell) -> Cell | None:
    """Return the highest supervisor above a stopping actor that will stop other children only after it."""
    found = None
    for ancestor in cell.lineage():
        if ancestor.supervisor is not None and ancestor.supervisor.has_children_to_stop_:
            found = ancestor.namespace.cell
    return found
