"""Crashes and restarts: how a failure ends an incarnation, and how the actor and its supervisor agree on what follows.

An actor that is down waits in its own task until `decide` gives it a decision. `halt` brings a healthy actor down, for
a group restart or a manual one. The record of all this is a `Recovery`, which an actor has only after its first
failure, restart or unhealthy shutdown.
"""

from __future__ import annotations

import logging
from itertools import islice
from math import inf
from typing import Any, Final, final

import attrs
import trio

from actors._errors import ActorCrashed, ActorStopped, combine_failures
from actors._model.mailbox._envelopes import SystemEnvelope, uncharge
from actors._model.mailbox._queue import NO_HANDLERS
from lifecycle._util._error_observers import report_caught
from lifecycle._util._exception_tree import leaves, members, related
from lifecycle._util._exceptions import clear_locals
from lifecycle._util._text import MAX_LAST_ERROR, describe_error
from lifecycle._util._tracebacks import application_line

from ._losses import CRASHED, INTERRUPTED_BY_CRASH, UNPROCESSED
from ._message import Exit
from ._restart_log import RestartLog
lazy from ._cell import Cell
lazy from ._cell_state import Shortfall, SupervisorDecision
lazy from ._remote_parts import RemoteInstance, RemoteSupervisor

MAX_FAILED_KEPT: Final = 1000
"""The most children that `keep_failed` keeps for one parent."""


@attrs.frozen
class CrashSummary:
    """A crash as text. Keeping the exception would keep everything in its frames alive."""

    problem: str
    at: float
    """The time of the crash, on Trio's clock."""
    number: int
    """1 for the actor's first crash."""
    handling: str | None = None
    """The class of the message, or the label of the job."""
    location: str | None = None
    """The application's line that raised it."""


@final
@attrs.define(eq=False, repr=False, weakref_slot=False)
class Recovery:
    """The last failure of an actor and the progress of its restart."""

    crash: CrashSummary | None = None
    """The most recent crash or failed job, for diagnostics. Survives restarts."""
    earlier_starts: int = 0
    """The starts of the actors that this one has replaced, for diagnostics."""
    to_replace: dict[Any, Cell] | None = None
    """The failed children whose replacements will continue their counts. For a supervisor, its next start replaces
    them, and the key is a name or else a position. See also `keep_failed`."""
    is_replaced_on_demand: bool = False
    """Whether it has terminated, and is replaced only if a message arrives or a lock is acquired."""
    cause: Exception | None = None
    """The reason for the pending restart."""
    decision: SupervisorDecision | None = None
    failed_handler_in: int | None = None
    """The latest generation that has failed because of a message."""
    inline_type: type[object] | None = None
    """The class of the message whose handler raised `Cell.inline_error`."""
    is_interrupted: bool = False
    """Whether `work_interrupted` has passed this actor since it was killed."""
    propagated: int = 0
    """The number of `Cell.failures` that an unsupervised actor has passed to its parent before it terminated."""
    restart_at: float = -inf
    """The end of the latest restart backoff, on Trio's clock."""
    last_restart: tuple[float, int] = 0.0, -1
    """The seconds of that backoff, and the value of `Cell.handled` at its beginning."""
    restart_log: RestartLog = attrs.Factory(RestartLog)
    restart_waiters: int = 0
    """The number of draining siblings that cannot restart before this actor has."""
    remote_supervisor: RemoteSupervisor | None = None
    """Set from the start if a proxy has spawned the actor."""
    remote_instance: RemoteInstance | None = None
    """For a proxy that is down, the real instance, as long as that waits for the decision."""
    shortfall: Shortfall | None = None
    is_killed_on_request: bool = False
    """Whether it is known that no crash of an ancestor has caused the actor's kill."""
    losses: dict[tuple[str, str], int] | None = None
    """The number of lost items for each noun and detail, for the shutdown report."""


def recovery_of(cell: Cell) -> Recovery:
    """Return `cell.recovery`, creating it on first use."""
    if cell.recovery is None:
        cell.recovery = Recovery()
    return cell.recovery


# -- failures


def record_crash(cell: Cell, cause: BaseException, handling: str | None = None) -> None:
    """Keep a summary of `cause` for dumps and the dashboard."""
    record_problem(cell, describe_error(cause, MAX_LAST_ERROR), handling, application_line(cause))


def record_problem(cell: Cell, problem: str, handling: str | None = None, location: str | None = None) -> None:
    """Like `record_crash`, for a failure that is already text."""
    recovery = recovery_of(cell)
    number = 1 if recovery.crash is None else recovery.crash.number + 1
    recovery.crash = CrashSummary(problem, trio.current_time(), number, handling, location)


def inherit_failures(cell: Cell, replaced: Cell) -> None:
    """Continue the restart count and last error of a replaced actor, so that a crash loop does not look healthy."""
    old, new = recovery_of(replaced), recovery_of(cell)
    new.crash, new.to_replace, new.earlier_starts = old.crash, old.to_replace, old.earlier_starts + replaced.generation


def keep_failed(parent: Cell, slot: object, cell: Cell) -> None:
    """Keep a failed child for diagnostics until `take_failed`. At the limit, the parent gets the oldest's counts."""
    recovery, recovery_of(cell).is_replaced_on_demand = recovery_of(parent), True
    kept = recovery.to_replace = recovery.to_replace or {}
    kept[slot] = cell
    if cell.exit is not None and cell.exit.cause is not None:
        clear_locals(cell.exit.cause)
        for each in related(cell.exit.cause):
            if type(each) is AttributeError:  # It refers to the object, which is often the actor with all of its state.
                each.obj = None
    if len(kept) > MAX_FAILED_KEPT:
        oldest = kept.pop(next(iter(kept)))
        recovery.earlier_starts += restarts_of(oldest)
        if (crash := recovery_of(oldest).crash) is not None:
            recovery.crash = attrs.evolve(crash, number=crash.number + (recovery.crash.number if recovery.crash else 0))


def take_failed(parent: Cell, slot: object) -> Cell | None:
    """Remove and return the child that `keep_failed` has kept in `slot`, if there is one."""
    kept = None if parent.recovery is None else parent.recovery.to_replace
    return kept.pop(slot, None) if kept else None


def restarts_of(cell: Cell) -> int:
    """Return the number of an actor's restarts, including those of the actors that it has replaced."""
    return max(0, cell.generation - 1 + (0 if cell.recovery is None else cell.recovery.earlier_starts))


def crashed(cell: Cell, exc: Exception) -> Exit:
    """Count an unhandled exception and fail the incarnation with it."""
    cell.failures = [exc, *(cell.failures or ())]
    recovery = recovery_of(cell)
    handling, recovery.inline_type = recovery.inline_type, None
    if handling is None:  # The error of an inline handler was reported before its asker got it.
        report_caught(exc, cell.path, cell.system)
    if cell.current is not None and cell.as_supervisor is None:  # A supervisor's messages are internal.
        handling = type(cell.current[0])
    if handling is not None:
        note_failed_handler(cell)
    cell.system.count_reported_crash_(cell, exc, handling=handling)
    return fail_incarnation(cell, handling)


def fail_incarnation(cell: Cell, handling: type[object] | None = None) -> Exit:
    """Fail the current message with the recorded failures, and return the exit. Queued messages are kept."""
    cell.mailbox.inline = NO_HANDLERS
    cause = combine_failures(cell.failures or [])
    is_raised_by_handler = handling is not None
    if cell.calls is not None:
        handling, cell.calls.crashed_in = handling or cell.calls.crashed_in, None
    record_crash(cell, cause, None if handling is None else handling.__qualname__)
    if cell.supervisor is not None and cell.is_ready:  # it is logged, and the supervisor keeps it
        clear_locals(cause)
    item = cell.current
    cell.clear_current()
    if item is not None:
        uncharge(item)
        message, sender, ask = item
        if ask is not None:
            ask.fail(ActorCrashed(cell.path, message, cause))
        elif not isinstance(item, SystemEnvelope):
            cell.dead_letter(message, sender, "crashed", CRASHED if is_raised_by_handler else INTERRUPTED_BY_CRASH)
    # An actor that cannot start reads nothing, so stale messages would count as its backlog forever. A shutdown keeps
    # them, because it must report what it cannot deliver.
    if cell.mailbox.arrivals is not None and not cell.system.is_shutting_down_:
        cell.mailbox.arrivals.drop_stale(trio.current_time())
    return Exit("failed", cause)


def note_failed_handler(cell: Cell) -> None:
    """Record that the incarnation fails because of a message: in a handler, or in the child or task that has it."""
    recovery_of(cell).failed_handler_in = cell.generation


def failed_in_handler(cell: Cell) -> bool:
    """Return whether `note_failed_handler` applies to the current incarnation."""
    return cell.recovery is not None and cell.recovery.failed_handler_in == cell.generation


def task_failed(cell: Cell, exc: Exception) -> None:
    """Crash the actor because one of its background tasks or timers has raised `exc`."""
    cell.system.count_crash(cell, exc)
    cell.child_failed([exc])


def refusing_ancestor(cell: Cell) -> Cell | None:
    """Return the stopping ancestor whose refusal of a message is the only failure of this unsupervised actor, if any.

    Such a failure must not crash that ancestor, which would lose the messages that it has accepted.
    """
    if not cell.failures or cell.supervisor is not None:
        return None
    errors = [error for failure in cell.failures for error in leaves(failure)]
    refusals = [error for error in errors if isinstance(error, ActorStopped)]
    if len(refusals) < len(errors):
        return None
    closed = (above for above in cell.lineage() if above is not cell and above.mailbox.closed)
    return next((above for above in closed if all(error.is_from_(above) for error in refusals)), None)


def exit_with_failures(cell: Cell, exit_: Exit) -> Exit:
    """Return `exit_`, or a failed exit if further failures have been recorded since it was created."""
    failures = cell.failures
    cause = exit_.cause
    if not failures or (cause is failures[0] and len(failures) == 1):
        return exit_
    known = () if cause is None else members(cause)
    return exit_ if [*map(id, known)] == [*map(id, failures)] else Exit("failed", combine_failures(failures))


def work_interrupted(cell: Cell) -> None:
    """Make the context managers of the actor, and of the ancestors that are ending it, see an exception."""
    for each in cell.lineage():
        if each.resources is not None:
            each.resources.is_interrupted = True
        if each.ending == "kill":  # Going up from each actor of a killed chain would take quadratic time.
            if recovery_of(each).is_interrupted:
                return
            recovery_of(each).is_interrupted = True
        delegates = None if each.needs is None else each.needs.delegate_of
        is_collected = delegates is not None and delegates.is_collecting
        if each.supervisor is None and not each.group.stop_requested and not is_collected:
            return


def cleanup_timed_out(cell: Cell, name: str) -> None:
    """Record that the hook or cleanup block `name` was cancelled by its deadline."""
    recovery = recovery_of(cell)
    recovery.shortfall = recovery.shortfall or "cleanup_timed_out"
    work_interrupted(cell)
    cell.system.note_cut(cell, name)


def drain_failed(cell: Cell, unprocessed: int) -> None:
    """Record that a drain discards accepted messages, which makes the shutdown report unhealthy."""
    cell.system.losses.record(cell, UNPROCESSED, unprocessed)
    cell.system.log_(cell, logging.ERROR, "did not finish draining (unprocessed messages: %d)", unprocessed)


def crashed_ancestor(cell: Cell) -> Cell | None:
    """Return the nearest ancestor that has crashed or must restart."""
    killed: list[Cell] = []
    for each in islice(cell.lineage(), 1, None):
        if each.must_end_incarnation:
            return each
        if each.recovery is not None and each.recovery.is_killed_on_request:
            break
        if each.ending == "kill":
            killed.append(each)
    for each in killed:  # Going up from each actor of a killed chain would take quadratic time.
        recovery_of(each).is_killed_on_request = True
    return None


def is_below_supervisor(cell: Cell) -> bool:
    """Return whether a supervisor decides about a crash of this actor, which otherwise ends the system."""
    return any(each.supervisor is not None for each in cell.lineage())


# -- restarts


def is_restart_decided(cell: Cell) -> bool:
    """Return whether the actor is carrying out the supervisor's decision to restart or resume."""
    return cell.state == "restarting" and recovery_of(cell).decision in ("clear", "restart", "resume")


def is_starting(cell: Cell) -> bool:
    """Return whether a start or restart is in progress that the supervisor waits for."""
    return cell.state in ("starting", "restarting") and not cell.awaits_decision and not cell.is_draining


def decide(cell: Cell, decision: SupervisorDecision, cause: Exception | None = None) -> None:
    """Deliver the supervisor's decision if the actor is waiting for one. `cause` is the reason for a restart."""
    if cell.awaits_decision:
        recovery = recovery_of(cell)
        recovery.decision = decision
        if cause is not None:
            recovery.cause = cause
        cell.changed()


def restart(cell: Cell, cause: Exception) -> None:
    """Deliver the decision to restart, also to an actor that is still discarding its instance."""
    recovery = recovery_of(cell)
    if cell.state == "restarting" and recovery.decision == "clear":
        recovery.decision = "restart"
    decide(cell, "restart", cause)


def halt(cell: Cell, cause: Exception) -> None:
    """End the incarnation after the current message, then wait for the supervisor. The mailbox is kept."""
    if cell.awaits_decision:
        decide(cell, "clear", cause)
    elif cell.state in ("starting", "running") or is_restart_decided(cell):
        recovery_of(cell).cause = cause
        cell.supervision = "halting"
        cell.signal = "leave" if cell.signal in (None, "blocked") else cell.signal
        cell.mailbox.inline = NO_HANDLERS
        if cell.calls is not None and cell.calls.slots is not None:
            cell.calls.slots.pause_for_restart()
        cell.mailbox.wake()


def halt_now(cell: Cell) -> None:
    """Force a pending `halt` by cancelling the current handler, and the children that are finishing their messages."""
    if cell.halting and cell.as_supervisor is None and cell.child_group is not None:
        cell.child_group.close("kill")
    if cell.halting and cell.scope is not None:
        cell.interrupt()


async def wait_decision(cell: Cell) -> SupervisorDecision:
    """Wait for the supervisor's decision. Runs in the actor's own task."""
    cell.changed()
    recovery = recovery_of(cell)
    while recovery.decision is None:
        await cell.wait_change()
    return recovery.decision


async def wait_halted(cell: Cell) -> None:
    """Wait until the incarnation has been cleaned up, or the actor drains or terminates."""
    while cell.exit is None and not cell.awaits_decision and not cell.is_draining:
        await cell.wait_change()


async def wait_restarted(cell: Cell) -> bool:
    """Wait for a restart to finish. Return False if it failed and needs another supervisor decision."""
    while is_starting(cell):
        await cell.wait_change()
    return not cell.awaits_decision
