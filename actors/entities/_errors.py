"""Errors that are specific to entities. Delivery errors are those of `actors` and `actors.node`."""

import attrs
import trio

from actors._errors import ActorCrashed, ActorError, MailboxFull, raised_at
from actors.node import NotDelivered, NotSerializable
from leases import OutcomeUnknown, StoreBusy, StoreUnavailable
from lifecycle._util._error_classes import export_errors
from lifecycle._util._text import describe_error

from ._partition_map import decode_text
lazy from ._stores._protocol import EntityId


def path_of(entity: EntityId) -> str:
    """Format an entity for errors and logs, as in `Cart['alice']`."""
    kind, key = entity
    return f"{kind}[{decode_text(key)!r}]"


@attrs.define(eq=False)
class InvalidState(ActorError):
    """An entity's state is unreadable, newer than the code, too large or not serializable.

    The stored state is unchanged, and other keys are not affected. `path` names the entity.
    """

    path: str
    problem: str

    def __str__(self) -> str:
        return f"Invalid state of entity {self.path}: {self.problem}. The stored state is unchanged."


class TurnFailed(ActorCrashed):
    """`ActorCrashed`, with a message that reflects the rollback."""

    def summary_(self) -> str:
        return f"Entity {self.path} rolled back a turn"

    def __str__(self) -> str:
        what = describe_error(self.cause).removeprefix("RemoteFailure: ")
        handling = "" if self.message is None else f" for {type(self.message).__qualname__}"
        return (
            f"Entity {self.path} raised {what.removesuffix('.')}. The turn{handling} was rolled back."
            f"{raised_at(self.cause)}"
        )


class OwnersLost(ActorCrashed):
    """`ActorCrashed` for a request that is not run again, because it has blocked or killed two owners."""

    def summary_(self) -> str:
        return f"Entity {self.path} did not apply the request"

    def __str__(self) -> str:
        return (
            f"{self.summary_()}: {self.cause}. Check whether its handler blocks the event "
            "loop or ends the process, and run blocking code in a thread."
        )


def owners_lost(entity: EntityId, message: object, message_type: str) -> OwnersLost:
    """Return the error for such a request. `message` is None outside the process that made it."""
    cause = RuntimeError(f"two owners died or were blocked past their TTL while {message_type} was in flight")
    return OwnersLost(path_of(entity), message, cause)


class UnserializableMessage(NotSerializable):
    """`NotSerializable`, with a message that also fits a local entity."""

    def __str__(self) -> str:
        return f"Cannot serialize {self.message_type.__qualname__} for entity {self.path}: {self.problem}"


class TooManyRequests(MailboxFull):
    """`MailboxFull`, with a message that names the entity setting."""

    def __str__(self) -> str:
        return (
            f"Cannot accept a request for entity {self.name}: {self.depth} requests are in flight. Retry later, or "
            "raise EntitySettings.max_queued."
        )


class RequestExpired(NotDelivered, trio.TooSlowError):
    """A request has timed out before any host took it, so both base classes apply."""


def store_problem(error: Exception) -> str:
    """Describe a store's error without its advice, which is about one call and would be wrong for a whole request."""
    match error:
        case StoreUnavailable() | OutcomeUnknown():
            return f"{error.store} is unavailable: {error.problem}"
        case StoreBusy():
            return f"{error.store} is overloaded"
        case _:
            return str(error)


def rejected_by_store(entity: EntityId, cause: Exception) -> NotDelivered:
    """Return the error for a request that failed because of a store error that retrying will not fix."""
    error = NotDelivered(path_of(entity), str(cause))
    error.__cause__ = cause
    return error


export_errors(
    "actors.entities", private=(TurnFailed, OwnersLost, UnserializableMessage, TooManyRequests, RequestExpired)
)
