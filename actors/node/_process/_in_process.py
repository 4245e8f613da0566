"""`in_process`: a body that runs in a process of its own, wherever a body is taken."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar, final, overload

from actors._core._actor import Actor
from actors._errors import InvalidSetting
from actors.node._proxy._proxy import check_ahead
from actors.node._remoting._spawn_spec import SpawnSpec

from ._proxy import ProcessProxy

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors._mailbox._inbox import Inbox
    from actors._mailbox._settings import Mailbox

M = TypeVar("M")
P = ParamSpec("P")


@overload
def in_process(body: Callable[P, Actor[M]], /, *, ahead: int = 1, overrun: float = inf) -> Callable[P, Actor[M]]: ...
@overload
def in_process(
    body: Callable[Concatenate[Inbox[M], P], Awaitable[None]], /, *, ahead: int = 1, overrun: float = inf
) -> Callable[P, Actor[M]]: ...
def in_process(body: Callable[..., object], /, *, ahead: int = 1, overrun: float = inf) -> Callable[..., Actor[Any]]:
    """The same body, but each actor that is made from it runs in a process of its own. Give it to `spawn`, `Child`,
    `pool` or `Supervisor` like any other: `await system.pool(in_process(Square), 3, size=4)`.

    Ref, mailbox, supervision, watches and the place in the tree are here, and outlive the process. Messages, answers
    and arguments cross as copies, so they are attrs classes or dataclasses with fields that can be sent. The body must
    be a class or a function that the other process can import.

    `ahead` is how many messages the process may have at a time, the one in hand included. With 1, what is in the
    mailbox survives a crash, as it does without a process; more hide the way there, and a process that dies takes them
    along. `overrun` is how many seconds the process may still be busy with a request when its asker has gone; then it
    is killed, and the supervisor decides.

    Sync. Raises `NotABody`, `InvalidSetting`.
    """
    check_ahead(ahead)
    if not overrun >= 0:
        raise InvalidSetting(f"overrun must be at least 0 seconds (got {overrun!r})")
    return ProcessFactory(body, ahead, overrun)


@final
class ProcessFactory:
    """Makes the actors that stand here for those in processes."""

    def __init__(self, body: Callable[..., object], ahead: int, overrun: float) -> None:
        self.stands_for_ = SpawnSpec(body).body
        self.mailbox: Mailbox = getattr(body, "mailbox", Actor.mailbox)
        self.__name__ = body.__name__
        self.__qualname__ = body.__qualname__
        self._ahead = ahead
        self._overrun = overrun

    def __repr__(self) -> str:
        return f"in_process({self.__qualname__})"

    def __call__(self, *args: object) -> Actor[Any]:
        return ProcessProxy(self.stands_for_, args, self._ahead, self._overrun)
