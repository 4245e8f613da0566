"""The base class for actors that keep state in `self` and have one handler method per message class."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, Generic, Never, Protocol, Self, TypeGuard, TypeVar, overload

from actors._mailbox._settings import Mailbox
from lifecycle._util._annotations import base_arguments

from ._handlers import HandlerTable, check_complete, check_decorated, compile_handlers, undecorated_methods
from ._methods._decorator import methods_of
lazy from ._context import ActorContext
lazy from ._idle._wait import ChildProcess
lazy from ._inbox import Inbox
lazy from ._message import Exit
lazy from ._methods._message_class import Call

M_contra = TypeVar("M_contra", contravariant=True, default=Never)


class ActorFor[M](Protocol):
    """An actor that accepts `M`, which is its header or else `Call` of its class.

    A parameter that determines the type of a ref uses this, because `Actor[M]` gives `Never` if there is no header.
    """

    def accept_(self, message: M, /) -> None: ...


class _WithHeader[A, M](Protocol):
    """An actor of the class `A` whose header lists at most `M`. `Actor[M]` can only say "at least"."""

    def header_(self, actor: A, /) -> M: ...


class _NoContext:
    """The value of `Actor.context` until the system gives the instance its own."""

    def __get__(self, actor: object, owner: type[object]) -> object:
        if actor is None:
            return self
        raise AttributeError(
            f"{owner.__qualname__} has no context yet. self.context is not available in __init__() or before the actor"
            " is spawned. Use it in started() or later.",
            name="context",
            obj=actor,
        )


class Actor(Generic[M_contra]):
    """Base class for actors. Put `@method` above each method that others may send as a message.

    Type checkers give the ref of `class Counter(Actor)` the type `Ref[Call[Counter]]`. An actor that has `@handles`
    methods lists all that it accepts in a type argument, its *header*, as in `Actor[Call["Counter"] | Terminated]`.
    As an annotation, a bare `Actor` stands for any actor.

    An actor processes one message at a time. An unhandled exception in a handler crashes it, and its supervisor decides
    what happens next. A restart creates a new instance from the factory. An instance is also a callable that takes an
    `Inbox`, so it can be spawned directly.

    Defining a subclass raises `HandlerMissing` if a declared message class has no handler.

    Example::

        class Counter(Actor):
            count = 0

            @method
            def increment(self) -> int:
                self.count += 1
                return self.count

        counter = await system.spawn(Counter)
        assert await counter.ask(Counter.increment()) == 1
    """

    mailbox: ClassVar[Mailbox] = Mailbox()
    """The mailbox limit and overflow policy. `spawn(mailbox=...)` overrides it."""

    cancel_abandoned: ClassVar[bool] = True
    """Whether cancelling an ask also cancels its async handler. The `shield` of a method or message overrides this."""

    inline: ClassVar[bool] = True
    """Whether `ask` may run a synchronous handler on the caller's stack while the actor is idle.

    The handler then appears in its caller's traceback. A handler never runs inside `tell`.
    """

    handlers_: ClassVar[HandlerTable] = HandlerTable({}, {})
    hooks_: ClassVar[frozenset[str]] = frozenset()
    interrupt_on_stop_: ClassVar[bool] = False
    is_internal_: ClassVar[bool] = False
    """Whether this is a part of Tenure with its own rules for a shutdown. It reports no losses."""
    hosts_applications_: ClassVar[bool] = False
    """Whether its descendants are the application's actors, although it `is_internal_`."""
    starts_actors_on_demand_: ClassVar[bool] = False
    """Whether a message can give it a child with a `stopping` hook, so that it must stop in its turn."""
    runs_turns_: ClassVar[bool] = False
    """Whether this internal actor runs the application's handlers, so that a shutdown waits for them."""
    holds_lock_for_child_: ClassVar[bool] = False
    """Whether it must stop with the child of its supervisor, so that another process can take over."""
    has_endless_tasks_: ClassVar[bool] = False
    """Whether its `start_service` tasks only wait for input, so that `System.wait_idle` must not wait for them."""

    if TYPE_CHECKING:

        @property
        def context[M](self: ActorFor[M]) -> ActorContext[M]:
            """The actor's interface to the system. Available in `started` and later, but not in `__init__`."""
            raise NotImplementedError

        @context.setter
        def context(self, context: ActorContext[Any]) -> None: ...

        def header_(self, actor: Self, /) -> M_contra: ...  # type: ignore[misc]

        # Type checkers take the first signature that fits the class. `tests/typing/headerless_planted.py` covers each.
        @overload  # The header is `Any` or `object`.
        def accept_(self: Actor[object], message: M_contra, /) -> None: ...
        @overload  # The annotation is a bare `Actor`, which says nothing about the messages.
        def accept_(self: _WithHeader[Actor, Never], message: Any, /) -> None: ...
        @overload  # The class has no header.
        def accept_[A](self: _WithHeader[A, Never], message: Call[A], /) -> None: ...
        @overload
        def accept_(self, message: M_contra, /) -> None: ...
        def accept_(self, message: Any, /) -> None: ...

    else:
        context: ActorContext[M_contra] = _NoContext()
        """The actor's interface to the system. Available in `started` and later, but not in `__init__`."""

    def __init_subclass__(cls, **kwargs: object) -> None:
        super().__init_subclass__(**kwargs)
        cls.handlers_ = compile_handlers(cls)
        hooks = ("started", "stopping", "restarting", "__call__")
        cls.hooks_ = frozenset(hook for hook in hooks if getattr(cls, hook) is not getattr(Actor, hook))
        if "__call__" not in cls.hooks_:
            protocols = base_arguments(cls, Actor)
            for (protocol,) in protocols:
                check_complete(cls, protocol, cls.handlers_)
                check_decorated(cls, protocol)
            has_no_declaration = not (protocols or cls.handlers_.declared)
            looks_ported = has_no_declaration and undecorated_methods(cls)  # from Pykka or Ray
            cls.handlers_.explains_calls = bool(looks_ported or methods_of(cls))

    async def started(self) -> None:
        """Initialize the actor. Called at every start and restart, before the first message.

        `spawn` waits for this hook. If it raises, the start fails. Open resources with `context.enter`.

        If the hook waits for a distributed lock or in `context.enter`, and the actor has no messages, there is no work
        to save. A shutdown then cancels the start after a sixth of its time (4.8 s by default), and any other stop
        after 5 s. The `stopping` hook does not run.
        """

    async def stopping(self, reason: Exit) -> None:
        """Clean up. Called once at termination, after the mailbox has closed and the children have stopped.

        The hook may await: it is shielded from cancellation until the shutdown deadline.
        """

    async def restarting(self, cause: BaseException) -> None:
        """Clean up the old instance before a restart replaces it. Shielded like `stopping`.

        Its children have ended by then. They first finish their told messages, until 5 s pass without progress.
        """

    @overload  # Without a header, an override may have `Inbox[Call[Counter]]` or `Inbox[Never]`, and call this with it.
    async def __call__(self: _WithHeader[Never, Never], inbox: Inbox[Any], /) -> None: ...
    @overload
    async def __call__(self, inbox: Inbox[M_contra], /) -> None: ...
    async def __call__(self, inbox: Inbox[Any], /) -> None:
        """Dispatch messages from `inbox` to the handlers until the actor is asked to stop."""
        await inbox.serve_(self)

    def must_end_handler_(self) -> bool:
        """Return whether `context.stopping` is true for the current handler, although further messages may follow."""
        return False

    def active_runs_(self) -> int | None:
        """Return the number of scheduled runs in progress, or None if the actor has no schedule."""
        return None

    def child_process_(self) -> ChildProcess | None:
        """Return the process that this proxy owns, if any."""
        return None


def is_actor(what: object) -> TypeGuard[Actor[Any]]:
    """Return whether `what` is an `Actor` instance."""
    return isinstance(what, Actor)


def finishes_abandoned(actor: Actor[Any], message_type: type[object]) -> bool:
    """Return whether the running handler of `message_type` finishes, however long that takes, if its caller leaves."""
    shield = actor.handlers_.shield_of(message_type)
    return not actor.cancel_abandoned if shield is None else shield
