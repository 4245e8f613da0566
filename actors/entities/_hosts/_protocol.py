"""The messages between entity hosts. Their names and fields are part of the wire format."""

from typing import Final

import attrs
import trio

from actors._errors import MailboxFull, MessageRefused
from actors._model.core._current import current_cell
from actors._model.core._message import Request
from actors.entities._errors import InvalidState, OwnersLost, TooManyRequests, TurnFailed, owners_lost, path_of
from actors.node import DeliveryUnknown, NotDelivered, RemoteFailure
from actors.node._remoting._error_codec import remote_failure
from lifecycle._util._error_observers import report_received
from lifecycle._util._text import encodable
lazy from actors.entities._runtime._call import Call, Result
lazy from actors.entities._stores._protocol import EntityId
lazy from transport.wire import Messages

MAX_TEXT_LENGTH: Final = 2000


class _HostMessage:
    """A shutdown that discards one loses no work, because it is a hint or its sender repeats it."""

    __slots__ = ()
    is_expendable_ = True


@attrs.frozen
class Response:
    """The outcome of an `Invoke`: a reply in `data`, or an error code with details."""

    data: bytes = b""
    code: str = "ok"
    details: tuple[str, ...] = ()
    may_be_applied: bool = False
    blame: int = 0


@attrs.frozen
class Invoke(Request[Response], _HostMessage):
    """A forwarded `Call`. `timeout` is the remaining seconds, and `waited` is those since the request was made.

    `attempt` is unique. `after` is the previous attempt for this key, if that is still in flight. Unless the receiver
    has accepted that one, it refuses this one, so that calls cannot overtake each other.

    `deadline` is by the receiver's Trio clock. Unlike `timeout`, it does not move if the message is delayed. If it has
    passed, the receiver refuses the call, with the time of its clock as the second of the `details`.
    """

    data: bytes
    kind: str
    key: bytes
    message_type: str
    request_id: bytes
    has_generated_id: bool
    may_be_applied: bool
    callers: tuple[tuple[str, bytes], ...]
    is_awaited: bool
    timeout: float
    attempt: bytes
    after: bytes
    blame: int = 0
    deadline: float | None = None
    waited: float = 0.0


@attrs.frozen
class StoredRequest:
    """The request of a process that hosts no entities, as the argument of a job whose result is a `Response`."""

    kind: str
    key: bytes
    message_type: str
    data: bytes
    request_id: bytes
    timeout: float
    """Seconds from the insert of the job, or from its `scheduled_at` if that is earlier."""
    is_repeat: bool = False
    """Whether it replaces a job whose process has stopped responding."""


@attrs.frozen
class AtStake(Request[None], _HostMessage):
    """Tells the sender of an `Invoke` with `blame` what the loss of this owner would add. An empty one is a ping."""

    kind: str = ""
    key: bytes = b""
    attempt: bytes = b""
    stake: int = 0


@attrs.frozen
class MessagesDue(_HostMessage):
    """A hint that the receiver's partitions have new outbox messages. Losing it only delays them."""


@attrs.frozen
class PartitionsMoved(_HostMessage):
    """A hint to read the owners from the store again."""


def register_messages(messages: Messages) -> None:
    if Invoke not in messages:
        messages.add(Invoke, name="tenure.entities.Invoke", answer=Response)
        messages.add(AtStake, name="tenure.entities.AtStake")
        messages.add(MessagesDue, name="tenure.entities.MessagesDue")
        messages.add(PartitionsMoved, name="tenure.entities.PartitionsMoved")


def encode_result(call: Call, result: Result | str) -> Response:
    """Encode the result of a forwarded call, or the reason to retry it."""
    if isinstance(result, bytes):
        return Response(result)
    may_be_applied = call.may_be_applied or isinstance(result, DeliveryUnknown | trio.TooSlowError)
    return attrs.evolve(error_response(result), may_be_applied=may_be_applied, blame=call.blame)


def error_response(error: Exception | str) -> Response:
    """Encode an error. One that the protocol has no code for becomes a reason to retry."""
    code, *details = _encode_error(error)
    return Response(b"", code, tuple(encodable(text, MAX_TEXT_LENGTH) for text in details))


def _encode_error(error: Exception | str) -> tuple[str, ...]:
    match error:
        case TurnFailed(cause=cause):
            failure = remote_failure(cause)
            return "failed", failure.kind, failure.text, failure.trace
        case OwnersLost():
            return ("owners_lost",)
        case InvalidState():
            report_received(error, current_cell())  # The caller gets a copy, which a test cannot trace to this error.
            return "invalid_state", error.problem
        case MessageRefused():
            return ("refused",)
        case MailboxFull():
            return "full", str(error.limit)
        case NotDelivered():
            return "rejected", error.why
        case ValueError():
            return "invalid_request", str(error)
        case _:
            return "retry", str(error)


def decode_result(call: Call, response: Response) -> Result | str:
    """Return the result of a forwarded call, or the reason to retry it."""
    if response.code == "ok":
        return response.data
    return decode_error(response, call.entity, call.message, call.message_type)


def decode_error(response: Response, entity: EntityId, message: object, message_type: str) -> Exception | str:
    """Reverse `error_response`."""
    path = path_of(entity)
    match response.code, response.details:
        case "retry", (reason, *_):
            return reason
        case "failed", (kind, text, trace, *_):
            return TurnFailed(path, message, RemoteFailure(kind, text, trace))
        case "invalid_state", (problem, *_):
            return InvalidState(path, problem)
        case "owners_lost", _:
            return owners_lost(entity, message, message_type)
        case "refused", _:
            return MessageRefused(path, type(message))
        case "full", (limit, *_) if limit.isdecimal():
            return TooManyRequests(path, int(limit), int(limit))
        case "rejected", (reason, *_):
            return NotDelivered(path, reason)
        case "invalid_request", (problem, *_):
            return ValueError(problem)
        case _:
            return DeliveryUnknown(path, f"the owner replied with the unknown code {response.code!r}")
