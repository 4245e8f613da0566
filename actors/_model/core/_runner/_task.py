"""The entry point of an actor's task, and its loop over incarnations."""

from trio.lowlevel import cancel_shielded_checkpoint, current_task, disable_ki_protection, enable_ki_protection

from actors._model.core._current import CURRENT
from actors._model.core._ended import break_cycles
from actors._model.core._recovery import exit_with_failures, failed_in_handler, recovery_of
from actors._model.telemetry._tracing import clear_trace_context
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._cell_state import SupervisorDecision
lazy from actors._model.core._message import Exit

from ._cleanup import EXITS, end_calls, exit_failed_resources
from ._incarnation import run_incarnation
from ._restart import decide_after_stop_request, wait_for_supervisor
from ._termination import finish, publish_exit


def start_task(cell: Cell) -> None:
    """Start the task of an actor that is registered in its group."""
    cell.group.start_registered(cell, run, cell)


@enable_ki_protection
async def run(cell: Cell) -> None:
    """Run the actor until it has terminated.

    Ctrl-C can interrupt its incarnations and its hooks, which run the application's code. In the rest of its start and
    termination, it would leave children running or the exit unpublished, and the system would wait forever.
    """
    cell.task = task = current_task()
    if cell.runner == "dormant":
        # A copy would not do, because a handler may reset a variable with a token from an earlier one.
        cell.runner, task.context = "task", cell.vars
        await cancel_shielded_checkpoint()  # The next step runs in that context.
    elif cell.runner == "task":  # It was dormant, and this is a copy of its context.
        cell.vars = task.context
    else:
        cell.runner, cell.vars = "task", task.context
        CURRENT.set(cell)
        clear_trace_context()
    exit_ = EXITS["kill"]  # It remains so if the task itself is cancelled.
    is_interrupted = True
    try:
        try:
            # The loop is not in a helper, because each coroutine above the body costs time at every wakeup.
            following: Exit | SupervisorDecision = "restart"
            while isinstance(following, str):
                following = await _decide_what_follows(cell, await run_incarnation(cell, following == "restart"))
            exit_ = following
        finally:
            exit_ = await finish(cell, exit_)  # noqa: ASYNC102 (`finish` shields its waits)
        is_interrupted = False
    finally:
        publish_exit(cell, exit_, is_interrupted)
        break_cycles(cell)


@disable_ki_protection
async def _decide_what_follows(cell: Cell, exit_: Exit) -> Exit | SupervisorDecision:
    """Return "restart" or "resume" if another incarnation follows the one that has ended, or else the actor's exit."""
    if cell.calls is not None:
        await end_calls(cell)
        exit_ = exit_with_failures(cell, exit_)
    if cell.resources is not None and cell.resources.has_failed:
        await exit_failed_resources(cell)
        exit_ = exit_with_failures(cell, exit_)
    if cell.supervisor is None or not cell.is_ready:  # The spawner gets the failure of a first start.
        return exit_

    has_crashed = exit_.failed
    if has_crashed and cell.remote_supervisor is None:
        recovery_of(cell).restart_log.crashed(cell, in_handler=failed_in_handler(cell))
    if cell.remote_supervisor is not None:
        decision, exit_ = await cell.remote_supervisor.decide(exit_)
    elif cell.stop_requested:
        decision, exit_ = await decide_after_stop_request(cell, exit_)
    else:
        decision, exit_ = await wait_for_supervisor(cell, exit_)
    if decision != "end":
        return decision  # The exit must not outlive this call, because its traceback refers to the crashed instance.
    # A stop that replaces the restart also replaces the exit, but a transaction must still roll back
    # (`test_transaction_rolls_back_if_a_stop_replaces_the_restart_after_a_crash`).
    if has_crashed and cell.resources is not None:
        cell.resources.is_interrupted = True
    return exit_
