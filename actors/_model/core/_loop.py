"""The message loop of class actors, and the time slices that make it yield. This is the hot path.

Invariants:

- The loop's own checkpoints come before it dequeues a message, so cancellation never loses one between the mailbox and
  its handler.
- No other task runs between dequeuing a message and the return of its synchronous handler.
- The loop parks, by setting `MessageQueue.waiter`, only when both queues are empty and no handler is running. Inline
  dispatch relies on this, and is off for the actors that may `wait_for_kill`.
- An abandoned ask never reaches its handler, and an async handler always runs inside `Cell.scope`.

Design: A trip through Trio's scheduler costs far more than a small handler, so the loop handles a slice of messages per
trip. The count limit keeps runs on a virtual clock fair and reproducible. The time limit keeps slow handlers from
delaying other actors for a whole batch.

The loop needs no stop check per message, because a stop or kill empties the mailbox, and a drain ends when it is empty.
It has no check for tracing or budgets either: `_dispatch` wraps the handlers. An exception simply leaves the loop, and
`_runner` finds the message in `Cell.current`.

An actor with only synchronous handlers needs no cancel scope. At the first async handler, the loop puts the message
back and returns with `needs_scope`, and `_runner` calls it again inside a scope.

Rejected:

- A checkpoint per message. It would limit an actor to the speed of a memory channel.
- A cancel scope per message. It costs several times as much as the dispatch. One scope serves until it is cancelled.
- Walking the message's base classes at each dispatch. The lookup is by exact class, and `adopt_subclass` adds a
  subclass to the table on its first miss.
- Running class actors on `Inbox`, like function actors. That adds a coroutine per message.
"""

import types
from collections import deque
from collections.abc import Callable, Generator
from inspect import isbuiltin
from math import inf
from threading import get_ident
from time import perf_counter
from typing import Literal, final

import trio
from outcome import Outcome
from trio.lowlevel import RunVar, Task, cancel_shielded_checkpoint, checkpoint, current_clock, current_task

from actors._model.mailbox._envelopes import NO_ITEM, MessageEnvelope
from actors._model.mailbox._queue import NO_HANDLERS, MessageQueue
from actors._model.mailbox._wakeups import DelayedWakeups
from lifecycle._util._callables import refuse_coroutine

from ._blocking import wait_before_message
from ._dispatch import adopt_subclass, dispatch_inline
from ._dispatcher import Dispatcher
from ._handlers import COROUTINE, PLAIN_HANDLER
from ._inline import hand_off, raise_inline_error, wake_told
from ._open_scopes import INNERMOST_SCOPE, close_open_scopes, current_runner, handler_of, innermost_scope, is_cancelled
from ._waits import RESUME, prepare_wait
lazy from ._cell import Cell

MAX_MESSAGES = 64
"""The maximum number of messages per slice."""

MAX_SECONDS = 50e-6
"""The maximum duration of a slice, checked after each message."""

_BACKLOGS: RunVar[dict[MessageQueue, None]] = RunVar("tenure_backlogs")


def _stopped_clock() -> float:
    return 0.0


def _system_clock_offset() -> float | None:
    """Return what Trio's default clock adds to `perf_counter`, or None if the run has another or a patched clock."""
    clock = current_clock()
    is_default = getattr(clock.current_time, "__qualname__", "") == "SystemClock.current_time"
    return getattr(clock, "offset", None) if is_default else None


@final
class TimeSlice:
    """The current time slice, shared by all actors of a system.

    A message loop starts a slice, processes messages until it is used up, and lets other tasks run. An inline ask and
    a hand-off are charged to the caller's slice. In `count` mode no clock is read, so runs on a virtual clock are
    reproducible.
    """

    __slots__ = (
        "backlogs",
        "bursts",
        "charged_requests",
        "clock",
        "dispatcher",
        "end",
        "is_postponing",
        "left",
        "messages",
        "runner",
        "seconds",
        "skips_yields",
        "step_began",
        "thread",
        "told",
        "trio_counter",
        "trio_offset",
        "wakeups",
    )

    def __init__(self, by: Literal["time", "count"] = "time") -> None:
        self.messages: int = MAX_MESSAGES
        self.clock: Callable[[], float] = perf_counter if by == "time" else _stopped_clock
        self.seconds: float = MAX_SECONDS if by == "time" else inf
        offset = _system_clock_offset() if isbuiltin(self.clock) else None
        self.trio_counter: object = None if offset is None else self.clock
        self.trio_offset: float = offset or 0.0
        """While `perf_counter` is `trio_counter`, Trio's time is `clock() + trio_offset`, so one reading serves for
        both. Compare them for each message, because freezegun can replace `perf_counter` in all modules at any time."""
        self.thread: int = get_ident()
        self.runner: object = current_runner()
        self.left: int = 0
        self.end: float = 0.0
        self.step_began: float | None = None
        """The reading of `clock` by the ask that is taking a step, if any. It saves the receiver a reading."""
        self.charged_requests: int = 0
        """The calls of `charge_request` since one of them yielded."""
        self.bursts: set[MessageQueue] = set()
        """The mailboxes that take broadcasts beyond their limit until the timers next run; see `mailbox._bursts`."""
        self.skips_yields: bool = True
        """Whether actors take the shortcuts that save a trip through the scheduler. `explore` needs those trips to pick
        another task, and the replays that users have stored count them."""
        self.is_postponing: bool = False
        """Whether a loop is running `def` handlers, whose tells add idle actors to `told` instead of waking them."""
        self.told: deque[MessageQueue] = deque()
        self.backlogs: dict[MessageQueue, None] = _BACKLOGS.get({})
        """The open mailboxes of all systems in the run that have got a message while their actor was busy or dormant,
        or that hold only one; see `Dispatcher`. `set.pop` would be slow after a burst, because it scans the table."""
        _BACKLOGS.set(self.backlogs)
        self.dispatcher: Dispatcher = Dispatcher(self)
        self.wakeups: DelayedWakeups | None = DelayedWakeups(self.clock) if by == "time" else None

    @property
    def is_timed(self) -> bool:
        """Whether a slice also ends by the clock, so that the order of tasks is not reproducible anyway."""
        return self.seconds < inf

    def renew(self) -> None:
        """Start a new slice. Call this after yielding to the scheduler, or after `Dispatcher.skip_round`."""
        self.left = self.messages
        self.end = self.clock() + self.seconds

    async def charge_request(self) -> None:
        """Count a `send` or `ask` that backpressure does not pace, and yield after a slice of them. Not cancellable.

        A loop of such requests would starve every other task. This reads no clock, so that a short burst drops the
        same messages in every run.
        """
        self.charged_requests = (self.charged_requests + 1) % self.messages
        if not self.charged_requests:
            await cancel_shielded_checkpoint()


def run_has_backlog(woken: Task | None) -> bool:
    """Like `Dispatcher.has_backlog`, for code outside the systems. All dispatchers of a run share the backlogs."""
    box = next(iter(_BACKLOGS.get({})), None)
    return box is not None and box.slice.dispatcher.has_backlog(woken)


async def wait_for_kill(cell: Cell) -> None:
    """Take no message until the leader above the actor, which has lost its lock, kills it."""
    while cell.ending != "kill":
        await cell.mailbox.park()


@trio.lowlevel.enable_ki_protection
@types.coroutine
def serve(cell: Cell, is_new_task: bool = False) -> Generator[object, Outcome[None]]:
    """Process messages until the actor is asked to stop and its mailbox is empty.

    Return early on the `leave` signal, or with `needs_scope` before the first async handler. A task that
    `is_new_task` has just come from the scheduler, so its first slice needs no yield.

    This function stays in one piece, because it is the hot path. A call for each message would cost about as much as
    a small handler, and a coroutine for each slice would add to every wakeup. It is a generator, in which
    `yield from` means `await`, because an `async def` would need such a coroutine to park.
    """
    box = cell.mailbox
    slice_ = box.slice
    clock, told, term = slice_.clock, slice_.told, cell.namespace.term
    task = current_task()
    item: MessageEnvelope | None
    parking = prepare_wait(box.abort_park)
    assert cell.task is not None
    cell.outer_nurseries = len(cell.task.child_nurseries)
    if box.inline is NO_HANDLERS:  # Otherwise `bind` keeps it current.
        dispatch_inline(cell)
    scope = innermost_scope(task)
    # An actor of `per_key` always starts with a message. If it then gets only inline calls, it needs no queue, which is
    # a sixth of its memory.
    has_startup_queue = cell.supervisor is not None and cell.supervisor.restarts_for_messages_
    try:
        while True:
            if cell.signal is not None:
                if cell.signal == "blocked":
                    yield from wait_before_message(cell)
                if cell.signal == "leave":
                    return
            if cell.ending is not None and cell.advance_drain():
                cell.end_inbox()
                return
            if box.data or box.control:
                is_slice_new = is_new_task and slice_.skips_yields and not is_cancelled()
                if not (is_slice_new or slice_.dispatcher.skip_round()):
                    yield from checkpoint()  # noqa: ASYNC105
            else:
                if box.is_gated:
                    cell.system.shutdown_.note_change(cell)
                if has_startup_queue:
                    has_startup_queue = False
                    box.release()
                    data = box.data  # It still referred to the queue.
                box.waiter = task  # `MessageQueue.park`, inlined to save a coroutine
                if (result := (yield parking)) is not RESUME:  # `wait_again`, inlined too
                    try:
                        result.unwrap()
                    finally:
                        del result
                if cell.inline_error is not None:
                    raise_inline_error(cell)
            is_new_task = False
            if term is not None and term.has_expired():  # Once for each slice is enough, because a pause ends one.
                yield from wait_for_kill(cell)
            # Other tasks ran during the wait, which the type checkers do not know.
            if cell.signal == "leave":  # type: ignore[comparison-overlap]  # pyright: ignore[reportUnnecessaryComparison]
                return
            slice_.left = left = slice_.messages
            now = slice_.step_began or clock()
            slice_.end = end = now + slice_.seconds
            data = box.data
            # After a `def` handler, the loop must make the postponed wake-ups and check the scopes before it awaits.
            has_run_def = False
            while left:
                if has_run_def and told and not box.control:  # A handler may allocate that queue, so it is not cached.
                    cell.current = None
                    if cell.load_indexes is not None:
                        cell.note_lower_load()
                    left = hand_off(slice_, task, left, end)
                    if cell.signal is not None:
                        break
                    continue
                if box.can_pop and data:
                    item = data.popleft()
                elif not (data or box.control) or (item := (box.methods or box).take()) is None:
                    break
                left -= 1
                cell.current = item
                if cell.load_indexes is not None:  # The previous message has ended.
                    cell.note_lower_load()
                message, _, ask = item
                handler = cell.sync_handlers.get(type(message))
                if handler is not None:  # synchronous: no other task runs until it returns
                    if not has_run_def:
                        has_run_def = True
                        slice_.is_postponing = slice_.skips_yields
                    if ask is None:
                        if (value := handler(cell.target, message)) is not None and type(value) is COROUTINE:
                            refuse_coroutine(value, handler, PLAIN_HANDLER)
                    elif not ask.abandoned:
                        value = handler(cell.target, message)
                        if type(value) is COROUTINE:
                            refuse_coroutine(value, handler, PLAIN_HANDLER)
                        # A handler that stashes or defers the message clears `current`, and must not reply here.
                        if cell.current is item:
                            ask.settle(value)
                    else:
                        cell.skip(item)
                        continue
                else:
                    if ask is not None and ask.abandoned:
                        cell.skip(item)
                        continue
                    handler = cell.async_handlers.get(type(message))
                    if handler is None:
                        if not adopt_subclass(cell, item):
                            cell.refuse(item)
                        break  # requeuing may have allocated the data queue, which `data` caches
                    if has_run_def:
                        has_run_def = False
                        wake_told(slice_)
                    if cell.scope is None:
                        cell.signal = "needs_scope"
                        cell.current = None
                        box.put_first(item)
                        return
                    if perf_counter is slice_.trio_counter:  # This saves a reading of the clock.
                        cell.since = now + slice_.trio_offset
                    else:
                        cell.since = cell.system.clock_()
                    value = yield from handler(cell.target, message)  # pyright: ignore[reportUnknownVariableType]
                    if getattr(task, INNERMOST_SCOPE, None) is not scope:
                        yield from close_open_scopes(cell, scope, handler_of(message))
                    if ask is not None and cell.current is item:
                        ask.settle(value)  # pyright: ignore[reportUnknownArgumentType]
                    if cell.signal is not None:  # halted, interrupted or stopped during the await
                        cell.handled += 1
                        break
                cell.handled += 1
                if not (data or box.control or told) or (now := clock()) >= end:
                    break
            # Drop these references before parking, so that the message and an unused `DeferredReply` can be collected.
            cell.current = item = message = ask = value = None
            if cell.load_indexes is not None:
                cell.note_lower_load()
            if has_run_def:
                wake_told(slice_)
                if getattr(task, INNERMOST_SCOPE, None) is not scope:  # once per slice for `def` handlers
                    yield from close_open_scopes(cell, scope, handler_of(None))
    except BaseException as raised:
        if not isinstance(raised, GeneratorExit):  # which can come from any task or thread
            wake_told(slice_)
        if innermost_scope(task) is not scope and not isinstance(raised, GeneratorExit):
            yield from close_open_scopes(cell, scope, handler_of((cell.current or NO_ITEM)[0]), raised)
        raise
