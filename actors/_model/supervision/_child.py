"""Child specifications for supervisors."""

from collections import defaultdict, deque
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any, Generic, Never, TypeVar, final, overload

from actors._errors import InvalidSetting, NotABody
from actors._model.core._actor import ActorFor, is_actor
from actors._model.core._keywords import keyword_error
from actors._model.core._namespace import check_name
from lifecycle._util._callables import name_of
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._validation import is_number
lazy from actors._mailbox._settings import Mailbox
lazy from actors._model.core._inbox import Inbox
lazy from actors._model.core._remote_parts import RemoteSupervisor

from ._policy import RestartKind, Strategy, keep_restarting, one_for_all, one_for_one, rest_for_one

M_contra = TypeVar("M_contra", contravariant=True)


@final
class Child(Generic[M_contra]):
    """The specification of a supervised actor. See `System.spawn` for `body`, `args`, `name`, `mailbox` and `inline`.

    `restart` is *permanent* (always restarted), *transient* (restarted after a failure) or *temporary* (never
    restarted). `shutdown` is the number of seconds for which the other actors wait for this child in a shutdown. By
    default, they wait for its backlog for three quarters of the shutdown timeout. Outside a shutdown, it is the time
    after which the supervisor cancels a child that it stops; see `Supervisor`.

    Raises `InvalidSetting`, `NameInvalid`, or `NotABody` for an `Actor` instance that is not temporary.

    Example::

        async def printer(inbox: Inbox[str], prefix: str) -> None:
            async for msg in inbox:
                print(prefix, msg)

        child = Child(printer, "audit:", name="audit", restart="transient", shutdown=2)
        supervision = await system.supervise(one_for_one(), child)
        assert supervision.child("audit", printer).path == "/audit"
    """

    @overload
    def __init__[*Ts](
        self,
        body: Callable[[*Ts], ActorFor[M_contra]],
        /,
        *args: *Ts,
        name: str | None = None,
        restart: RestartKind = "permanent",
        shutdown: float | timedelta | None = None,
        mailbox: Mailbox | None = None,
        inline: bool | None = None,
    ) -> None: ...
    @overload
    def __init__(
        self,
        body: ActorFor[M_contra],
        /,
        *,
        name: str | None = None,
        restart: RestartKind = "permanent",
        shutdown: float | timedelta | None = None,
        mailbox: Mailbox | None = None,
        inline: bool | None = None,
    ) -> None: ...
    @overload
    def __init__[*Ts](
        self,
        body: Callable[[Inbox[M_contra], *Ts], Awaitable[None]],
        /,
        *args: *Ts,
        name: str | None = None,
        restart: RestartKind = "permanent",
        shutdown: float | timedelta | None = None,
        mailbox: Mailbox | None = None,
        inline: bool | None = None,
    ) -> None: ...
    def __init__(
        self,
        body: Any,
        /,
        *args: object,
        name: str | None = None,
        restart: RestartKind = "permanent",
        shutdown: float | timedelta | None = None,
        mailbox: Mailbox | None = None,
        inline: bool | None = None,
        **unknown: object,
    ) -> None:
        if unknown:
            raise keyword_error("Child", body, unknown)
        shutdown = to_optional_seconds(shutdown)
        if is_actor(body) and restart != "temporary":
            raise NotABody(repr(body), "an instance, which cannot be recreated on restart")
        if name is not None:
            check_name(name)
        if restart not in ("permanent", "transient", "temporary"):
            raise InvalidSetting(f"restart must be permanent, transient or temporary (got {restart!r})")
        if shutdown is not None and not (is_number(shutdown) and shutdown >= 0):
            raise InvalidSetting(f"shutdown must be a finite number of seconds, at least 0 (got {shutdown!r})")
        self.body: Callable[..., object] = body
        self.args = args
        self.name = name
        self.restart: RestartKind = restart
        self.shutdown = shutdown
        self.mailbox = mailbox
        self.inline = inline
        self.is_pool_member_: bool = False
        self.is_restarted_elsewhere_: bool = False
        """Whether Tenure has made the child temporary only because a proxy or a router decides on its restarts."""
        self.remote_supervisor_: RemoteSupervisor | None = None

    def __repr__(self) -> str:
        return f"<Child {self.name or name_of(self.body, qualified=True)} {self.restart}>"


AnyChild = Child[Never]
"""A `Child` with any message type."""


def check_arguments(strategy: object, children: tuple[object, ...]) -> None:
    """Raise `InvalidSetting` unless these are a `Strategy` and `Child` objects."""
    if not isinstance(strategy, Strategy):
        is_uncalled = strategy in (keep_restarting, one_for_one, one_for_all, rest_for_one)
        remedy = f"Call it: {name_of(strategy)}()." if is_uncalled else "Pass one first, such as one_for_one()."
        raise InvalidSetting(f"A supervisor requires a Strategy (got {strategy!r}). {remedy}")
    for child in children:
        if not isinstance(child, Child):
            remedy = f"Wrap it: Child({name_of(child)})." if callable(child) else "Pass each Child as its own argument."
            raise InvalidSetting(f"A supervisor's children must be Child objects (got {child!r}). {remedy}")


def match_children(old: tuple[AnyChild, ...], new: tuple[AnyChild, ...]) -> dict[int, int]:
    """Map the indexes of `old` to those of `new` that have the same name and body. Equal ones match in order."""
    unmatched: defaultdict[tuple[str | None, str], deque[int]] = defaultdict(deque)
    for index, child in enumerate(new):
        unmatched[child.name, name_of(child.body, qualified=True)].append(index)
    candidates = (unmatched[child.name, name_of(child.body, qualified=True)] for child in old)
    return {index: found.popleft() for index, found in enumerate(candidates) if found}
