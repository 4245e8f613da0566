"""Serialization errors. Invalid input from a peer always raises a subclass of `Refused`."""

from lifecycle._util._error_classes import export_errors
from transport._errors import TransportError


class WireError(TransportError):
    """Base class of serialization and framing errors."""


# -- receiving


class Refused(WireError):
    """Input from a peer is invalid. Only one frame is affected, except with `BundleRefused`."""


class BundleRefused(Refused):
    """A WebSocket message violates the link protocol. The link must be closed."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem

    def __str__(self) -> str:
        return f"Link protocol violation ({self.problem}); close the link"


def malformed_frame(problem: str) -> Refused:
    return Refused(f"Dropped a malformed frame: {problem}")


class OperationUnknown(Refused):
    """Frame `id` has a mandatory `operation` that this version does not support."""

    def __init__(self, operation: int, id: int) -> None:
        super().__init__(operation, id)
        self.operation = operation
        self.id = id

    def __str__(self) -> str:
        return f"Unknown operation {self.operation} in frame {self.id}. The peer may run a newer version."


def invalid_name(number: int, problem: str) -> Refused:
    return Refused(f"Invalid interned name number {number}: {problem}")


class ClassUnknown(Refused):
    """A received message has the unregistered class name `name`, which a reader of the dead letters may need."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name

    def __str__(self) -> str:
        return (
            f"Received unknown message class {self.name!r}. Register it under that name with Messages.add(), and its "
            "custom field types with register_type() at import time."
        )


class MessageRefused(Refused):
    """A received message cannot be deserialized as the class `name`. See `problem` and `__cause__`."""

    def __init__(self, name: str, problem: str) -> None:
        super().__init__(name, problem)
        self.name = name
        self.problem = problem

    def __str__(self) -> str:
        return f"Cannot deserialize message {self.name!r}: {self.problem}"


# -- sending


class FrameUnfit(WireError):
    """A frame cannot be encoded because a field is out of range or too long."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem

    def __str__(self) -> str:
        return f"Cannot encode frame: {self.problem}"


class ClassUnfit(WireError):
    """A class cannot be registered for serialization. `field` is the dotted path of the problem, or empty."""

    def __init__(self, name: str, field: str, problem: str) -> None:
        super().__init__(name, field, problem)
        self.name = name
        self.field = field
        self.problem = problem

    def __str__(self) -> str:
        place = f"field {self.field!r} of " if self.field else ""
        return f"Cannot serialize {place}{self.name!r}: {self.problem}"


class ClassNotAdded(WireError):
    """An outgoing message has the unregistered class `name`."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name

    def __str__(self) -> str:
        return f"Message class {self.name!r} is not registered. Call Messages.add() on both sides."


class MessageUnfit(WireError):
    """A message of the class `name` holds a value that cannot be serialized. See `problem` and `__cause__`."""

    def __init__(self, name: str, problem: str) -> None:
        super().__init__(name, problem)
        self.name = name
        self.problem = problem

    def __str__(self) -> str:
        return f"Cannot serialize message {self.name!r}: {self.problem}"


export_errors("transport.wire", private=(BundleRefused, ClassUnknown, FrameUnfit, OperationUnknown))
