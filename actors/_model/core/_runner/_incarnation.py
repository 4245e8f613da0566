"""Run one incarnation of an actor, and turn the way in which its body has ended into an `Exit`."""

import trio

from actors._errors import ActorError, NoReply
from actors._model.core._blocking import blocks_messages
from actors._model.core._dispatch import bind
from actors._model.core._inline import raise_inline_error
from actors._model.core._recovery import crashed, fail_incarnation, recovery_of, work_interrupted
from actors._model.mailbox._envelopes import is_abandoned, uncharge
from actors._model.stopping._progress import limit_start
from lifecycle._util._exceptions import split_failure
from lifecycle._util._restarts import note_restart
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._message import Exit

from ._cleanup import EXITS, FINISHED, discard_current, exit_failed_resources


@trio.lowlevel.disable_ki_protection
async def run_incarnation(cell: Cell, fresh: bool) -> Exit:
    """Run the body and return its exit. Only cancellations and requests to stop the program propagate.

    `fresh` is False if the previous instance resumes.

    The body is awaited here and not in a helper. Each further coroutine between the task and the body would cost memory
    in every idle actor, and time at every wakeup.
    """
    _record_start(cell, fresh)
    try:
        needs_scope = _prepare_body(cell, fresh)
        while True:
            _reset_signal(cell)

            # Synchronous handlers have nothing to cancel, so an actor saves the cost of a cancel scope for as long as
            # it can. Its loop returns with `needs_scope` before the first async handler.
            if not needs_scope and not cell.body.may_await_on_entry(cell, fresh):
                if cell.ending != "kill":
                    await cell.body.run(cell, fresh)
                if cell.signal != "needs_scope":
                    return _exit_after_return(cell)
                needs_scope = True
                fresh = False
                continue

            # One scope serves all messages, until it is cancelled.
            with trio.CancelScope() as cell.scope:
                if cell.ending != "kill" and not cell.failures:
                    try:
                        await cell.body.run(cell, fresh)
                    except BaseException as raised:
                        _record_interruption(cell, raised)
                        raise
                    return _exit_after_return(cell)
            cell.scope = None

            # The scope was cancelled, or the body never ran. Find out why.
            raise_inline_error(cell)
            if cell.failures:  # A child, a call, a background task or a context manager has failed.
                await exit_failed_resources(cell)
                return fail_incarnation(cell)
            if cell.ending == "kill" or cell.signal != "abandoned":
                return _exit_after_cancellation(cell)
            # Only a caller has given up on its request, so the same instance continues.
            fresh = False
            if cell.current is not None:
                cell.skip(cell.current)
                cell.clear_current()
    except Exception as exc:
        return crashed(cell, exc)
    except trio.Cancelled:
        raise
    except BaseException as exc:
        # A group can mix failures with cancellations or a `KeyboardInterrupt`, which must still propagate.
        failure, rest = split_failure(exc)
        if failure is None:
            raise
        exit_ = crashed(cell, failure)
        if rest is not None:
            raise rest from None
        return exit_
    finally:
        cell.scope = None
        if cell.inline_error is not None:  # An inline handler raised, and the loop was cancelled before it saw that.
            fault = cell.inline_error
            cell.inline_error = None
            crashed(cell, fault)


def _record_start(cell: Cell, fresh: bool) -> None:
    if cell.supervision == "decided":
        cell.supervision = "undecided"
    if cell.state == "restarting":
        cell.enter("starting")
        if fresh:
            note_restart()
        # It restarts only to finish a drain, which must not wait for a lock forever.
        if cell.stop_requested or cell.mailbox.is_gated:
            limit_start(cell)
    if cell.state == "starting":
        cell.system.starts_.add(cell)


def _prepare_body(cell: Cell, fresh: bool) -> bool:
    """Create or rebind the instance. Return whether the first message is already known to need a cancel scope."""
    if cell.inline_error is not None:  # The factory or a handler has failed before the actor had a task.
        raise_inline_error(cell)
    if fresh and cell.target is None:  # Otherwise the spawner has created the instance.
        cell.failures = None
        cell.body.begin(cell)
        if cell.system.census is not None:
            cell.system.census.begun(cell)
    elif not fresh and cell.target is not None:
        bind(cell, cell.target)  # The crash has disabled inline dispatch.
    if cell.mailbox.data and cell.system.slice.skips_yields:  # This saves leaving the loop to open the scope.
        first_message = cell.mailbox.data[0][0]
        return type(first_message) in cell.async_handlers
    return False


def _reset_signal(cell: Cell) -> None:
    """Prepare to enter the message loop. Only a request to leave, and a wait for a call or lane call, carry over."""
    if cell.calls is not None and cell.calls.slots is not None and not cell.failures:
        cell.signal = "blocked"
    elif cell.supervision == "halting" or cell.failures:
        cell.signal = "leave"
    elif cell.system.abandoned_calls_ and blocks_messages(cell):
        cell.signal = "blocked"
    else:
        cell.signal = None


def _record_interruption(cell: Cell, raised: BaseException) -> None:
    """Record that the body ends with an exception, which may be Tenure's own cancellation of unfinished work."""
    if issubclass(type(raised), trio.Cancelled | BaseExceptionGroup):
        cell.system.count_interrupted_(cell, raised)
    assert cell.scope is not None
    if cell.scope.cancel_called and _is_ended_at_work(cell):
        work_interrupted(cell)


def _is_ended_at_work(cell: Cell) -> bool:
    """Return whether a kill or restart ends the body in its start, in a handler, or in the code after its inbox."""
    is_ended_by_force = cell.ending == "kill" or cell.halting
    if cell.body.interrupt_on_stop or not is_ended_by_force:
        return False
    item = cell.current
    if item is None:
        return cell.state == "starting" or cell.instance == "inbox_ended"
    was_cancelled_anyway = is_abandoned(item) and cell.body.may_interrupt(cell, item[0])
    return not was_cancelled_anyway


def _exit_after_cancellation(cell: Cell) -> Exit:
    """Return the exit of a body that a stop request or a forced restart has cancelled."""
    if cell.resources is not None:  # Their own block was cancelled, whatever it was doing.
        cell.resources.is_interrupted = True
    is_restarting = cell.halting and cell.ending is None
    discard_current(cell, recovery_of(cell).cause if is_restarting else None)
    return _exit_after_return(cell)


def _exit_after_return(cell: Cell) -> Exit:
    """Return the exit of a body that returned, or was cancelled without an error."""
    item = cell.current
    if item is not None:  # A function actor has left its loop in the middle of a message.
        cell.clear_current()
        cell.handled += 1
        uncharge(item)
        message, _, ask = item
        if ask is not None:
            ask.fail(NoReply(cell.path, message))
    if cell.failures:
        return fail_incarnation(cell)
    if cell.mailbox.is_gated and _has_finished_for_good(cell):
        cell.drain_for_shutdown()  # It may have seen `context.stopping`, so its children must drain too.
    if cell.ending is not None:
        return EXITS[cell.ending]
    if cell.halting:
        return EXITS["stop"]
    if not cell.has_instance:
        raise ActorError(
            f"Actor {cell.path} returned before it was ready. Read the inbox (async for message in inbox) or call "
            "inbox.ready(). To run a plain Trio task, use context.start_soon() in an actor."
        )
    return FINISHED


def _has_finished_for_good(cell: Cell) -> bool:
    """Return whether a body has returned by itself in a shutdown, and no message can restart it."""
    if cell.ending is not None or not cell.has_instance or cell.halting:
        return False
    if (supervisor := cell.supervisor) is None:
        return True
    is_permanent = supervisor.is_draining_ and supervisor.restart_of(cell) == "permanent"
    return not (cell.backlog() or (is_permanent and cell.child_group is None))
