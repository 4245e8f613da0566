"""Seeded fault injection for actor messages.

A `FaultPlan` chooses the faults, and an `Injector` applies them by wrapping an actor's handlers or inbox.
"""

import functools
import random
import types
from collections.abc import AsyncGenerator, Awaitable, Callable
from datetime import timedelta
from typing import Any, Literal, Self, cast, final

import attrs
import trio

from actors import Actor, Inbox, InvalidSetting, Lagged, MessageDropped, NotABody, Supervisor, Terminated
from actors._model.core._body import takes_inbox
from actors._model.core._current import call_of
from actors._model.core._deferred import deferred_of, sender_of
from actors._model.core._execution import execution_of
from actors._model.core._handlers import CallHandler, HandlerTable
from actors._model.mailbox._envelopes import uncharge
from lifecycle._util._callables import resolved
from lifecycle._util._durations import to_seconds
from lifecycle._util._error_observers import report_outage
lazy from actors._model.core._calls._call import RunningCall
lazy from actors._model.core._cell import Cell
lazy from actors._model.mailbox._envelopes import MessageEnvelope

from ._errors import InjectedCrash

FaultKind = Literal["crash", "delay", "drop", "duplicate"]


@attrs.frozen
class Fault:
    """A fault injected into one message."""

    kind: FaultKind
    path: str
    """The recipient's path."""
    number: int
    """The message's sequence number for that actor, starting at 1."""
    message: object
    seconds: float = 0.0
    """The duration of a *delay*."""
    after: bool = False
    """Whether a *crash* happens after the handler instead of before it."""


@final
class FaultPlan:
    """A seeded plan that injects faults into the actors created through `wrap`.

    `crash`, `delay`, `drop` and `duplicate` are probabilities per message, and must sum to at most 1. Each simulates a
    failure that can occur in production, and is counted like one:

    - *crash*: raises `InjectedCrash` before or after the handler, with equal probability. The caller gets
      `ActorCrashed`, unless a function actor has already called `inbox.reply`. Supervision applies as usual.
    - *delay*: waits up to `longest` seconds before the handler. Ordering, cancellation and stopping work as usual. A
      nonzero probability disables inline dispatch.
    - *drop*: skips the handler. A tell becomes a dead letter ("displaced"), and an ask raises `MessageDropped`.
    - *duplicate*: appends a copy to the mailbox, if there is space, as a tell from the same sender. The copy gets no
      further faults. A stream cannot be told, so it is never duplicated.

    Each message of a batch draws its own fault, and a crash or a delay affects the whole batch. A delayed concurrent
    call holds up only its slot. A stream that crashes after its handler does so after its last item.

    Each actor path has its own random stream, so a seed gives an actor the same faults regardless of other actors.
    `only` restricts faults to the given message classes; `Terminated` and `Lagged` are always exempt. `limit` caps the
    total number of faults.

    One plan can wrap several actors. It does not affect links, timers or stores, and does not reorder messages. Raises
    `InvalidSetting` for invalid probabilities or a negative `longest`.
    """

    def __init__(
        self,
        seed: int,
        *,
        crash: float = 0.0,
        delay: float = 0.0,
        drop: float = 0.0,
        duplicate: float = 0.0,
        longest: float | timedelta = 1.0,
        only: tuple[type[object], ...] = (object,),
        limit: int | None = None,
    ) -> None:
        longest = to_seconds(longest)
        self.seed = seed
        self.odds: dict[FaultKind, float] = {"crash": crash, "delay": delay, "drop": drop, "duplicate": duplicate}
        if any(not 0 <= odds <= 1 for odds in self.odds.values()) or sum(self.odds.values()) > 1 + 1e-9:
            raise InvalidSetting(f"Fault probabilities must be from 0 to 1 and sum to at most 1 (got {self.odds!r})")
        if longest < 0:
            raise InvalidSetting(f"longest must be at least 0 seconds (got {longest!r})")
        self._longest = longest
        self._only = only
        self._limit = limit
        self._streams: dict[str, random.Random] = {}
        self._numbers: dict[str, int] = {}
        self._log: list[Fault] = []

    def __repr__(self) -> str:
        return f"<FaultPlan seed={self.seed}, {len(self._log)} faults>"

    @property
    def log(self) -> tuple[Fault, ...]:
        """All faults chosen so far, in order."""
        return tuple(self._log)

    def decide(self, path: str, message: object) -> Fault | None:
        """Choose and log the fault for the next message of the actor at `path`, or return None.

        This does not apply the fault, so a test can use it for custom fault injection.
        """
        if isinstance(message, (Terminated, Lagged)):
            return None
        number = self._numbers[path] = self._numbers.get(path, 0) + 1
        stream = self._streams.get(path)
        if stream is None:
            stream = self._streams[path] = random.Random(f"{self.seed} {path}")
        # Always draw three values, so that one decision does not shift later ones.
        draw, after, share = stream.random(), stream.random() < 0.5, stream.random()
        if not isinstance(message, self._only) or (self._limit is not None and len(self._log) >= self._limit):
            return None
        kind = self._kind(draw)
        if kind is None or (kind == "duplicate" and execution_of(type(message)).streams):
            return None
        seconds = share * self._longest if kind == "delay" else 0.0
        fault = Fault(kind, path, number, message, seconds, after and kind == "crash")
        self._log.append(fault)
        return fault

    def _kind(self, draw: float) -> FaultKind | None:
        for kind, odds in self.odds.items():
            draw -= odds
            if draw < 0:
                return kind
        return None

    def wrap[Body: Callable[..., Actor[Any]] | Callable[..., Awaitable[None]]](self, body: Body, /) -> Body:
        """Return a fault-injecting version of `body` for `spawn`, `pool` or `Child`. The original is unchanged.

        An actor class yields a subclass, so names and lookups such as `find("/alice", Account)` still work. A factory
        or function actor yields a wrapper; pass that wrapper to `find`. Behaviors installed with `context.become` get
        no faults. Raises `NotABody` for an instance, a supervisor or a class that is not an `Actor`.
        """
        injector = Injector(self)
        given: object = body
        if isinstance(given, type):
            if not issubclass(given, Actor) or issubclass(given, Supervisor):
                raise NotABody(
                    repr(body),
                    "faults require an Actor class other than Supervisor; wrap a supervisor's children instead",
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
        calls = {execution: self._wrap_call(handler) for execution, handler in table.calls.items()}
        awaiting = {
            cls: handler if execution_of(cls) in calls else self._wrap_async(handler)
            for cls, handler in table.async_handlers.items()
        }
        for cls, handler in table.sync_handlers.items():
            if self._plan.odds["delay"]:
                awaiting[cls] = self._wrap_async(handler)
            else:
                plain[cls] = self._wrap_sync(handler)
        return attrs.evolve(table, sync_handlers=plain, async_handlers=awaiting, calls=calls, adopted={*table.adopted})

    def inbox(self, inbox: Inbox[Any]) -> Inbox[Any]:
        """Return an inbox proxy that injects faults."""
        return cast("Inbox[Any]", _FaultyInbox(self, inbox))

    def _wrap_sync(self, handler: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
        @functools.wraps(handler)
        @trio.lowlevel.disable_ki_protection  # as `@handles` does for handlers
        def faulty(actor: Actor[Any], message: object) -> Any:
            cell = actor.context.cell_
            fault = self.decide(cell, message)
            if fault is not None and self.apply_before_handler(cell, fault):
                return None
            answer = handler(actor, message)
            crash_after(fault)
            return answer

        return faulty

    def _wrap_async(self, handler: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
        @functools.wraps(handler)
        @trio.lowlevel.disable_ki_protection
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

        return faulty

    def _wrap_call(self, handler: CallHandler) -> CallHandler:
        execution = handler.execution

        @trio.lowlevel.disable_ki_protection
        async def faulty(actor: Actor[Any], _: object) -> Any:
            call = call_of(actor.context.cell_)
            assert call is not None
            messages, crash = await self._apply_before_call(call)
            if not messages:
                return _no_items() if execution.streams else None
            answer = await resolved(handler.call(actor, messages if execution.batch_size else messages[0]))
            if execution.streams and crash is not None and isinstance(answer, types.AsyncGeneratorType):
                return _crash_after_items(cast("AsyncGenerator[object]", answer), crash)
            crash_after(crash)
            return answer

        return CallHandler(faulty, execution, handler.raises)

    async def _apply_before_call(self, call: RunningCall) -> tuple[list[object], Fault | None]:
        """Apply the faults that precede the method of `call`. Return its messages, and a crash that must follow it."""
        cell, messages, crash, delays = call.cell, list[object](), None, list[float]()
        for item in list(call.items):
            fault = self.decide(cell, item[0])
            if fault is not None and fault.kind == "drop":
                _drop_from_call(call, item)
                continue
            messages.append(item[0])
            if fault is None:
                continue
            if fault.kind == "duplicate":
                self._duplicate(cell, item)
            else:
                self.apply_before_handler(cell, fault)
                crash = fault if fault.kind == "crash" else crash
                delays += [fault.seconds] if fault.kind == "delay" else []
        if delays:
            await trio.sleep(sum(delays))
        return messages, crash

    def apply_before_handler(self, cell: Cell, fault: Fault) -> bool:
        """Apply the part of `fault` that precedes the handler. Return True if the handler must be skipped."""
        if fault.kind == "crash" and not fault.after:
            raise InjectedCrash(fault.path, fault.message, fault.number)
        if fault.kind == "duplicate":
            self._duplicate(cell, cell.current or (fault.message, None, None))
        elif fault.kind == "delay":
            report_outage(trio.TooSlowError)
        elif fault.kind == "drop":
            report_outage(MessageDropped, trio.TooSlowError)
            _drop(cell, fault.message)
            return True
        return False

    def _duplicate(self, cell: Cell, item: MessageEnvelope) -> None:
        message = item[0]
        if cell.mailbox.offer_quietly((message, sender_of(item), None)):
            self._copies.setdefault(id(message), []).append(message)


def crash_after(fault: Fault | None) -> None:
    """Raise a planned crash after the handler has run."""
    if fault is not None and fault.kind == "crash":
        raise InjectedCrash(fault.path, fault.message, fault.number)


def _drop(cell: Cell, message: object) -> None:
    item = cell.current
    assert item is not None, "faults apply only to the current message"
    _, sender, ask = item
    later = deferred_of(cell).later(message)
    if ask is None and later.abandoned:  # sent with tell or send
        cell.dead_letter(message, sender, "displaced")
    later.fail(MessageDropped(cell.path, "fault plan"))


def _drop_from_call(call: RunningCall, item: MessageEnvelope) -> None:
    report_outage(MessageDropped, trio.TooSlowError)
    if call.execution.batch_size:  # The others get the batch's results, or its exception.
        call.add([each for each in call.take_items() if each is not item])
        uncharge(item)
    message, sender, ask = item
    if ask is None:
        call.cell.dead_letter(message, sender, "displaced")
    else:
        ask.fail(MessageDropped(call.cell.path, "fault plan"))


async def _no_items() -> AsyncGenerator[object]:
    for item in list[object]():
        yield item


async def _crash_after_items(items: AsyncGenerator[object], crash: Fault) -> AsyncGenerator[object]:
    step = anext(items)
    while True:
        try:
            item = await step
        except StopAsyncIteration:
            break
        try:
            yield item
        except BaseException as raised:  # noqa: ASYNC103 (it may be the cancellation of a scope in the generator)
            step = items.athrow(raised)
        else:
            step = anext(items)
    crash_after(crash)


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
