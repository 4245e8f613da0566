"""Inline dispatch: run an idle actor's `def` handler in another task, which saves the switch to the actor's own.

An ordinary ask takes two trips through Trio's scheduler, one to the actor and one back. Each costs more than a small
handler. But a `def` handler cannot await, so no task could observe where it ran. If the actor is idle, the caller can
simply call it. `run_inline` is the only place that does so, for asks from Trio and from asyncio, and for messages from
other nodes.

A tell cannot do the same, because its sender is in the middle of a handler. Instead, the message is queued, and waking
the receiver is *postponed*. Once the sender's handler has returned, its loop runs the receiver's handler. That is the
*hand-off*. If A tells B, and B tells C, all three handlers run in the task of A, one after another.

Invariants:

- An inline call happens only while the actor's message loop is parked, and overtakes no queued message.
- The handler sees the actor's context variables, not the caller's.
- An exception from the handler crashes the actor in its own task, before its next message. The message fails as it
  would there.
- A cancel scope that the handler leaves open is removed from the caller's task, and crashes the actor.
- A wake-up is postponed only while one loop runs `def` handlers, and that loop calls `wake_told` before it awaits. So
  no other task sees a postponed one.

Design: `MessageQueue.inline` is the handler table while inline calls are allowed and empty otherwise, so one lookup
also rules out a closed, crashed or halted actor. Every inline call is charged to a time slice, so none starves other
tasks. Whatever else concerns a told actor, such as a stop or a control message, wakes it and so ends its hand-off.

Rejected:

- Running async handlers inline. The handler would await inside the caller's task and cancel scopes, where a kill or
  restart of the actor could not cancel it alone.
- Running the handler inside `tell`. A sender could be reentered in the middle of its own handler.
"""

from collections.abc import Callable
from math import inf
from typing import Any

from trio.lowlevel import Task

from actors._errors import ActorCrashed
from actors._model.mailbox._envelopes import INLINE, MessageEnvelope
from actors._model.mailbox._queue import NO_HANDLERS
from lifecycle import ContractViolation
from lifecycle._util._callables import refuse_coroutine
from lifecycle._util._error_observers import report_caught, report_received
from lifecycle._util._exceptions import with_ordinary_errors

from ._current import current_cell
from ._handlers import COROUTINE, PLAIN_HANDLER
from ._open_scopes import INNERMOST_SCOPE, close_inline_scopes
from ._recovery import recovery_of
lazy from ._cell import Cell
lazy from ._loop import TimeSlice
lazy from ._message import Asked
lazy from ._ref import Ref

PENDING = sentinel("PENDING")
"""Returned instead of a reply if the message was stashed, deferred or failed."""


def run_inline(
    cell: Cell, handler: Callable[[Any, Any], object], item: MessageEnvelope, task: Task | None, scope: object
) -> Any:
    """Call a handler of `MessageQueue.inline`, and return its value, or `PENDING` if it has stashed or deferred.

    `task` is the running task, or None outside of one, and `scope` is its `innermost_scope`. If the handler fails and
    the sender is `INLINE`, this raises `ActorCrashed`. Another message fails as in the loop, and is `PENDING` too.
    """
    cell.current = item
    try:
        value = cell.vars.run(handler, cell.target, item[0])
        if type(value) is COROUTINE:
            refuse_coroutine(value, handler, PLAIN_HANDLER)
        if getattr(task, INNERMOST_SCOPE, None) is not scope:
            close_inline_scopes(cell, scope, item[0])
    except BaseException as exc:  # noqa: ASYNC103 (`_crashed` raises what is no ordinary error)
        _crashed(cell, item, exc, scope)
        return PENDING  # noqa: ASYNC104
    if cell.current is not item:
        cell.handled += item[1] is not INLINE  # `DeferredMessages` counts the others.
        return PENDING  # Holding a `DeferredReply` would prevent its collection.
    cell.current = None
    if cell.load_indexes is not None:
        cell.note_lower_load()
    cell.handled += 1
    return value


def try_ask_inline[M, R](ref: Ref[M], msg: Asked[M, R]) -> R | None:
    """Run the handler as `Ref.ask` would inline and return its reply. If that is not possible now, return None.

    Call this in the system's thread, for a handler that neither stashes nor defers nor opens a cancel scope. The caller
    is responsible for yielding to the scheduler. Raises `ActorCrashed`.
    """
    box = ref._mailbox  # pyright: ignore[reportPrivateUsage]
    handler = None if box.waiter is None else box.inline.get(type(msg))
    if handler is None:
        return None
    box.cell.inline_expires_at = inf
    value: R = run_inline(box.cell, handler, (msg, INLINE, None), None, None)
    assert value is not PENDING, "the handler must not stash or defer the message"
    return value


def hand_off(slice_: TimeSlice, task: Task, left: int, end: float) -> int:
    """Run up to `left` messages of the actors in `slice_.told`, in turns, until the time `end`. Return what is left."""
    told, clock, scope = slice_.told, slice_.clock, getattr(task, INNERMOST_SCOPE, None)
    while told and left:
        box = told.popleft()
        data = box.data
        if box.postponed is None:
            continue
        if not data or box.waiting or box.held or (handler := box.inline.get(type(data[0][0]))) is None:
            box.wake()
            continue
        run_inline(box.cell, handler, data.popleft(), task, scope)  # It is a tell, because an ask wakes the actor.
        if data:
            told.append(box)
        else:
            box.waiter, box.postponed = box.postponed, None
        left = left - 1 if clock() < end else 0
    return left


def wake_told(slice_: TimeSlice) -> None:
    """Stop postponing wake-ups, and make those that are left."""
    slice_.is_postponing = False
    while slice_.told:
        if (box := slice_.told.popleft()).postponed is not None:
            box.wake()


def _crashed(cell: Cell, item: MessageEnvelope, exc: BaseException, scope: object) -> None:
    """Hand an exception from an inline handler to the actor's task, which crashes before its next message.

    Then fail the message, unless the handler had already stashed or deferred it.
    """
    stashed = cell.current is not item
    cell.clear_current()
    try:
        if scope is not None:
            close_inline_scopes(cell, scope, item[0])
    except ContractViolation as error:
        if isinstance(with_ordinary_errors(exc), Exception):
            error.__cause__, exc = exc, error
    if not isinstance(exc := with_ordinary_errors(exc), Exception):
        raise exc
    cell.mailbox.inline = NO_HANDLERS
    cell.inline_error = exc
    recovery_of(cell).inline_type = type(item[0])
    report_caught(exc, cell.path, cell.system)
    cell.mailbox.wake()
    if stashed:
        return
    message, sender, ask = item
    if sender is INLINE:
        report_received(exc, current_cell())
        raise ActorCrashed(cell.path, message, exc) from exc
    if ask is None:
        cell.dead_letter(message, sender, "crashed")
    else:
        (crashed := ActorCrashed(cell.path, message, exc)).__cause__ = exc
        ask.fail(crashed)


def raise_inline_error(cell: Cell) -> None:
    """Raise the exception of an inline handler, if there is one, in the actor's own task."""
    fault, cell.inline_error = cell.inline_error, None
    if fault is not None:
        raise fault
