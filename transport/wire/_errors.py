"""What can go wrong between an object and its bytes. What comes from outside is a `Refused`, whatever it was."""

from __future__ import annotations

from transport._errors import TransportError


class WireError(TransportError):
    """Root of the errors of this package."""


# ---------------------------------------------------------------- what was received


class Refused(WireError):
    """Bytes from a peer were not understood. One frame is lost by it, but for `BundleRefused`."""


class BundleRefused(Refused):
    """A websocket message breaks the rules of links. Nothing behind it can be trusted: close the link."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem

    def __str__(self) -> str:
        return f"Link protocol violation ({self.problem}); close the link"


class FrameRefused(Refused):
    """A frame is malformed."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem

    def __str__(self) -> str:
        return f"Dropped a malformed frame: {self.problem}"


class OperationUnknown(Refused):
    """A frame wants something that this version does not know. `operation` is its number, `id` that of the frame."""

    def __init__(self, operation: int, id: int) -> None:
        super().__init__(operation, id)
        self.operation = operation
        self.id = id

    def __str__(self) -> str:
        return f"Unknown operation {self.operation} in frame {self.id}. The peer may run a newer version."


class NameRefused(Refused):
    """A peer gave a number to a name against the rules, or used one that it never gave."""

    def __init__(self, number: int, problem: str) -> None:
        super().__init__(number, problem)
        self.number = number
        self.problem = problem

    def __str__(self) -> str:
        return f"Invalid interned name number {self.number}: {self.problem}"


class ClassUnknown(Refused):
    """A message is of a class that was not added here. `name` is what the peer calls it."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name

    def __str__(self) -> str:
        return f"Received unknown message class {self.name!r}. Register it under that name with Messages.add()."


class MessageRefused(Refused):
    """What was received does not fit its class, whose name is `name`. The cause says more, where there is one."""

    def __init__(self, name: str, problem: str) -> None:
        super().__init__(name, problem)
        self.name = name
        self.problem = problem

    def __str__(self) -> str:
        return f"Cannot deserialize message {self.name!r}: {self.problem}"


# ---------------------------------------------------------------- what was to be sent


class FrameUnfit(WireError):
    """A frame cannot be written: a number is out of range, or a part too long."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem

    def __str__(self) -> str:
        return f"Cannot encode frame: {self.problem}"


class ClassUnfit(WireError):
    """A class was not added: its objects would not arrive as they were. `field` is where, with dots, or ""."""

    def __init__(self, name: str, field: str, problem: str) -> None:
        super().__init__(name, field, problem)
        self.name = name
        self.field = field
        self.problem = problem

    def __str__(self) -> str:
        place = f"field {self.field!r} of " if self.field else ""
        return f"Cannot serialize {place}{self.name!r}: {self.problem}"


class ClassNotAdded(WireError):
    """A message of a class was to be sent that was not added. `name` is that of the class in this program."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name

    def __str__(self) -> str:
        return f"Message class {self.name!r} is not registered. Call Messages.add() on both sides."


class MessageUnfit(WireError):
    """A message holds what cannot be sent. `name` is that of its class; the cause says more, where there is one."""

    def __init__(self, name: str, problem: str) -> None:
        super().__init__(name, problem)
        self.name = name
        self.problem = problem

    def __str__(self) -> str:
        return f"Cannot serialize message {self.name!r}: {self.problem}"
