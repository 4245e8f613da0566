"""Serialization errors. Invalid input from a peer always raises a subclass of `Refused`."""

from __future__ import annotations

from lifecycle._util._error_classes import error_fields, export_errors
from transport._errors import TransportError


class WireError(TransportError):
    """Base class of serialization and framing errors."""


# -- receiving


class Refused(WireError):
    """Input from a peer is invalid. Only one frame is affected, except with `BundleRefused`."""


@error_fields
class BundleRefused(Refused):
    """A WebSocket message violates the link protocol. The link must be closed."""

    problem: str

    def __str__(self) -> str:
        return f"Link protocol violation ({self.problem}); close the link"


@error_fields
class FrameRefused(Refused):
    """A frame is malformed."""

    problem: str

    def __str__(self) -> str:
        return f"Dropped a malformed frame: {self.problem}"


@error_fields
class OperationUnknown(Refused):
    """Frame `id` has a mandatory `operation` that this version does not support."""

    operation: int
    id: int

    def __str__(self) -> str:
        return f"Unknown operation {self.operation} in frame {self.id}. The peer may run a newer version."


@error_fields
class NameRefused(Refused):
    """A peer sent an invalid atom frame or used an unassigned name number."""

    number: int
    problem: str

    def __str__(self) -> str:
        return f"Invalid interned name number {self.number}: {self.problem}"


@error_fields
class ClassUnknown(Refused):
    """A received message has the unregistered class name `name`."""

    name: str

    def __str__(self) -> str:
        return (
            f"Received unknown message class {self.name!r}. Register it under that name with Messages.add(), and its "
            "custom field types with register_type() at import time."
        )


@error_fields
class MessageRefused(Refused):
    """A received message cannot be deserialized as the class `name`. See `problem` and `__cause__`."""

    name: str
    problem: str

    def __str__(self) -> str:
        return f"Cannot deserialize message {self.name!r}: {self.problem}"


# -- sending


@error_fields
class FrameUnfit(WireError):
    """A frame cannot be encoded because a field is out of range or too long."""

    problem: str

    def __str__(self) -> str:
        return f"Cannot encode frame: {self.problem}"


@error_fields
class ClassUnfit(WireError):
    """A class cannot be registered for serialization. `field` is the dotted path of the problem, or empty."""

    name: str
    field: str
    problem: str

    def __str__(self) -> str:
        place = f"field {self.field!r} of " if self.field else ""
        return f"Cannot serialize {place}{self.name!r}: {self.problem}"


@error_fields
class ClassNotAdded(WireError):
    """An outgoing message has the unregistered class `name`."""

    name: str

    def __str__(self) -> str:
        return f"Message class {self.name!r} is not registered. Call Messages.add() on both sides."


@error_fields
class MessageUnfit(WireError):
    """A message of the class `name` holds a value that cannot be serialized. See `problem` and `__cause__`."""

    name: str
    problem: str

    def __str__(self) -> str:
        return f"Cannot serialize message {self.name!r}: {self.problem}"


export_errors("transport.wire", private=(BundleRefused, FrameRefused, FrameUnfit, OperationUnknown))
