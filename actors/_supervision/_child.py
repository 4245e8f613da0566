"""Child specifications for supervisors."""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING, Generic, Never, TypeAlias, TypeVar, TypeVarTuple, final, overload

from actors._core._actor import is_actor
from actors._core._namespace import check_name
from actors._errors import InvalidStrategy, NotABody
from lifecycle._util._callables import name_of
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._validation import is_number

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors._core._actor import Actor
    from actors._core._inbox import Inbox
    from actors._mailbox._settings import Mailbox

    from ._policy import RestartKind

M_contra = TypeVar("M_contra", contravariant=True)
Ts = TypeVarTuple("Ts")


@final
class Child(Generic[M_contra]):
    """The specification of a supervised actor. See `System.spawn` for `body`, `args`, `name`, `mailbox` and `inline`.

    `restart` is *permanent* (always restarted), *transient* (restarted after a failure) or *temporary* (never
    restarted). `shutdown` is the number of seconds that the supervisor waits for this child to stop before it moves on
    to the previous one.

    Raises `InvalidStrategy`, `NameInvalid`, or `NotABody` for an `Actor` instance that is not temporary.

    Example::

        async def printer(inbox: Inbox[str], prefix: str) -> None:
            async for msg in inbox:
                print(prefix, msg)

        child = Child(printer, "audit:", name="audit", restart="transient", shutdown=2)
        supervision = await system.supervise(one_for_one(), child)
        assert supervision.child("audit", printer).path == "/audit"
    """

    @overload
    def __init__(
        self, body: Callable[[*Ts], Actor[M_contra]], /, *args: *Ts, name: str | None = None,
        restart: RestartKind = "permanent", shutdown: float | timedelta | None = None, mailbox: Mailbox | None = None,
        inline: bool | None = None,
    ) -> None: ...  # fmt: skip
    @overload
    def __init__(
        self, body: Callable[[Inbox[M_contra], *Ts], Awaitable[None]], /, *args: *Ts, name: str | None = None,
        restart: RestartKind = "permanent", shutdown: float | timedelta | None = None, mailbox: Mailbox | None = None,
        inline: bool | None = None,
    ) -> None: ...  # fmt: skip
    def __init__(
        self, body: Callable[..., object], /, *args: object, name: str | None = None,
        restart: RestartKind = "permanent", shutdown: float | timedelta | None = None, mailbox: Mailbox | None = None,
        inline: bool | None = None,
    ) -> None:  # fmt: skip
        shutdown = to_optional_seconds(shutdown)
        if is_actor(body) and restart != "temporary":
            raise NotABody(repr(body), "an instance, which cannot be recreated on restart")
        if name is not None:
            check_name(name)
        if restart not in ("permanent", "transient", "temporary"):
            raise InvalidStrategy(f"restart must be permanent, transient or temporary (got {restart!r})")
        if shutdown is not None and not (is_number(shutdown) and shutdown >= 0):
            raise InvalidStrategy(f"shutdown must be a finite number of seconds, at least 0 (got {shutdown!r})")
        self.body = body
        self.args = args
        self.name = name
        self.restart: RestartKind = restart
        self.shutdown = shutdown
        self.mailbox = mailbox
        self.inline = inline

    def __repr__(self) -> str:
        return f"<Child {self.name or name_of(self.body, qualified=True)} {self.restart}>"


AnyChild: TypeAlias = Child[Never]
"""A `Child` with any message type."""
