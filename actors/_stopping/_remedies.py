"""Say what would have kept the recipient of a lost message open, given its position and that of the sender.

A remedy must work when it is followed as written. So it also says what else it makes necessary, and it never undoes an
order that the program has asked for. `tests/actors/stopping/test_remedies.py` applies each one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from actors._core._current import current_cell
from actors._errors import CATCH_STOPPED

from ._origin import origin_of
from ._progress import policy_of

if TYPE_CHECKING:
    from trio.lowlevel import Task

    from actors._core._cell import Cell
    from actors._supervision._supervisor import Supervisor

ENDLESS: Final = (
    "their exchange looked endless and was cut off; a shutdown cannot see a queue that an actor keeps itself, so keep"
    " waiting tasks in a mailbox, as system.pool() does"
)
ONE_DIRECTION: Final = "let one of them ask and the other only reply"
"""Messages that flow one way can always be ordered. Messages that flow both ways cannot."""

OWN_RESULT: Final = (
    "a stopping actor takes no message from its own start_service task, so let that task store its result or send it"
    " to an actor in needs="
)

BEYOND_NEEDS: Final = (
    "needs= waits for half of the timeout, or up to three quarters while the sender keeps finishing messages, so raise"
    " shutdown_within"
)

WAIT_FIRST: Final = (
    "The shutdown began because the program left its block or its main function. If it is a batch whose work needed"
    " more time, end that with `await system.wait_idle()`"
)

PAUSED_TIMER: Final = (
    "A timer of {path} was paused after its message was refused, so its later ticks did not run. If they flush data,"
    " start that actor with needs=[context.ref], and flush in its stopping hook"
)

EARLIER_STAGES: Final = (
    "an actor with needs= does not stay open, so each earlier stage must list the next one too, or else start all"
    " stages under one supervisor, the last stage first"
)


def has_stopped_too_early(recipient: Cell) -> bool:
    """Return whether a message that the actor refuses is lost because of the order of the shutdown."""
    return recipient.is_drained_by_shutdown and not (recipient.is_temporary or recipient.is_probe)


def refusal_remedy(recipient: Cell, sender: Cell | None = None, task: Task | None = None) -> str:
    """Return the remedy for the actor's `ActorStopped`, or an empty string outside a shutdown.

    `sender` is the refused actor, if that is known, and `task` its task, if that is not the running one.
    """
    system = recipient.system
    if not system.is_shutting_down_:
        return ""
    is_forced = system.clock_() >= system.deadline.work  # by a kill, a second signal or the deadline
    is_own_input = sender is not None and (sender is recipient or _is_feeding(sender, recipient, task))
    if is_own_input or is_forced or not has_stopped_too_early(recipient):
        return CATCH_STOPPED
    sender = sender or current_cell()
    if _has_outrun_needs(recipient, sender):
        return f"The system is shutting down, and this work is too long for its timeout: {BEYOND_NEEDS}."
    if (branch := _branch_that_stops_first(recipient, sender)) is not None:
        return f"The system is shutting down, and its supervisor has stopped waiting: {_more_time_for_child(branch)}."
    return (
        "The system is shutting down. To keep it open for another actor, list it in that one's needs=, or start it"
        " first under the same supervisor. Outside an actor, catch ActorStopped and stop sending."
    )


def remedy_for(sender: Cell, recipient: Cell | None) -> str:
    """Return the remedy for a message that `sender` has lost. `recipient` is None if only its path is known."""
    senders = list(sender.lineage())[::-1]
    recipients = [] if recipient is None else list(recipient.lineage())[::-1]
    if sender in sender.system.open_actors_.in_endless_exchange and recipient not in senders[:-1]:
        return ENDLESS
    if _is_feeding(sender, recipient):
        return "a background task must stop taking new input when context.system.stopping is set"
    shared = sum(one is other for one, other in zip(senders, recipients, strict=False))
    # Each path begins below the nearest common ancestor. It is empty for an actor that is that ancestor.
    sender_path, recipient_path = senders[shared:], recipients[shared:]
    is_to_ancestor = recipient is not None and not recipient_path

    if _is_needed_by(recipient_path, sender_path or [sender]):
        return (
            f"the recipient needs the sender, so it stops first; {ONE_DIRECTION}, and give needs= only to the one that"
            " asks"
        )
    if not sender_path:
        return "a child stops before its parent, so spawn the recipient outside the sender, and list it in needs="
    if _is_needed_by(sender_path, recipients[-1:] if is_to_ancestor else recipient_path):
        return BEYOND_NEEDS

    branch = sender_path[0]
    if is_to_ancestor:
        return f"start {branch.path} with needs=[context.ref]{_more_time(sender)}"
    supervisor = senders[shared - 1].as_supervisor if shared else None
    if supervisor is None:
        return f"start {branch.path} with needs=[the recipient]{_more_time(sender)}; {EARLIER_STAGES}"
    return _between_siblings(supervisor, branch, recipient_path[0])


def _has_outrun_needs(recipient: Cell, sender: Cell | None) -> bool:
    """Return whether `needs=` has already made the recipient, or a supervisor above it, wait for the sender."""
    if sender is None:
        return False
    senders = list(sender.lineage())
    # A shared ancestor that waits for the sender does not make its other children wait.
    return _is_needed_by(senders, [recipient, *(each for each in recipient.lineage() if each not in senders)])


def _branch_that_stops_first(recipient: Cell, sender: Cell | None) -> Cell | None:
    """Return the sender or its ancestor, if a supervisor's order has already made the recipient wait for that one."""
    recipients = list(recipient.lineage())
    for branch in () if sender is None else sender.lineage():
        sibling = next((each for each in recipients if each.namespace is branch.namespace), None)
        if sibling is not None:
            supervisor = None if sibling is branch else branch.supervisor
            return branch if supervisor is not None and supervisor.stops_first_(branch, sibling) else None
    return None


def _more_time_for_child(child: Cell) -> str:
    return f"give {child.path} more time with Child(shutdown=), or raise shutdown_within"


def _is_feeding(sender: Cell, recipient: Cell | None, task: Task | None = None) -> bool:
    """Return whether a background task sends to an ancestor. With `needs=`, it would extend that one's backlog."""
    return recipient in list(sender.lineage()) and origin_of(sender, sender.system, task) == "task"


def _between_siblings(supervisor: Supervisor, sender: Cell, recipient: Cell) -> str:
    """Return the remedy for a message from one child of `supervisor`, or a descendant of it, to another."""
    if supervisor.stops_first_(recipient, sender) and not supervisor.stops_with_others_(recipient):
        return (
            f"start {recipient.path} before {sender.path}, because a supervisor stops in reverse order; if they send to"
            f" each other, {ONE_DIRECTION}, and start the one that replies first"
        )
    if supervisor.stops_first_(sender, recipient):
        return _more_time_for_child(sender)
    return (
        "the members of a pool and added temporary children stop first, in no order, so send to an actor outside their"
        " supervisor, and list it in needs="
    )


def _is_needed_by(dependents: list[Cell], needed: list[Cell]) -> bool:
    """Return whether `needs=` makes one of `needed` wait for one of `dependents`, directly or through other actors."""
    found = list(dependents)
    for cell in found:  # The list grows during the loop.
        for other in () if cell.needs is None else cell.needs.declared():
            if other in needed:
                return True
            if other not in found:
                found.append(other)
    return False


def _more_time(sender: Cell) -> str:
    """Return a further step if the message came so late that `needs=` alone might not wait for it."""
    now = sender.system.now()
    policy = policy_of(sender, now)
    return ", and raise shutdown_within" if now >= policy.dependency_waits_until(policy.began) else ""
