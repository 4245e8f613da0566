"""The steps that end an instance, whether a restart or the termination follows."""

import logging
from typing import Any, Final

import trio
from trio.lowlevel import cancel_shielded_checkpoint, checkpoint_if_cancelled

from actors._errors import ActorCrashed
from actors._model.core._blocking import wait_for_calls
from actors._model.core._deadlock import waiting_for_cleanup
from actors._model.core._message import Exit
from actors._model.core._open_scopes import ScopeGuard
from actors._model.core._recovery import cleanup_timed_out, exit_with_failures
from actors._model.mailbox._envelopes import INLINE
from lifecycle._util._callables import resolved
from lifecycle._util._exceptions import with_ordinary_errors
lazy from actors._model.core._actor import Actor
lazy from actors._model.core._cell import Cell
lazy from lifecycle import StopMode, TaskGroup

from ._old_children import finish_told_messages, must_wait_for_children

EXITS: Final = {"drain": Exit("drained"), "stop": Exit("stopped"), "kill": Exit("killed")}
FINISHED: Final = Exit("finished")


def discard_current(cell: Cell, cause: Exception | None = None) -> None:
    """Discard the message whose handler was cancelled. `cause` is given if a restart cancelled it."""
    item = cell.current
    if item is None:
        return
    cell.clear_current()
    message, sender, ask = item
    if sender is not INLINE:
        if cause is not None and ask is not None:
            ask.fail(ActorCrashed(cell.path, message, cause))
        cell.discard(item, "killed", is_started=True)


async def end_calls(cell: Cell) -> None:
    """Cancel the concurrent calls of an incarnation that is over, and wait for them, even under cancellation."""
    if cell.calls is not None and cell.calls.slots is not None:
        await cell.calls.slots.close()


async def end_children(cell: Cell, child_group: TaskGroup, mode: StopMode) -> None:
    """Stop the children and wait for them, even under cancellation: a parent never terminates first."""
    skips_yields = cell.system.slice.skips_yields
    had_children = child_group.task_count > 0
    try:
        if cell.as_supervisor is not None:
            await cell.as_supervisor.end_children_(mode)
            mode = "kill"  # Whatever is left has had its time.
        child_group.close(mode)
        if child_group.over and skips_yields:
            await checkpoint_if_cancelled()
        else:
            await child_group.wait_over()
        if had_children and skips_yields:
            # An idle watcher gets their last messages before this actor's termination notice.
            await cancel_shielded_checkpoint()
    except BaseException:
        child_group.close("kill")
        with trio.CancelScope(shield=True):
            await child_group.wait_over()
        raise


async def kill_old_children(cell: Cell, exit_: Exit) -> Exit:
    """Kill the children and background tasks, so that none overlaps with the next incarnation.

    The children first finish their told messages. Those of a supervisor are kept, to restart with it. Returns `exit_`
    with any failures of the children.
    """
    children = cell.children
    if children is not None and children.task_group is not None and children.supervisor is None:
        if must_wait_for_children(cell, children.task_group):
            await finish_told_messages(cell, children.task_group)
        children.task_group.close("kill")  # first, so that only shielded waits are left to deadlock
        with waiting_for_cleanup(cell, cell.child_actors()):
            await end_children(cell, children.task_group, "kill")
        if cell.needs is not None:
            cell.needs.delegates = None
        cell.group.absorb(children.task_group)
        children.task_group = None
    return exit_with_failures(cell, exit_)


@trio.lowlevel.disable_ki_protection
async def call_hook(cell: Cell, instance: Actor[Any], name: str, argument: object) -> Exception | None:
    """Call a lifecycle hook in a shielded scope, and return its exception, if any."""
    if name not in instance.hooks_:
        return None
    # The blocking call of a background task often ends only when the hook tells it to.
    await wait_for_calls(cell, awaits_background=False)
    try:
        with cell.system.cleanup() as scope:
            cell.hook_scope = scope
            try:
                async with ScopeGuard(cell, f"{name}()"):
                    await resolved(getattr(instance, name)(argument))
            except (trio.Cancelled, BaseExceptionGroup) as raised:
                cell.system.count_interrupted_(cell, raised)
                raise
    except BaseException as exc:  # noqa: ASYNC103 (a cancellation is no Exception)
        if not isinstance(exc := with_ordinary_errors(exc), Exception):
            raise
        cell.system.count_crash(cell, exc)
        return exc  # noqa: ASYNC104
    finally:
        cell.hook_scope = None
    if scope.cancelled_caught and trio.current_time() >= scope.deadline:
        cleanup_timed_out(cell, name)
    elif scope.cancelled_caught:
        text = "was cancelled in %s(), because a context manager around it cancelled its block"
        cell.system.log_(cell, logging.WARNING, text, name)
    return None


async def exit_failed_resources(cell: Cell) -> None:
    """Unwind the instance as far as a context manager that has cancelled its block, to learn its exception."""
    if cell.resources is not None and cell.resources.has_failed:
        await end_calls(cell)
        await kill_old_children(cell, FINISHED)
        await cell.resources.exit_failed()


async def exit_resources(cell: Cell, exit_: Exit) -> None:
    """Exit the context managers of the instance, and record their exceptions in `cell.failures`."""
    if cell.resources is not None:
        await cell.resources.exit_all(exit_)
        cell.resources = None
