"""The one place that counts lost work, and decides who hears of it.

Code that discards an accepted message calls `Cell.discard` or `Cell.dead_letter`, which end in `Losses.discard`. Code
that cuts any other accepted work calls `Losses.record`. Each loss has a `Reason` from the table below, which decides
whether it is logged, what the shutdown report says, and whether a batch fails. What a shutdown gives up without a
fault of any one actor is a `Losses.note`. A discard that the program has asked for is only a dead letter.

Design: A loss is logged when it happens, once for each actor and reason, because a service may run for months before it
has a report. The notes of a shutdown are logged together at its end, because it can drop work of thousands of actors.
"""

import logging
from collections import Counter
from math import inf
from typing import Final, Literal, final

import attrs

from actors._errors import ActorStopped, NoMembers, describe_non_message
from lifecycle._tasks._history import CompletionHistory
from lifecycle._util._exception_tree import leaves
from lifecycle._util._logs import get_logger
from lifecycle._util._text import counted

from ._message import DeadLetter, DeadReason
lazy from ._cell import Cell
lazy from ._recovery import recovery_of
lazy from ._system_core import SystemCore

MAX_REMEMBERED: Final = 10_000
"""The logged losses that are remembered, so that they are not logged again."""

MAX_LINES: Final = 10
FLOOD_PERIOD: Final = 60.0
"""At most `MAX_LINES` actors are logged for each reason in this many seconds. Thousands of keys can fail alike."""

MAX_CAUSES: Final = 5
"""The report names the first few losses of an actor. Its notes count all dropped messages."""

WAIT_FIRST: Final = (
    "The shutdown began because the program left its block or its main function. If it is a batch whose work needed"
    " more time, end that with `await system.wait_idle()`"
)

_log = get_logger("tenure.actors")


@final
@attrs.frozen(eq=False)
class Reason:
    """A kind of loss, with its consequences."""

    detail: str
    """Completes "/a lost 2 messages". It may have a `{}` for the name of another actor or of an exception."""
    remedy: str = ""
    noun: str = "message"
    level: int | None = None
    """The level of the log line. None if a crash, the code that knows the cause, or the report logs the loss."""
    fails_batch: bool = False
    is_unhealthy: Literal["never", "after a signal", "always"] = "never"
    """When it makes the shutdown report unhealthy. In a shutdown, any other loss is a note of the report."""


# -- single messages

CRASHED: Final = Reason(
    " in a crash",
    "If that exception is expected, catch it in the handler or declare it with raises=.",
    fails_batch=True,
    is_unhealthy="after a signal",
)
"""The message whose handler has raised."""
INTERRUPTED_BY_CRASH: Final = attrs.evolve(
    CRASHED,
    detail=" whose handler a crash cancelled",
    remedy="If that exception is expected, catch it where it is raised.",
    level=logging.WARNING,
)
"""The crash is that of a task, a child or another call, so its log line does not mention the message."""
LEFT_BY_CRASH: Final = Reason(
    " in a crash or restart",
    "Supervise the actor with keep_restarting(), or use ask() to get the error.",
    level=logging.WARNING,
    fails_batch=True,
)
"""A message that no instance has begun: in the mailbox, or a result of the old instance's work."""
REFUSED: Final = Reason(
    " that it refused", "Add a handler for it, or use ask() to get the error.", level=logging.WARNING, fails_batch=True
)
UNREADABLE: Final = Reason(
    " that could not be deserialized", "Give the nodes compatible message classes.", fails_batch=True
)
REJECTED: Final = Reason(" that it could not pass on", "The log has the error.", fails_batch=True)
FULL: Final = Reason(
    " because its mailbox was full",
    "Use send(), which waits for space, or give it a larger Mailbox.",
    level=logging.ERROR,
    fails_batch=True,
)
RETURNED: Final = Reason(
    " because its function had returned",
    "If it should ignore further messages, call inbox.context.stop() first.",
    level=logging.WARNING,
    fails_batch=True,
)
PARENT_RETURNED: Final = Reason(
    " because the function of its parent had returned",
    "Await the child's drain() before the function returns, or its stop() to discard the messages.",
    level=logging.WARNING,
    fails_batch=True,
)
SENT_IN_DRAIN: Final = Reason(
    " that it sent to itself during drain()",
    "Await system.wait_idle() before the drain, or stop sending when context.stopping is true.",
    level=logging.WARNING,
    fails_batch=True,
)
CUT_LOOP: Final = Reason(
    " of a loop that the shutdown has ended",
    "Await system.wait_idle(), end the loop when context.stopping is true, or drive it with a timer.",
    fails_batch=True,
)
DISCONNECTED: Final = Reason(
    " because the link to its node had closed",
    "Use ask() to get the error, or a job or channel to keep the message.",
    level=logging.WARNING,
    fails_batch=True,
)
NODE_SHUT_DOWN: Final = attrs.evolve(DISCONNECTED, detail=" because its node had shut down")
UNCONFIRMED: Final = Reason(
    " whose delivery its node has not confirmed",
    "Use ask() to get the error, or a job or channel to keep the message.",
    level=logging.WARNING,
    fails_batch=True,
)

USUAL_REASON: Final[dict[DeadReason, Reason]] = {
    "crashed": CRASHED,
    "refused": REFUSED,
    "undecodable": UNREADABLE,
    "full": FULL,
    "disconnected": DISCONNECTED,
}
"""The dead letters that are always losses. The program may have asked for the others."""

# -- other work

_RUN_TO_THE_END: Final = "If it must finish, use context.start_service(), or a method with concurrent=."
CUT_TASK: Final = Reason(" that a handler had begun", _RUN_TO_THE_END, "start_soon task", logging.WARNING)
CUT_RETRY: Final = Reason(" that a handler had begun", _RUN_TO_THE_END, "send_after timer", logging.WARNING)
CUT_HANDLER: Final = Reason(
    " that was cancelled halfway after its caller had left, so its state may be half changed",
    "Pass shield=True to let it finish, or shield=False to cancel it at once.",
    "call",
    logging.ERROR,
)

# -- causes of an unhealthy report, whose messages have their own dead letters

UNPROCESSED: Final = Reason("", noun="unprocessed message", is_unhealthy="always")
SENT_TOO_LATE: Final = Reason(" to {}, which had stopped", is_unhealthy="always")
UNFINISHED_LOOP: Final = Reason(" of a loop that did not end", is_unhealthy="always")
KILLED_BY_CRASH: Final = Reason(" in the crash of {}", is_unhealthy="always")
REPEATED_CRASHES: Final = Reason(" after repeated crashes", noun="more message", is_unhealthy="always")
SPAWN_REFUSED: Final = Reason(" whose handler could not spawn an actor", is_unhealthy="always")
KEY_NOT_RESTARTED: Final = Reason(" of a key that was not restarted", is_unhealthy="always")
POLLER_NOT_RESTARTED: Final = Reason(" at its restart limit", noun="poller", is_unhealthy="always")
UNSERIALIZABLE: Final = Reason(" that could not be serialized", is_unhealthy="always")
FAILED_TASK: Final = Reason(" to {}", noun="background task", is_unhealthy="always")
FAILED_WRITE: Final = Reason("", noun="metadata write", is_unhealthy="always")


@final
class Losses:
    """The work that one system has lost."""

    __slots__ = ("_flood_ends", "_lines", "_logged", "_system", "_unlogged", "count", "first", "has_guests")

    def __init__(self, system: SystemCore) -> None:
        self._system = system
        self.count: int = 0
        """The losses that make a batch incomplete."""
        self.first: str = ""
        """A description of the first of them, with its remedy."""
        self.has_guests: bool = False
        """Whether the system runs actors for proxies on other nodes, whose programs must hear of their losses."""
        self._logged: dict[tuple[str, object], None] = {}
        self._lines: Counter[Reason] = Counter()
        self._flood_ends = -inf
        self._unlogged = CompletionHistory()

    def discard(
        self, recipient: Cell | str, message: object, sender: Cell | None, outcome: DeadReason, reason: Reason | None
    ) -> None:
        """Record a dead letter, and count it as lost if there is a `reason`. A `recipient` that is gone is a path."""
        system = self._system
        if system.census is not None and not isinstance(recipient, str):
            system.census.dead_letter(recipient)
        system.dead_letters.add(recipient, message, sender, outcome)
        is_repeated_by_sender = hasattr(type(message), "is_expendable_")
        if reason is not None and not (is_repeated_by_sender or isinstance(message, DeadLetter)):
            self.record(recipient, reason, kind=type(message))

    def record(
        self, actor: Cell | str, reason: Reason, count: int = 1, *, kind: type[object] | None = None, other: str = ""
    ) -> None:
        """Count `count` items that `actor` has lost. `kind` is their class, and `other` fills in `Reason.detail`."""
        path, detail = actor if isinstance(actor, str) else actor.path, reason.detail.format(other)
        name = f"a {reason.noun}" if kind is None else kind.__qualname__
        if reason.fails_batch:
            self.count += count
            description = f"{name}: {path} lost a {reason.noun}{detail}. {reason.remedy}"
            self.first = self.first or description
            for each in actor.lineage() if self.has_guests and not isinstance(actor, str) else ():
                if each.remote_supervisor is not None:
                    each.remote_supervisor.on_loss(count, description)
        if reason is REFUSED and kind is not None:
            self.log_refusal(path, kind)
        elif reason.level is not None and self._is_first(path, reason, reason):
            what = f"a {reason.noun}" if count == 1 else counted(count, reason.noun)
            self._log(path, reason, f"lost {what}{'' if kind is None else f' ({name})'}{detail}. {reason.remedy}")
        if not isinstance(actor, str) and self._makes_unhealthy(actor, reason):
            _add_cause(actor, (reason.noun, detail), count)
        elif self._system.is_shutting_down_:
            self._system.group.ended.note_dropped(f"{reason.noun}s that {path} lost{detail}", count)

    def _makes_unhealthy(self, actor: Cell, reason: Reason) -> bool:
        if reason.is_unhealthy != "after a signal":
            return reason.is_unhealthy == "always"
        # The signal itself may be the cause, because it also ends the subprocesses of the process group. A batch fails
        # for the loss in any case, and `note_crash` has judged the messages that the shutdown has refused.
        errors = [error for failure in actor.failures or () for error in leaves(failure)]
        is_judged = bool(errors) and all(isinstance(error, ActorStopped | NoMembers) for error in errors)
        return self._system.deadline.stops_a_service_ and not (actor.is_temporary or is_judged)

    def absorb(self, count: int, first: str) -> None:
        """Count the losses of a nested system or of a child process, which has logged them."""
        self.count += count
        self.first = self.first or first

    def describe(self) -> str:
        """Return why a batch is incomplete, or an empty string if it is not."""
        lost = counted(self.count, "message")
        return self.first and f"The batch is incomplete, because it lost {lost}. The first was {self.first}"

    # -- the log

    def log_refusal(self, path: str, kind: type[object]) -> None:
        """Log a message that an actor has no handler for. That is a mistake even if its sender gets an error."""
        if self._is_first(path, REFUSED, kind):
            advice = f"does not accept {kind.__qualname__}. Add a handler for it, or send it to another actor."
            self._log(path, REFUSED, describe_non_message(kind) or advice)

    def _is_first(self, path: str, reason: Reason, key: object) -> bool:
        """Return whether to log this loss, and if so remember it."""
        if (path, key) in self._logged:
            return False
        if (now := self._system.clock_()) >= self._flood_ends:
            self._flood_ends = now + FLOOD_PERIOD
            self._lines.clear()
        if self._lines[reason] == MAX_LINES:
            return False
        self._lines[reason] += 1
        if len(self._logged) == MAX_REMEMBERED:
            del self._logged[next(iter(self._logged))]
        self._logged[path, key] = None
        return True

    def _log(self, path: str, reason: Reason, text: str) -> None:
        is_last = self._lines[reason] == MAX_LINES
        repeats = "Other actors are not logged for up to a minute" if is_last else "Logged once"
        extra = {"actor": path, "system": self._system.name}
        _log.log(reason.level or logging.WARNING, "Actor %s %s (%s.)", path, text, repeats, extra=extra)

    # -- the notes of a shutdown

    def note(self, what: str, count: int = 1, remedy: str = "") -> None:
        """Count accepted work that the shutdown gives up, for its report and `log_notes`. `what` is a phrase."""
        self._system.group.ended.note_dropped(what, count, remedy)
        self._unlogged.note_dropped(what, count, remedy)

    def log_notes(self, *, advises_wait_idle: bool) -> None:
        """Log one warning for all the work that the shutdown gave up."""
        system, lost = self._system, "; ".join(self._unlogged.annotations())
        if advises_wait_idle and not lost and system.report is not None and (late := system.report.totals().timed_out):
            lost = f"{counted(late, 'task')} timed out"
        if lost:
            text = "The shutdown of system %r did not finish all accepted work: %s"
            details = f"{lost}. {WAIT_FIRST}" if advises_wait_idle else lost
            _log.warning(text, system.name, details, extra={"system": system.name})


def _add_cause(actor: Cell, cause: tuple[str, str], count: int) -> None:
    """Make the report unhealthy when the actor has terminated."""
    recovery = recovery_of(actor)
    recovery.shortfall = "messages_left"
    causes = recovery.losses = recovery.losses or {}
    if cause in causes or len(causes) < MAX_CAUSES:
        causes[cause] = causes.get(cause, 0) + count
