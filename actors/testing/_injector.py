"""Apply a fault plan by wrapping an actor's handlers or inbox."""

from __future__ import annotations

import functools
import types
from typing import TYPE_CHECKING, Any, Self, cast, final

import trio

from actors import Actor, MessageDropped, NotABody, Supervisor
from actors._core._body import takes_inbox
from actors._core._handlers import HandlerTable
from lifecycle._util._callables import resolved

from ._errors import InjectedCrash

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors import Inbox
    from actors._core._cell import Cell

    from ._faults import Body, Fault, FaultPlan


def with_faults(plan: FaultPlan, body: Body) -> Body:
    """See `FaultPlan.wrap`."""
    injector = Injector(plan)
    given: object = body
    if isinstance(given, type):
        if not issubclass(given, Actor) or issubclass(given, Supervisor):
            raise NotABody(
                repr(body), "faults require an Actor class other than Supervisor; wrap a supervisor's children instead"
            )
        return cast("Body", _faulty_class(injector, body))
    if isinstance(given, Actor):
        raise NotABody(repr(body), "an instance; wrap its class or a factory instead")
    if takes_inbox(given):
        return cast("Body", _faulty_function(injector, cast("Any", body)))
    return cast("Body", _faulty_factory(injector, body))


def _faulty_class(injector: Injector, cls: Any) -> object:
    names: dict[str, Any] = {"__module__": cls.__module__, "__qualname__": cls.__qualname__, "__doc__": cls.__doc__}
    if cls.__call__ is not vars(Actor)["__call__"]:  # a custom loop reads the inbox

        async def call(self: Any, inbox: Inbox[Any]) -> None:
            await cls.__call__(self, injector.inbox(inbox))

        names["__call__"] = call
    faulty: Any = types.new_class(cls.__name__, (cls,), exec_body=lambda namespace: namespace.update(names))
    faulty.handlers_ = injector.table(cls.handlers_)
    return faulty


def _faulty_factory(injector: Injector, make: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(make)
    def factory(*args: Any, **kwargs: Any) -> Any:
        actor = make(*args, **kwargs)
        table = getattr(actor, "handlers_", None)
        if isinstance(table, HandlerTable):
            vars(actor)["handlers_"] = injector.table(table)  # affects only this instance
        return actor

    return factory


def _faulty_function(injector: Injector, body: Callable[..., Awaitable[None]]) -> Callable[..., Awaitable[None]]:
    @functools.wraps(body)
    async def faulty(inbox: Inbox[Any], *args: Any, **kwargs: Any) -> None:
        await body(injector.inbox(inbox), *args, **kwargs)

    return faulty


@final
class Injector:
    """An object that applies a plan's faults to messages. Each wrapped body has one."""

    def __init__(self, plan: FaultPlan) -> None:
        self._plan = plan
        self._copies: dict[int, list[object]] = {}  # keyed by id(); the references prevent id reuse

    def decide(self, cell: Cell, message: object) -> Fault | None:
        copies = self._copies.get(id(message))
        if copies:
            copies.pop()
            if not copies:
                del self._copies[id(message)]
            return None
        return self._plan.decide(cell.path, message)

    def table(self, table: HandlerTable) -> HandlerTable:
        """Return a handler table that injects faults."""
        plain: dict[type[object], Any] = {}
        awaiting = {cls: self._wrap_async(handler) for cls, handler in table.async_handlers.items()}
        for cls, handler in table.sync_handlers.items():
            if self._plan.odds["delay"]:
                awaiting[cls] = self._wrap_async(handler)
            else:
                plain[cls] = self._wrap_sync(handler)
        return HandlerTable(plain, awaiting)

    def inbox(self, inbox: Inbox[Any]) -> Inbox[Any]:
        """Return an inbox proxy that injects faults."""
        return cast("Inbox[Any]", _FaultyInbox(self, inbox))

    def _wrap_sync(self, handler: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
        @functools.wraps(handler)
        def faulty(actor: Actor[Any], message: object) -> Any:
            cell = actor.context.cell_
            fault = self.decide(cell, message)
            if fault is not None and self.apply_before_handler(cell, fault):
                return None
            answer = handler(actor, message)
            crash_after(fault)
            return answer

        return _unprotected(faulty)

    def _wrap_async(self, handler: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
        @functools.wraps(handler)
        async def faulty(actor: Actor[Any], message: object) -> Any:
            cell = actor.context.cell_
            fault = self.decide(cell, message)
            if fault is not None:
                if self.apply_before_handler(cell, fault):
                    return None
                if fault.kind == "delay":
                    await trio.sleep(fault.seconds)
            answer = await resolved(handler(actor, message))
            crash_after(fault)
            return answer

        return _unprotected(faulty)

    def apply_before_handler(self, cell: Cell, fault: Fault) -> bool:
        """Apply the part of `fault` that precedes the handler. Return True if the handler must be skipped."""
        if fault.kind == "crash" and not fault.after:
            raise InjectedCrash(fault.path, fault.message, fault.number)
        if fault.kind == "duplicate":
            self._duplicate(cell, fault.message)
        elif fault.kind == "drop":
            _drop(cell, fault.message)
            return True
        return False

    def _duplicate(self, cell: Cell, message: object) -> None:
        item = cell.current
        sender = cell.extras.sender_of(item) if item is not None else None
        if cell.mailbox.offer_quietly((message, sender, None)):
            self._copies.setdefault(id(message), []).append(message)


def _unprotected(handler: Any) -> Callable[[Any, Any], Any]:
    """Allow `KeyboardInterrupt` inside the wrapper, as `@handles` does for handlers."""
    trio.lowlevel.disable_ki_protection(handler)
    return cast("Callable[[Any, Any], Any]", handler)


def crash_after(fault: Fault | None) -> None:
    """Raise a planned crash after the handler has run."""
    if fault is not None and fault.kind == "crash":
        raise InjectedCrash(fault.path, fault.message, fault.number)


def _drop(cell: Cell, message: object) -> None:
    item = cell.current
    assert item is not None, "faults apply only to the current message"
    _, sender, ask = item
    later = cell.extras.later(message)
    if ask is None and later.abandoned:  # sent with tell or send
        cell.dead_letter(message, sender, "displaced")
    later.fail(MessageDropped(cell.path, "fault plan"))


@final
class _FaultyInbox:
    """A fault-injecting proxy for a function actor's inbox."""

    def __init__(self, injector: Injector, inbox: Inbox[Any]) -> None:
        self._injector = injector
        self._inbox = inbox
        self._fault: Fault | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inbox, name)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        fault, self._fault = self._fault, None
        crash_after(fault)  # the previous message is still current, so the crash fails its ask
        cell = self._inbox.context.cell_
        while True:
            message = await self._inbox.__anext__()
            self._fault = fault = self._injector.decide(cell, message)
            if fault is None:
                return message
            if self._injector.apply_before_handler(cell, fault):
                continue
            if fault.kind == "delay":
                await trio.sleep(fault.seconds)
            return message
