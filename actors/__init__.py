"""Actors on Trio: typed refs, bounded mailboxes, supervision, and one deadline for the whole tree."""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "Actor",
    "ActorContext",
    "ActorCrashed",
    "ActorDump",
    "ActorError",
    "ActorLog",
    "ActorMetrics",
    "ActorStopped",
    "AlreadyReplied",
    "AnyChild",
    "AnyRef",
    "AskCycle",
    "Asked",
    "Backoff",
    "Child",
    "ChildEnded",
    "DeadLetter",
    "DeadLetters",
    "EndedBeforeReady",
    "Exit",
    "ExtraMissing",
    "Group",
    "HandlerDoubled",
    "HandlerMissing",
    "Inbox",
    "InvalidBackoff",
    "InvalidIntensity",
    "InvalidMailbox",
    "InvalidRoute",
    "InvalidSetting",
    "InvalidStrategy",
    "Lagged",
    "Later",
    "Mailbox",
    "MailboxFull",
    "MessageDropped",
    "MessageRefused",
    "NameInvalid",
    "NameTaken",
    "NoMembers",
    "NoReply",
    "NoSuchActor",
    "NotABody",
    "NotInHand",
    "Pool",
    "Ref",
    "Request",
    "RestartLimitExceeded",
    "RestartOrdered",
    "Router",
    "StartFailed",
    "StashFull",
    "Strategy",
    "Supervision",
    "Supervisor",
    "System",
    "SystemStopped",
    "Terminated",
    "Timer",
    "TimerInvalid",
    "TooManyTimers",
    "Topic",
    "TracedMessage",
    "Tracer",
    "TreeDump",
    "WouldDeadlock",
    "WrongSpecimen",
    "WrongThread",
    "coalesce",
    "drop_stale",
    "handles",
    "log_fields",
    "one_for_all",
    "one_for_one",
    "open_system",
    "rest_for_one",
]

if TYPE_CHECKING:
    from ._core._actor import Actor
    from ._core._context import ActorContext
    from ._core._handlers import handles
    from ._core._message import Asked, DeadLetter, Exit, Lagged, Request, Terminated
    from ._core._open_system import open_system
    from ._core._ref import AnyRef, Ref
    from ._core._reply import Later
    from ._core._system import System
    from ._core._timers import Timer
    from ._errors import (
        ActorCrashed,
        ActorError,
        ActorStopped,
        AlreadyReplied,
        AskCycle,
        ChildEnded,
        EndedBeforeReady,
        ExtraMissing,
        HandlerDoubled,
        HandlerMissing,
        InvalidBackoff,
        InvalidIntensity,
        InvalidMailbox,
        InvalidRoute,
        InvalidSetting,
        InvalidStrategy,
        MailboxFull,
        MessageDropped,
        MessageRefused,
        NameInvalid,
        NameTaken,
        NoMembers,
        NoReply,
        NoSuchActor,
        NotABody,
        NotInHand,
        RestartLimitExceeded,
        RestartOrdered,
        StartFailed,
        StashFull,
        SystemStopped,
        TimerInvalid,
        TooManyTimers,
        WouldDeadlock,
        WrongSpecimen,
        WrongThread,
    )
    from ._mailbox._dead_letters import DeadLetters
    from ._mailbox._inbox import Inbox
    from ._mailbox._settings import Mailbox, coalesce, drop_stale
    from ._routing._group import Group, Router
    from ._routing._pool import Pool
    from ._routing._topic import Topic
    from ._supervision._backoff import Backoff
    from ._supervision._child import AnyChild, Child
    from ._supervision._handle import Supervision
    from ._supervision._policy import Strategy, one_for_all, one_for_one, rest_for_one
    from ._supervision._supervisor import Supervisor
    from ._telemetry._dump import ActorDump, TreeDump
    from ._telemetry._logs import ActorLog, log_fields
    from ._telemetry._metrics import ActorMetrics
    from ._telemetry._tracing import TracedMessage, Tracer
else:
    from lifecycle._util._lazy import lazily

    # A name is loaded on its first use: the command line and the pytest plugin live here too, and want no Trio.
    _PLACES = {
        "_core._actor": "Actor",
        "_core._context": "ActorContext",
        "_core._handlers": "handles",
        "_core._message": "Asked DeadLetter Exit Lagged Request Terminated",
        "_core._open_system": "open_system",
        "_core._ref": "AnyRef Ref",
        "_core._reply": "Later",
        "_core._system": "System",
        "_core._timers": "Timer",
        "_errors": (
            "ActorCrashed ActorError ActorStopped AlreadyReplied AskCycle ChildEnded EndedBeforeReady ExtraMissing "
            "HandlerDoubled HandlerMissing InvalidBackoff InvalidIntensity InvalidMailbox InvalidRoute InvalidSetting "
            "InvalidStrategy MailboxFull MessageDropped MessageRefused NameInvalid NameTaken NoMembers NoReply "
            "NoSuchActor NotABody NotInHand RestartLimitExceeded RestartOrdered StartFailed StashFull SystemStopped "
            "TimerInvalid TooManyTimers WouldDeadlock WrongSpecimen WrongThread"
        ),
        "_mailbox._dead_letters": "DeadLetters",
        "_mailbox._inbox": "Inbox",
        "_mailbox._settings": "Mailbox coalesce drop_stale",
        "_routing._group": "Group Router",
        "_routing._pool": "Pool",
        "_routing._topic": "Topic",
        "_supervision._backoff": "Backoff",
        "_supervision._child": "AnyChild Child",
        "_supervision._handle": "Supervision",
        "_supervision._policy": "Strategy one_for_all one_for_one rest_for_one",
        "_supervision._supervisor": "Supervisor",
        "_telemetry._dump": "ActorDump TreeDump",
        "_telemetry._logs": "ActorLog log_fields",
        "_telemetry._metrics": "ActorMetrics",
        "_telemetry._tracing": "TracedMessage Tracer",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
