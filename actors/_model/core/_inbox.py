"""`Inbox`: the receiving side of a function actor's mailbox."""

from time import perf_counter
from typing import Any, Final, Generic, Never, Self, TypeVar, final

import trio
from trio.lowlevel import checkpoint, current_task

from actors._errors import NoReply, NotCurrentMessage, already_replied
from actors._model.mailbox._envelopes import BudgetedEnvelope, MessageEnvelope, uncharge
from lifecycle._util._callables import resolved

from ._blocking import blocks_messages, wait_before_message
from ._deferred import deferred_of
from ._dispatch import bind
from ._loop import serve, wait_for_kill
from ._open_scopes import ScopeGuard, open_nurseries
from ._reply import Ask, DeferredReply
from ._waits import prepare_wait, wait_again
lazy from ._actor import Actor
lazy from ._cell import Cell
lazy from ._context import ActorContext
lazy from ._message import Asked, Request

M_co = TypeVar("M_co", covariant=True)

_NO_MESSAGE: Final[MessageEnvelope] = (object(), None, None)


@final
class Inbox(Generic[M_co]):
    """An async iterator over a function actor's messages: `async for msg in inbox`.

    Each iteration finishes the previous message. If that was an ask and was neither answered nor deferred, its caller
    gets `NoReply`. Iteration ends when the actor is asked to stop or, in a drain, when the mailbox is empty.

    There is a checkpoint at least once per time slice and whenever the mailbox is empty. It comes before a message is
    dequeued, so cancellation never loses one. A second concurrent reader gets `trio.BusyResourceError`.

    The annotation `Inbox[M]` is checked at run time, and the actor refuses any other message; see `refuse`. The check
    looks only at the class, so `Inbox[list[int]]` accepts any list, and `Inbox[float]` also accepts an `int`.
    `Inbox[Any]`, or an annotation that Python cannot evaluate at run time, turns the check off.

    Example::

        class Total(Request[int]): ...

        async def adder(inbox: Inbox[int | Total], total: int) -> None:
            async for msg in inbox:
                if isinstance(msg, Total):
                    inbox.reply(msg, total)
                else:
                    total += msg

        ref = await system.spawn(adder, 100)
        ref.tell(5)
        assert await ref.ask(Total()) == 105
    """

    __slots__ = ("_answered", "_cell", "_end", "_fresh", "_left", "_nurseries", "_parking", "_taken")

    def __init__(self, cell: Cell, fresh: bool = True, /) -> None:
        self._cell = cell
        self._answered = False
        self._taken = False
        self._fresh = fresh
        self._left = 0
        self._end = 0.0
        self._parking = prepare_wait(cell.mailbox.abort_park)
        self._nurseries = open_nurseries(current_task())
        cell.outer_nurseries = 0

    @property
    def context(self) -> ActorContext[M_co]:
        """The actor's interface to the system."""
        return self._cell.context

    def __aiter__(self) -> Self:
        return self

    @trio.lowlevel.enable_ki_protection
    async def __anext__(self) -> M_co:
        cell = self._cell
        box = cell.mailbox
        if self._taken:
            self._finish()
        elif cell.state == "starting":
            cell.ready()
        slice_ = box.slice
        item: MessageEnvelope | None
        while True:
            if cell.signal is not None:
                if blocks_messages(cell):
                    await wait_before_message(cell)
                if cell.supervision == "halting":
                    raise StopAsyncIteration
            is_empty = not box.data and not box.control
            if is_empty or self._left <= 0 or (now := slice_.clock()) >= self._end:
                cell.outer_nurseries = len(self._nurseries)
                if cell.ending is not None:
                    if cell.advance_drain():
                        cell.end_inbox()
                        raise StopAsyncIteration
                    is_empty = not box.depth
                if is_empty:
                    if box.is_gated:
                        cell.system.shutdown_.note_change(cell)
                    if box.waiter is not None:
                        raise box.busy_error()
                    box.waiter = current_task()  # `MessageQueue.park`, inlined to save a coroutine
                    await wait_again(self._parking)
                elif not slice_.dispatcher.skip_round():
                    await checkpoint()
                if (term := cell.namespace.term) is not None and term.has_expired():
                    await wait_for_kill(cell)
                slice_.left = self._left = slice_.messages
                now = slice_.step_began or slice_.clock()
                slice_.end = self._end = now + slice_.seconds
            if box.can_pop and box.data:
                item = box.data.popleft()
            elif (item := box.take()) is None:
                continue
            self._left -= 1
            message, _, ask = item
            if ask is not None and ask.abandoned:
                cell.skip(item)
            elif cell.accepts is not None and not isinstance(message, cell.accepts):
                cell.refuse(item)
            else:
                cell.current = item
                if perf_counter is slice_.trio_counter:  # This saves a reading of the clock.
                    cell.since = now + slice_.trio_offset
                else:
                    cell.since = cell.system.clock_()
                self._answered = False
                self._taken = True
                return message  # type: ignore[return-value]  # pyright: ignore[reportReturnType]  # typed by the ref

    def ready(self) -> None:
        """Mark the actor as started, so that `spawn` returns before the first read of the inbox. Idempotent."""
        if self._cell.state == "starting":
            self._cell.ready()

    def done(self) -> None:
        """Mark the current message as finished. Idempotent.

        Call this before waiting for something other than the inbox, or the actor appears busy during that wait.
        """
        if self._taken:
            self._finish()

    def _finish(self) -> None:
        """Finish the previous message, even if it was stashed or deferred."""
        cell = self._cell
        self._taken = False
        cell.handled += 1
        item, cell.current = cell.current, None
        if cell.load_indexes is not None:
            cell.note_lower_load()
        if item is not None:
            message, _, ask = item
            if ask is not None and not ask.done:
                ask.fail(NoReply(cell.path, message))
            if item.__class__ is BudgetedEnvelope:
                uncharge(item)

    def reply[R](self, msg: Request[R], value: R, /) -> None:
        """Reply to the current message `msg`. The value is dropped if no caller is waiting.

        Raises `ActorError` on a second reply, and `NotCurrentMessage` if `msg` is not the current message.
        """
        message, _, ask = self._cell.current or _NO_MESSAGE  # `_current_ask`, inlined to save a call
        if message is not msg:
            raise NotCurrentMessage(self._cell.path, type(msg))
        if ask is not None:
            ask.settle(value)
        elif self._answered:
            raise already_replied(self._cell.path, msg)
        self._answered = True

    def fail(self, msg: Asked[object, object], error: BaseException, /) -> None:
        """Make the ask for `msg` raise `error`, without crashing the actor. Otherwise like `reply`."""
        ask = self._current_ask(msg)
        if self._answered:
            raise already_replied(self._cell.path, msg)
        self._answered = True
        if ask is not None:
            ask.count_if_late()
            ask.fail(error)

    def refuse(self, msg: object, /) -> None:
        """Reject the current message as unsupported. It becomes a dead letter, and an ask raises `MessageRefused`."""
        cell = self._cell
        item = cell.current
        self._current_ask(msg)
        if item is not None:
            self._taken = False
            cell.refuse(item)

    def later[R](self, msg: Request[R], /) -> DeferredReply[R]:
        """Defer the reply to the current message. See `ActorContext.later`."""
        self._current_ask(msg)
        return deferred_of(self._cell).later(msg)

    def _current_ask(self, msg: object) -> Ask | None:
        message, _, ask = self._cell.current or _NO_MESSAGE
        if message is not msg:
            raise NotCurrentMessage(self._cell.path, type(msg))
        return ask

    async def serve_(self, actor: Actor[Any]) -> None:
        """Dispatch messages to the handlers of `actor` until it stops. Implements `Actor.__call__`."""
        cell = self._cell
        bind(cell, actor)
        if self._fresh and "started" in actor.hooks_:
            async with ScopeGuard(cell, "started()"):
                await resolved(actor.started())
        if cell.state == "starting":
            cell.ready()
        await serve(cell)


async def refuse_until_stopped(inbox: Inbox[Never]) -> None:
    """For an actor that takes no messages, report its start, and wait until it is asked to stop."""
    message: object
    async for message in inbox:
        inbox.refuse(message)
