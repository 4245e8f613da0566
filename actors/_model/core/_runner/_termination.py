"""End an actor after its last incarnation, and tell everyone who depends on it.

`finish` takes these steps, in this order, because each one may use what the later ones end:

1. It closes the mailbox, and reports the messages that are left.
2. It stops the children and background tasks.
3. It calls the `stopping` hook.
4. It exits the context managers of `context.enter`.

`publish_exit` then makes the termination visible.
"""

from collections.abc import Awaitable

import trio

from actors._model.core._blocking import wait_for_calls
from actors._model.core._losses import SPAWN_REFUSED
from actors._model.core._recovery import (
    drain_failed,
    exit_with_failures,
    failed_in_handler,
    is_below_supervisor,
    note_failed_handler,
    recovery_of,
    refusing_ancestor,
)
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._cell_state import Shortfall
lazy from actors._model.core._message import Exit
lazy from lifecycle import Outcome, StopMode, TaskGroup

from ._cleanup import EXITS, call_hook, discard_current, end_calls, end_children, exit_resources
from ._old_children import finish_told_messages, must_wait_for_children


async def finish(cell: Cell, exit_: Exit) -> Exit:
    """Clean up the actor, and return its final exit. Runs even if the task is being cancelled."""
    if cell.calls is not None:
        await end_calls(cell)
    exit_ = stop_taking_messages(cell, exit_)
    has_ended_cleanly = exit_.kind not in ("failed", "killed")
    # A kill that comes while the children stop cuts their work short, although the actor's own exit was clean.
    is_killed_meanwhile = False
    try:
        if cell.children is not None and cell.children.task_group is not None:
            if exit_.failed:
                await _save_told_messages(cell, cell.children.task_group)
            is_killed_meanwhile = has_ended_cleanly  # That stands if the wait is cancelled.
            mode_without_request: StopMode = "stop" if has_ended_cleanly else "kill"
            await end_children(cell, cell.children.task_group, cell.ending or mode_without_request)
            is_killed_meanwhile = has_ended_cleanly and cell.ending == "kill"
    finally:
        if is_killed_meanwhile and _is_under_failed_manager(cell):
            # A leader that has lost its lock must not make its final writes
            # (`test_lost_claim_ends_the_work_of_a_stopping_leader`).
            exit_ = EXITS["kill"]
        exit_ = await _end_instance(cell, exit_, is_killed_meanwhile)  # noqa: ASYNC102 (shielded inside)
    return exit_


async def _save_told_messages(cell: Cell, children: TaskGroup) -> None:
    """Let the children of a crashed actor without a supervisor finish, if the program will survive the crash."""
    is_unsupervised_crash = cell.supervisor is None and cell.is_ready and cell.ending is None
    if is_unsupervised_crash and must_wait_for_children(cell, children) and is_below_supervisor(cell):
        _propagate_failures(cell)  # already now, or the parent would keep sending to the closed mailbox
        recovery_of(cell).propagated = len(cell.failures or ())
        await finish_told_messages(cell, children)


def stop_taking_messages(cell: Cell, exit_: Exit) -> Exit:
    """Close and empty the mailbox, and cancel the timers. Returns `exit_`, corrected if a drain is incomplete."""
    system = cell.system
    if cell.state != "running":
        system.starts_.remove(cell)
    if cell.recovery is not None:
        cell.recovery.restart_log.log_if_running(cell)
    cell.enter("stopping")
    system.shutdown_.note_change(cell)
    if cell.ending in (None, "drain"):  # A stop or kill was asked to discard the messages.
        exit_ = _report_undrained_messages(cell, exit_)

    box = cell.mailbox
    has_messages = cell.current or box.data or box.control or box.waiting or box.held
    if has_messages or cell.links or not box.closed:  # A request to stop has usually done all this.
        cell.close_mailbox()
        discard_current(cell)
        box.flush("stopped")
    if cell.deferred is not None:
        cell.deferred.discard_stash()
    system.timers.cancel_all(cell)
    return exit_


def _report_undrained_messages(cell: Cell, exit_: Exit) -> Exit:
    """Report the messages that a drain is about to discard. Return the exit, which is then not *drained*."""
    unprocessed = cell.backlog()
    if not unprocessed or not cell.is_ready or cell.body.interrupt_on_stop or not _was_expected_to_drain(cell, exit_):
        return exit_
    if exit_.kind != "killed":
        drain_failed(cell, unprocessed)
    return EXITS["stop"] if exit_.kind == "drained" else exit_


def _was_expected_to_drain(cell: Cell, exit_: Exit) -> bool:
    # Nobody else waits for a drain that the actor began itself, so its supervisor treats a crash like any other.
    has_crashed_in_own_drain = exit_.failed and not cell.stop_requested and cell.supervisor is not None
    if cell.ending == "drain" and not has_crashed_in_own_drain:
        return True
    if cell.supervisor is not None and cell.supervisor.is_draining_:  # Its turn has not come yet.
        return True
    # A child that feeds its stopping parent crashes on the refusal. The parent continues, so nothing else would report
    # what the child loses (`test_backlog_of_a_refused_child_is_reported`).
    return refusing_ancestor(cell) is not None and cell.system.is_shutting_down_


def _is_under_failed_manager(cell: Cell) -> bool:
    """Return whether a context manager of the actor or an ancestor has cancelled its block, as a lost lock does."""
    if not cell.system.has_failed_manager_:  # This saves walking up from each actor of a killed tree.
        return False
    return any(each.resources is not None and each.resources.has_failed for each in cell.lineage())


async def _end_instance(cell: Cell, exit_: Exit, is_killed_meanwhile: bool) -> Exit:
    """Call the `stopping` hook and exit the context managers. Each wait is shielded, up to the shutdown deadline."""
    if cell.resources is not None:
        cell.resources.is_interrupted |= is_killed_meanwhile
        await _await_final_cleanup(cell, cell.resources.exit_failed())  # The hook's reason includes its exception.
    if cell.failures:
        exit_ = exit_with_failures(cell, exit_)

    if cell.remote_instance is not None:
        await cell.remote_instance.terminate(exit_)
    instance = cell.original_instance
    if instance is not None and "stopping" in instance.hooks_ and cell.has_instance:
        failure = await call_hook(cell, instance, "stopping", exit_)
        if failure is not None:
            cell.failures = [*(cell.failures or ()), failure]
            cell.supervision = "undecided"  # The supervisor has only decided about an earlier failure.

    if cell.resources is not None:
        await _await_final_cleanup(cell, exit_resources(cell, exit_with_failures(cell, exit_)))
    if cell in cell.system.abandoned_calls_:
        await wait_for_calls(cell, awaits_background=_could_thread_do_harm(cell))
        del cell.system.abandoned_calls_[cell]
    return exit_


async def _await_final_cleanup(cell: Cell, cleanup: Awaitable[None]) -> None:
    """Await `cleanup`. If it adds a failure, record that the supervisor has only decided about earlier ones."""
    known = len(cell.failures or ())
    await cleanup
    if len(cell.failures or ()) > known:
        cell.supervision = "undecided"


def _could_thread_do_harm(cell: Cell) -> bool:
    """Return whether an ancestor would close a resource or restart while a thread of this actor is still running."""
    return any(
        each.resources is not None or each.must_end_incarnation or each.state == "restarting" for each in cell.lineage()
    )


# -- publishing the exit


def publish_exit(cell: Cell, exit_: Exit, is_interrupted: bool) -> None:
    """Record the termination and notify observers. Has no checkpoint, so no task sees a partial state.

    `is_interrupted` means that the actor's task has ended with a cancellation or a request to stop the program.
    """
    system = cell.system
    if cell.failures:
        exit_ = exit_with_failures(cell, exit_)
    has_failed_for_good = cell.supervisor is not None and exit_.failed and cell.is_ready
    if has_failed_for_good and not cell.is_awaited:
        system.failed_unseen(cell, exit_)
    cell.exit = exit_
    cell.enter("ended")

    _release_parts(cell)
    if cell.supervisor is not None:
        cell.supervisor.child_gone(cell)
    elif cell.failures and cell.is_ready:
        _propagate_failures(cell)
    _add_to_report(cell, exit_, is_interrupted)
    system.shutdown_.note_change(cell)
    cell.changed()


def _release_parts(cell: Cell) -> None:
    """Drop the instance, free the name, and notify callers, watchers and the actors in `needs=`."""
    system = cell.system
    cell.target = None
    if cell.children is not None:
        cell.children.supervisor = None
    if cell.recovery is not None:
        cell.recovery.cause = None
    cell.namespace.forget(cell)
    system.handled_by_ended_ += cell.handled
    if system.census is not None:
        system.census.ended(cell)
    if cell.deferred is not None:
        cell.deferred.discard_stash()
        cell.deferred.fail_replies(None)
    system.timers.cancel_all(cell)  # The `stopping` hook may have started one.
    if cell.links is not None:
        cell.links.ended()
    if cell.needs is not None:
        cell.needs.ended()
    cell.behaviors = None


def _propagate_failures(cell: Cell) -> None:
    """Fail the parent of an unsupervised actor, or the system, unless the parent's own refusal is the cause."""
    parent = cell.namespace.cell
    failures = (cell.failures or [])[0 if cell.recovery is None else cell.recovery.propagated :]
    if not failures:
        return
    if parent is not None and refusing_ancestor(cell) is parent:
        # The parent would lose its backlog, only because a child was feeding it
        # (`test_refusal_of_its_own_child_does_not_crash_the_parent`).
        return
    if _has_failed_to_spawn_in_shutdown(cell):
        if failed_in_handler(cell):
            cell.system.losses.record(cell, SPAWN_REFUSED)
        return
    cell.namespace.child_failed(failures)
    if parent is not None and failed_in_handler(cell):
        note_failed_handler(parent)


def _has_failed_to_spawn_in_shutdown(cell: Cell) -> bool:
    """Return whether `SystemStopped` is the only failure. It must not kill the actors that still have backlogs."""
    is_in_shutdown = cell.mailbox.is_gated and cell.supervisor is None and not cell.system.has_failed_
    return is_in_shutdown and bool(cell.failures) and all(map(cell.system.refused_, cell.failures or ()))


def _add_to_report(cell: Cell, exit_: Exit, is_interrupted: bool) -> None:
    """Count the actor's outcome in its task group, from which the shutdown report is made."""
    system = cell.system
    shortfall = None if cell.recovery is None else cell.recovery.shortfall
    was_cancelled = is_interrupted or shortfall == "cleanup_timed_out" or exit_.kind == "killed"
    is_late = was_cancelled and cell.group.deadline.is_past_work(trio.current_time())
    if not is_late and system.group.stop_requested:
        is_late = system.clock_() > system.group.deadline.end  # A blocking call delays the cancellation too.
    outcome = _outcome(cell, exit_, is_late, shortfall)
    cell.group.settle(cell, outcome, timed_out=is_late and outcome == "aborted", own=cell.child_group, end=exit_.kind)


def _outcome(cell: Cell, exit_: Exit, is_late: bool, shortfall: Shortfall | None) -> Outcome:
    """Return the outcome for the report. Only "completed" and "cancelled" are healthy."""
    has_lost_messages = shortfall == "messages_left"
    if exit_.failed and cell.is_ready:
        return _outcome_of_failure(cell, has_lost_messages)
    if has_lost_messages:
        return "failed"
    if is_late or shortfall == "cleanup_timed_out":
        return "aborted"
    return "cancelled" if exit_.kind == "killed" else "completed"


def _outcome_of_failure(cell: Cell, has_lost_messages: bool) -> Outcome:
    if refusing_ancestor(cell) is not None or _has_failed_to_spawn_in_shutdown(cell):
        # The failure does not propagate, so only a loss is unhealthy.
        return "failed" if has_lost_messages else "completed"
    if cell.supervisor is None:
        if cell.namespace.cell is None:
            return "panicked"
        # The failure propagates and is reported above, unless a supervisor handles it there.
        has_failed_to_stop = cell.is_drained_by_shutdown and is_below_supervisor(cell)
        return "failed" if has_lost_messages or has_failed_to_stop else "completed"
    is_handled = cell.supervision == "decided"
    return "completed" if is_handled and not has_lost_messages else "failed"
