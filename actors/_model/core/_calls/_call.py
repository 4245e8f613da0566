"""One run of a streaming, concurrent or batched method.

Invariant: However a call ends, each of its messages gets exactly one reply, error or dead letter.
"""

import logging
from collections.abc import Collection, Mapping, Set
from contextlib import ExitStack
from typing import Any, Final, final

import trio
from trio.lowlevel import enable_ki_protection

from actors._errors import ActorCrashed, ActorStopped, combine_failures
from actors._model.core._current import CURRENT_CALL
from actors._model.core._execution import execution_of
from actors._model.core._losses import CRASHED, INTERRUPTED_BY_CRASH, Reason
from actors._model.core._open_scopes import INNERMOST_SCOPE, close_open_scopes, handler_of
from actors._model.core._raises import declared_errors, log_unreceived
from actors._model.core._recovery import note_failed_handler, work_interrupted
from actors._model.core._reply import FAILED_BY_HANDLER
from actors._model.mailbox._envelopes import is_abandoned, uncharge
from lifecycle._tasks._stack import task_stack
from lifecycle._tasks._task import enclosing_tasks
from lifecycle._util._error_observers import report_caught
from lifecycle._util._exception_tree import leaves
from lifecycle._util._exceptions import split_failure
lazy from actors._model.core._abandoned import end_call
lazy from actors._model.core._actor import finishes_abandoned
lazy from actors._model.core._blocking import BlockingCall
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._deadlock import BlockingWaits
lazy from actors._model.core._execution import Execution
lazy from actors._model.core._handlers import CallHandler
lazy from actors._model.core._trace_hooks import trace_of
lazy from actors._model.mailbox._envelopes import MessageEnvelope
lazy from actors._model.telemetry._tracing import Tracer
lazy from lifecycle._lanes._call import Call as LaneCall

lazy from ._actor_calls import ActorCalls
lazy from ._producer import Window, produce


@final
class RunningCall:
    """A call that has begun. For a batch in the actor's own task, that includes its linger."""

    __slots__ = (
        "_actor", "_calls", "began", "cell", "execution", "handler", "items", "kind", "lane_calls", "scope", "task",
        "waits", "window",
    )  # fmt: skip

    def __init__(
        self,
        cell: Cell,
        calls: ActorCalls,
        handler: CallHandler,
        items: list[MessageEnvelope],
        task: trio.lowlevel.Task,
        scope: trio.CancelScope,
    ) -> None:
        self.cell: Final = cell
        self.handler: Final = handler
        self.execution: Final[Execution] = handler.execution
        self.items: list[MessageEnvelope] = items
        """The messages that have no answer yet."""
        self.kind: Final = type(items[0][0])
        self.scope: Final = scope
        self.task: Final = task
        self.began: float = cell.system.clock_()
        self.waits: BlockingWaits | None = None
        """The waits of a concurrent call. Those of any other block the actor itself."""
        self.window: Window | None = None
        self.lane_calls: tuple[tuple[LaneCall[Any], BlockingCall], ...] = ()
        """Those that a concurrent call has abandoned. It keeps its slot until their threads have returned."""
        self._calls, self._actor = calls, cell.target
        calls.running[self] = None
        calls.in_flight += len(items)
        if (ask := items[0][2]) is not None and not self.execution.batch_size:
            calls.by_ask[ask] = self

    def label(self) -> str:
        """Return the name of the method."""
        return self.kind.__qualname__

    def stack(self) -> tuple[str, ...]:
        """Return the stack of its task, innermost frame last."""
        return task_stack(self.task)

    def encloses(self, task: trio.lowlevel.Task) -> bool:
        """Return whether the call cannot end while `task` is blocked, because that is its own or in its nurseries."""
        return self in self._calls.running and self.task in enclosing_tasks(task)

    def abandon(self) -> None:
        """End the call unless it is shielded, because its caller has left."""
        slots = self._calls.slots if self.execution.is_subscription else None
        if self._actor is None or finishes_abandoned(self._actor, self.kind):
            if slots is not None:
                slots.unread.add(self)
        elif self.execution.streams:
            self.cell.system.interrupts.cancel(self.scope)
            if slots is not None:
                slots.pause_for(self)
        else:
            end_call(self, self._actor)
        if self.window is not None:
            self.window.wake()

    # -- running

    @enable_ki_protection
    async def run(self) -> None:
        """Call the method, and answer its messages. Call it inside `scope`. Raises no ordinary exception."""
        cell, task = self.cell, self.task
        innermost, token = getattr(task, INNERMOST_SCOPE, None), CURRENT_CALL.set(self)
        try:
            try:
                tracer = cell.system.tracer
                result = await (self._invoke() if tracer is None else self._invoke_traced(tracer))
            except GeneratorExit:
                raise
            except BaseException as raised:
                if getattr(task, INNERMOST_SCOPE, None) is not innermost:
                    await close_open_scopes(cell, innermost, handler_of(self.items[0][0]), raised)  # noqa: ASYNC102
                raise
            if getattr(task, INNERMOST_SCOPE, None) is not innermost:
                await close_open_scopes(cell, innermost, handler_of(self.items[0][0]))
            if self.execution.batch_size:
                self._reply_to_batch(result)
            elif (ask := self._take_handled()[0][2]) is not None and not ask.done:
                ask.settle(result)
        except BaseException as raised:  # noqa: ASYNC103 (what is no failure is raised again)
            if issubclass(type(raised), trio.Cancelled | BaseExceptionGroup):
                cell.system.count_interrupted_(cell, raised)
            failure, rest = split_failure(raised)
            if failure is None:
                raise
            self._handle_failure(failure)
            self._report_unanswered(CRASHED)
            if rest is not None:
                raise rest from None  # noqa: ASYNC104
        finally:
            if self.items:
                self._report_unanswered(INTERRUPTED_BY_CRASH)
            if CURRENT_CALL.get() is self:  # An abandoned coroutine is closed in another context.
                CURRENT_CALL.reset(token)

    def _invoke(self) -> Any:
        execution, call = self.execution, self.handler.call
        if execution.streams:
            return produce(self, call, self._actor)
        return call(self._actor, [item[0] for item in self.items] if execution.batch_size else self.items[0][0])

    async def _invoke_traced(self, tracer: Tracer) -> object:
        with ExitStack() as spans:
            for trace in filter(None, map(trace_of, self.items)):
                spans.enter_context(tracer.handling(trace))
            return await self._invoke()

    def end(self) -> None:
        """Stop counting the call as running."""
        del self._calls.running[self]
        self._actor = self.window = None  # A task that it has started still refers to it.
        if self.cell.load_indexes is not None:
            self.cell.note_lower_load()

    # -- answering

    def add(self, items: list[MessageEnvelope]) -> None:
        """Add messages to a batch that has not been called yet."""
        self.items += items
        self._calls.in_flight += len(items)

    def take_items(self) -> list[MessageEnvelope]:
        """Remove and return the messages. The caller must answer or requeue each."""
        items, self.items, calls = self.items, [], self._calls
        calls.in_flight -= len(items)
        if items and (ask := items[0][2]) is not None:
            calls.by_ask.pop(ask, None)
        return items

    def _take_handled(self) -> list[MessageEnvelope]:
        items, cell = self.take_items(), self.cell
        cell.handled += len(items)
        if cell.mailbox.charged:
            for item in items:
                uncharge(item)
        return items

    def _reply_to_batch(self, results: Any) -> None:
        values: list[object] | None = None
        if results is None:
            values = [None for _ in self.items]
        elif _is_sequence(results):
            values = list(results)
        if values is None or len(values) != len(self.items):
            got = type(results).__qualname__ + ("" if values is None else f" of {len(values)}")
            raise TypeError(
                f"{self.label()} must return a list with one result for each of its {len(self.items)} items, or None"
                f" (got {got})"
            )
        for item, value in zip(self._take_handled(), values, strict=True):
            if isinstance(value, Exception):
                if not _fail(item, value):
                    log_unreceived(self.cell, self.kind, value)
            elif (ask := item[2]) is not None and not ask.done:
                ask.settle(value)

    def _handle_failure(self, failure: Exception) -> None:
        cell = self.cell
        if errors := declared_errors(failure, self.handler.raises):
            received = [self._fail_as_declared(item, errors[0]) for item in self._take_handled()]
            for error in errors[1:] if any(received) else errors:
                log_unreceived(cell, self.kind, error)
        elif all(isinstance(each, ActorStopped) and each.is_from_(cell) for each in leaves(failure)):
            work_interrupted(cell)  # A crash would also cancel the other calls, and lose the messages of a drain.
            text = "is stopping, so %s could not send to it, and has not finished"
            cell.system.log_(cell, logging.ERROR, text, self.label(), error=failure)
        else:
            report_caught(failure, cell.path, cell.system)
            note_failed_handler(cell)
            cell.system.count_reported_crash_(cell, failure, handling=self.kind)
            self._calls.crashed_in = self._calls.crashed_in or self.kind
            cell.child_failed([failure])

    def _fail_as_declared(self, item: MessageEnvelope, error: BaseException) -> bool:
        """Like `_fail`, but a told item of a batch is lost, because another item may have been the bad one."""
        message, sender, ask = item
        if not self.execution.batch_size or (ask is not None and ask.wants_value):
            return _fail(item, error)
        if ask is None:
            self.cell.dead_letter(message, sender, "crashed")
        else:  # A proxy has forwarded a tell, and records the dead letter.
            ask.fail(ActorCrashed(self.cell.path, message, error))
        return False

    def _report_unanswered(self, reason: Reason) -> None:
        """Account for the messages of a call that has crashed or was cancelled."""
        cell = self.cell
        restart_cause = cell.recovery.cause if cell.halting and cell.ending is None and cell.recovery else None
        cause = combine_failures(cell.failures) if cell.failures else restart_cause
        for item in self.take_items():
            message, sender, ask = item
            if is_abandoned(item):
                cell.skip(item)
                continue
            if ask is not None and cause is not None:
                ask.fail(ActorCrashed(cell.path, message, cause))
            if not cell.failures:
                cell.discard(item, "killed", is_started=True)
                continue
            uncharge(item)
            if ask is None:
                cell.dead_letter(message, sender, "crashed", reason)


def _is_sequence(results: object) -> bool:
    """Return whether `results` has a length and an order. An array has both, although it is no `Sequence`."""
    return isinstance(results, Collection) and not isinstance(results, str | bytes | bytearray | Mapping | Set)


def _fail(item: MessageEnvelope, error: BaseException) -> bool:
    """Answer a message with an exception that the actor expects, and return whether a caller gets it."""
    if (ask := item[2]) is None or ask.done:
        return False
    is_awaited, ask.value = not ask.abandoned, FAILED_BY_HANDLER
    ask.count_if_late()
    if execution_of(type(item[0])).batch_size:
        ask.shared_traceback = error.__traceback__
    ask.fail(error)
    return is_awaited
