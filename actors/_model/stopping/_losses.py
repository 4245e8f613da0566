"""Report the messages that a shutdown drops.

Each gets a note in the report and makes it unhealthy, whoever has sent it. These are only noted:

- A message to or from an actor that the application has stopped itself.
- A message to a temporary child, which may end at any time, or to a probe of the test kit.
- A broadcast from a background task, or one that tells actors of one class about the stop of another of them.
- An actor's message to itself that only repeats the one that it is handling, and so carries no data.
"""

from enum import Enum
from typing import Final

import attrs

from actors._errors import ActorStopped, NoMembers
from actors._model.core._recovery import recovery_of
from lifecycle._util._exceptions import leaves
from lifecycle._util._text import counted, describe_error
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._system_core import SystemCore
lazy from actors._model.mailbox._envelopes import MessageEnvelope

from ._work import runs_turns

FROM_OUTSIDE: Final = "stop sending when system.stopping is set, or use send, which raises ActorStopped"
OUT_OF_TIME: Final = "the work did not end in time, so shrink the backlog or raise shutdown_within"
OUT_OF_ORDER: Final = "start the recipient first and pass its ref to the sender, or list it in the sender's needs="
END_LOOPS: Final = "end the loop when context.stopping is true, or raise shutdown_within"
WAIT_FIRST: Final = (
    "The shutdown began because the program left its block or its main function. If it is a batch whose work needed"
    " more time, end that with `await system.wait_idle()`"
)


def has_stopped_too_early(recipient: Cell) -> bool:
    """Return whether a message that the actor refuses is lost because of the shutdown."""
    return recipient.is_drained_by_shutdown and not (recipient.is_temporary or recipient.is_probe)


def note_late(system: SystemCore, recipient: Cell | str, sender: Cell | None) -> None:
    """Count a message that came after `recipient` had stopped. That is only a path if the actor is gone."""
    if isinstance(recipient, str):
        note_dropped(system, recipient, sender, is_unhealthy=True)
    else:
        note_dropped(system, recipient.path, sender, is_unhealthy=has_stopped_too_early(recipient.stop_target))


def note_dropped(
    system: SystemCore, recipient: str, sender: Cell | None, count: int = 1, *, is_unhealthy: bool
) -> None:
    """Count messages that do not reach `recipient`."""
    actor = None if sender is None else sender.local_actor
    if not is_unhealthy or (actor is not None and _is_excused(actor)):
        system.note_dropped_(f"messages to {recipient} dropped", count)
    elif actor is None or actor.exit is not None or actor.system is not system:
        system.note_dropped_(f"messages to {recipient} dropped", count, FROM_OUTSIDE)
        if actor is not None and system.group.over and actor.system.nesting_.is_inside(system):
            system = actor.system  # The outer report is complete, but will get that of the sender.
        if not system.group.ended.has_note("outside"):
            causes = [f"a message from outside the actors was lost, because {recipient} had stopped"]
            system.group.ended.note_task("outside", "failed", False, None, "failed", 0.0, causes=causes)
    else:
        remedy = OUT_OF_TIME if system.now() >= system.shutdown_.intake.times.cutoff else OUT_OF_ORDER
        what = f"messages to {recipient} dropped because it stopped before their sender {actor.path}"
        system.note_dropped_(what, count, remedy)
        recovery_of(actor).add_loss(count, "message", f" to {recipient}, which had stopped")


def note_loop_ended(recipient: Cell, item: MessageEnvelope, *, is_excused: bool) -> None:
    """Count the message at which a loop is cut. That may have been a job, so it is a loss unless it has no data."""
    message, sender, _ = item
    recipient.dead_letter(message, sender, "stopped")
    recipient.system.note_dropped_(f"loops of messages to {recipient.path} ended", 1, END_LOOPS)
    if not (is_excused or is_repeat(recipient, item)):
        recovery_of(recipient).add_loss(1, "message", " of a loop that did not end")


def is_repeat(cell: Cell, item: MessageEnvelope) -> bool:
    """Return whether the actor sends itself the message that it is handling again, with no data of its own."""
    message, sender, _ = item
    if sender is not cell or cell.current is None or type(message) is not type(cell.current[0]):
        return False
    if message is None or isinstance(message, str | int | Enum):
        return message == cell.current[0]
    kind = type(message)
    if attrs.has(kind):
        return not attrs.fields(kind)
    has_slots = any(getattr(each, "__slots__", ()) for each in kind.__mro__)
    return not has_slots and kind.__new__ is object.__new__ and not getattr(message, "__dict__", None)


def note_crash(cell: Cell, error: BaseException) -> None:
    """Count the message of an actor that has raised `error`, if the shutdown refused its `send` or `ask`."""
    for each in leaves(error):
        if isinstance(each, NoMembers) and each.is_drained_:
            note_dropped(cell.system, f"a member of {each.name!r}", cell, is_unhealthy=True)
        elif isinstance(each, ActorStopped) and each.drained_ is not None and not each.is_from_(cell):
            note_dropped(cell.system, each.path, cell, is_unhealthy=not each.is_expected_)


def causes_of(cell: Cell) -> list[str]:
    """Return what the report says about a terminated actor that has made it unhealthy."""
    recovery, path = recovery_of(cell), cell.path
    losses = (recovery.losses or {}).items()
    causes = [f"{path} lost {counted(count, noun)}{detail}" for (noun, detail), count in losses]
    if cell.exit is not None and cell.exit.failed and cell.exit.cause is not None:
        causes.append(f"{path} failed with {describe_error(cell.exit.cause)}")
    if recovery.shortfall == "cleanup_timed_out":
        causes.append(f"the cleanup of {path} timed out")
    return causes


def _is_excused(sender: Cell) -> bool:
    """Return whether the sender is a part of Tenure, or was stopped or killed instead of drained."""
    is_internal = sender.original_instance is not None and sender.original_instance.is_internal_
    if is_internal and not runs_turns(sender):
        return True
    return any(each.stop_requested and each.ending != "drain" for each in sender.lineage())
