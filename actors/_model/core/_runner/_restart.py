"""Decide what follows an incarnation of a supervised actor, and clean up before a restart.

Normally the actor reports its exit to the supervisor, and waits for a decision. A supervisor that is stopping handles
no messages, though, and an actor that crashes during a drain still has accepted messages to process. Such an actor
consults the supervisor's policy from its own task, and restarts without its siblings.

The functions return a decision, which is "restart", "resume" or "end", and the exit that counts if the actor ends.
"""

import trio

from actors._model.core._blocking import wait_for_calls
from actors._model.core._recovery import is_restart_decided, recovery_of, wait_decision
from actors._model.mailbox._queue import NO_HANDLERS
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._cell_state import SupervisorDecision
lazy from actors._model.core._child_supervisor import ChildSupervisor
lazy from actors._model.core._message import Exit

from ._cleanup import EXITS, call_hook, exit_resources, kill_old_children


def _supervisor_of(cell: Cell) -> ChildSupervisor:
    """Return the supervisor. Do not keep it across an await: it is another instance after its own restart."""
    assert cell.supervisor is not None
    return cell.supervisor


# -- with a running supervisor


async def wait_for_supervisor(cell: Cell, exit_: Exit) -> tuple[SupervisorDecision, Exit]:
    """Wait for the supervisor's decision about an ended incarnation, and clean it up if a restart follows."""
    if not _supervisor_of(cell).may_resume(cell, exit_):  # Otherwise the instance may still need them.
        cell.system.timers.cancel_all(cell)
        exit_ = await kill_old_children(cell, exit_)

    supervisor_knows = cell.halting  # It has ended this incarnation itself.
    decided_failures = 0  # A child can add another failure during the wait, which the decision does not cover.
    # A group restart takes two decisions: "clear" when the supervisor halts the group, and later "restart".
    while not cell.stop_requested and not _supervisor_of(cell).is_draining_:
        decided_failures = len(cell.failures or ())
        decision = _acknowledge_halt(cell)
        if decision is None:
            cell.enter("restarting")
            recovery_of(cell).decision = None
            if not supervisor_knows:
                supervisor_knows = True
                _supervisor_of(cell).child_down(cell, exit_)
            decision = await wait_decision(cell)

        if decision == "forget":
            return "end", exit_
        if decision == "end" or _is_drain_overruled(cell):
            break
        if decision == "resume":
            cell.failures = (cell.failures or [])[decided_failures:]
            return "resume", exit_
        exit_ = await discard_instance(cell, exit_)
        if cell.ending is not None:
            break
        # "restart" may have followed "clear" during the cleanup, and another group restart may have begun since.
        if recovery_of(cell).decision == "restart" and not cell.halting:
            return "restart", exit_

    # The actor or its supervisor was asked to stop before the restart.
    if await _must_restart_to_drain(cell, exit_):
        return await _restart_to_drain(cell, exit_)
    if cell.ending is None or cell.supervision != "decided":
        return "end", exit_  # Keep a failure that the supervisor has not handled.
    cell.failures = (cell.failures or [])[decided_failures:]
    return "end", EXITS[cell.ending]


def _acknowledge_halt(cell: Cell) -> SupervisorDecision | None:
    """Return "clear" if the supervisor ended this incarnation in order to restart it, otherwise None."""
    if not cell.halting:
        return None
    cell.supervision = "decided"
    cell.enter("restarting")
    recovery_of(cell).decision = "clear"
    return "clear"


# -- during a drain


async def decide_after_stop_request(cell: Cell, exit_: Exit) -> tuple[SupervisorDecision, Exit]:
    """Decide what follows an incarnation that ended after a request to stop. Only a drain can need a restart."""
    if not cell.is_draining:
        return "end", exit_
    if cell.instance == "inbox_ended" and not cell.backlog():
        # A function may fail in the final write after its loop. A restart could only hide that
        # (`test_failure_after_the_inbox_is_reported_and_not_restarted`).
        return "end", exit_
    is_halted_with_backlog = cell.halting and cell.backlog() > 0
    is_key_with_backlog = _supervisor_of(cell).restarts_for_messages_ and exit_.kind != "killed" and cell.backlog() > 0
    if cell.as_supervisor is None and (exit_.failed or is_halted_with_backlog or is_key_with_backlog):
        _detach_from_supervisor(cell, exit_)
        return await _restart_to_drain(cell, exit_)
    return "end", exit_


def _detach_from_supervisor(cell: Cell, exit_: Exit) -> None:
    """Stop waiting for the supervisor, which processes no messages during a shutdown."""
    if cell.halting:
        # The supervisor has ordered this exit, unless the actor crashed before it could obey.
        is_as_ordered = is_restart_decided(cell) or not exit_.failed
        cell.supervision = "decided" if is_as_ordered else "undecided"
    cell.enter("restarting")
    recovery_of(cell).decision = "end"
    cell.mailbox.inline = NO_HANDLERS
    cell.changed()


async def _must_restart_to_drain(cell: Cell, exit_: Exit) -> bool:
    """Return whether an actor that is down has work left. Waits as long as draining siblings may still send some."""
    _detach_from_supervisor(cell, exit_)
    if cell.as_supervisor is not None:
        # A nested supervisor stays down. Its children restart as they do in any drain, because a later sibling may need
        # one for its backlog (`test_child_of_a_supervisor_that_is_down_serves_a_later_sibling`).
        if not _is_drain_overruled(cell):
            cell.as_supervisor.begin_drain_()
        while not cell.stop_requested:
            await cell.mailbox.park()
        return False

    while not _is_drain_overruled(cell):
        if exit_.failed and cell.supervision == "undecided":
            return True  # The drain came before the decision, so this counts as a crash during the drain.
        if _is_needed_in_drain(cell):
            return True
        if cell.ending is not None and cell.mailbox.is_gated:  # It has stopped itself, and others may wait for that.
            break
        if cell.stop_requested:  # Its turn has come, so nothing more can arrive.
            break
        await cell.mailbox.park()
    return False


def _is_needed_in_drain(cell: Cell) -> bool:
    """Return whether anything waits for an actor that is down. An idle one is not restarted only to be stopped."""
    may_get_direct_calls = _supervisor_of(cell).is_in_use_ and not cell.stop_requested
    if may_get_direct_calls:
        return True
    has_blocked_senders = bool(cell.mailbox.waiting) and not cell.mailbox.has_space
    return cell.backlog() > 0 or recovery_of(cell).restart_waiters > 0 or has_blocked_senders


async def _restart_to_drain(cell: Cell, exit_: Exit) -> tuple[SupervisorDecision, Exit]:
    """Restart or resume the actor without its siblings, if the strategy and the shutdown deadline allow it."""
    if cell.supervision != "decided":
        decision = _supervisor_of(cell).while_draining(cell, exit_)
        if decision == "resume":
            cell.failures = None
        if decision != "restart":
            return decision, exit_
    exit_ = await kill_old_children(cell, exit_)

    # Each new request to stop cancels the wait. If that request is only another drain, the wait continues.
    while not _is_drain_overruled(cell):
        if recovery_of(cell).restart_at >= cell.group.deadline.work:
            return "end", exit_
        with trio.CancelScope() as cell.scope:
            await _supervisor_of(cell).wait_to_restart_(cell)
            break
    cell.scope = None

    if not _is_drain_overruled(cell):
        exit_ = await discard_instance(cell, exit_)
    if cell.ending is not None and _is_drain_overruled(cell):  # That can also happen during the cleanup.
        cell.failures = None
        return "end", EXITS[cell.ending]
    return "restart", exit_


def _is_drain_overruled(cell: Cell) -> bool:
    """Return whether a stop or kill from outside has made the queued messages irrelevant."""
    return cell.stop_requested and cell.ending != "drain"


# -- the cleanup before a restart


async def discard_instance(cell: Cell, exit_: Exit) -> Exit:
    """Clean up an ended incarnation before a restart. Calls the `restarting` hook at most once."""
    exit_ = await kill_old_children(cell, exit_)
    cell.failures = None
    _undo_own_stop(cell)
    instance = cell.original_instance
    cause = recovery_of(cell).cause if exit_.cause is None else exit_.cause
    if cell.deferred is not None:
        cell.deferred.fail_replies(cause)
    _cancel_timers_and_watches(cell)

    if cell.as_supervisor is not None:  # Also without an instance: another restart may have interrupted this.
        await cell.as_supervisor.halt_children_(cause)
    if cell.remote_instance is not None:
        await cell.remote_instance.discard(cause)
    if instance is not None and cell.has_instance:
        await call_hook(cell, instance, "restarting", cause)
    await exit_resources(cell, exit_)
    if cell in cell.system.abandoned_calls_:  # A thread of the old instance must not run beside the new one.
        await wait_for_calls(cell, awaits_background=True)
        del cell.system.abandoned_calls_[cell]

    cell.failures = None  # Like that of the hook, a manager's exception is logged and does not prevent the restart.
    _cancel_timers_and_watches(cell)  # The hook may have started some.
    cell.behaviors = None
    cell.instance = "discarded"
    cell.target = None
    return exit_


def _cancel_timers_and_watches(cell: Cell) -> None:
    """Leave nothing in the mailbox, now or later, that only the old instance expects."""
    cell.system.timers.cancel_all(cell)
    if cell.links is not None:
        cell.links.unwatch_all()
    if cell.deferred is not None:
        cell.deferred.unstash_all()  # first, because the stash may hold ticks and notices
    cell.mailbox.take_notices()
    cell.mailbox.remove_own_ticks()


def _undo_own_stop(cell: Cell) -> None:
    """Reopen the mailbox of an actor that has stopped itself, because the supervisor is restarting it."""
    if not cell.stop_requested and cell.ending is not None:
        cell.ending = None
        cell.stop_origin = None
        cell.mailbox.reopen()
