"""The `Request` base class and the messages that the framework sends."""

from __future__ import annotations

from typing import Any, ClassVar, Generic, Literal, Protocol, Self, TypeVar

import attrs

from lifecycle._util._contents import class_only
from lifecycle._util._text import cause_repr
lazy from actors._model.routing._topic import Topic

from ._execution import execution_of
lazy from ._ref import AnyRef

R = TypeVar("R")  # Invariant, or a type checker would accept a reply of any type for a `Request[R]`.
R_co = TypeVar("R_co", covariant=True)
M_co = TypeVar("M_co", covariant=True)

ExitKind = Literal["finished", "stopped", "drained", "killed", "failed", "lost"]
DeadReason = Literal[
    "stopped", "refused", "crashed", "killed", "displaced", "stale", "full", "undecodable", "disconnected"
]


class Request(Generic[R]):
    """Base class for messages that have a reply of type `R`, as in `class Balance(Request[int])`.

    Any object can be a message, but `ask` requires a `Request`. Sender and receiver share the object, so make messages
    immutable (`@attrs.frozen`). The class attributes below work on any message class.

    Example::

        @attrs.frozen
        class Greet(Request[str]):
            name: str

        async def greeter(inbox: Inbox[Greet]) -> None:
            async for msg in inbox:
                inbox.reply(msg, f"Hello, {msg.name}!")

        ref = await system.spawn(greeter)
        assert await ref.ask(Greet("Ada")) == "Hello, Ada!"
    """

    __slots__: ClassVar[tuple[str, ...]] = ()

    shield: ClassVar[bool] = False
    """Whether a running handler finishes when the ask is cancelled. A class that sets False has it cancelled at once.

    If no subclass sets this, Tenure cancels the handler, but may first give it up to 5 s if it seems to have half
    changed its actor. Set it wherever the outcome matters.
    """

    control: ClassVar[bool] = False
    """Whether the message uses the mailbox's control queue, which has priority over ordinary messages."""

    def _pair(self) -> tuple[Self, R]:
        raise NotImplementedError  # for type checkers only


class Asked(Protocol[M_co, R_co]):
    """A protocol for type checkers: a message of type `M` whose reply has type `R`."""

    def _pair(self) -> tuple[M_co, R_co]: ...


@attrs.frozen
class Exit:
    """The reason an actor terminated."""

    kind: ExitKind
    """The kind of exit.

    - *finished*: the actor returned.
    - *stopped*, *drained*, *killed*: it was asked to stop in that mode.
    - *failed*: it raised an exception.
    - *lost*: its process is unreachable, so its state is unknown.
    """

    cause: BaseException | None = attrs.field(default=None, repr=cause_repr)
    """The exception for a *failed* or *lost* exit."""

    @property
    def failed(self) -> bool:
        """Whether the actor terminated with an exception."""
        return self.kind == "failed"


@attrs.frozen(eq=False)
class Terminated:
    """Notification that a watched actor terminated. Delivered once per watch.

    It comes after the messages that the actor sent to the watcher, and otherwise ahead of ordinary messages.

    Example::

        async def worker(inbox: Inbox[str]) -> None:
            async for msg in inbox:
                print(msg)

        async def monitor(inbox: Inbox[Terminated], ref: AnyRef, reasons: list[str]) -> None:
            inbox.context.watch(ref)
            reasons.append((await anext(inbox)).reason.kind)

        reasons: list[str] = []
        ref = await system.spawn(worker)
        watcher = await system.spawn(monitor, ref, reasons)
        await ref.kill()
        await watcher.wait_stopped()
        assert reasons == ["killed"]
    """

    ref: AnyRef
    reason: Exit


@attrs.frozen
class DeadLetter:
    """A record of a message that will never be processed."""

    message: object = attrs.field(repr=class_only)
    sender: AnyRef | None
    """The sender, or None if the message was not sent by an actor."""
    recipient: str
    """The path of the intended recipient."""
    reason: DeadReason
    """Why the message was not processed. `"disconnected"` means that the link to the recipient's node closed before the
    message was sent. `"undecodable"` means that a message from another node could not be deserialized, and `message`
    then holds the exception."""


@attrs.frozen(eq=False)
class Lagged:
    """Notification that a subscriber missed `missed` messages of `topic` since the last one it received."""

    topic: Topic[Any]
    missed: int


def declares_reply(message_type: type[object]) -> bool:
    """Return whether this class declares the type of its reply."""
    return issubclass(message_type, Request)


def is_control(message_type: type[object]) -> bool:
    """Return whether messages of this class use the control queue."""
    return getattr(message_type, "control", False) is True


def declared_shield(message_type: type[object]) -> bool | None:
    """Return the `shield` of this class, or None if it has only the default of `Request`."""
    owner = next((base for base in message_type.__mro__ if "shield" in vars(base)), Request)
    shield = None if owner is Request else getattr(message_type, "shield", None)
    return shield if isinstance(shield, bool) else None


class ControlTypes(dict[type[object], bool]):
    """A bounded, per-system cache of `is_control`."""

    LIMIT = 4096

    def __init__(self) -> None:
        super().__init__()
        self.data_types: set[type[object]] = set()
        """The classes known to use the data queue. A set lookup is faster than one in a `dict` subclass."""

    def __missing__(self, message_type: type[object]) -> bool:
        if len(self) >= self.LIMIT:
            self.clear()
            self.data_types.clear()
        answer = self[message_type] = is_control(message_type)
        if not answer and not execution_of(message_type).streams:  # `offer` checks how a stream is requested.
            self.data_types.add(message_type)
        return answer
