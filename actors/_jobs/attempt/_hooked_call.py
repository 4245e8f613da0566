"""Call a job's function inside its span and the app's `around_attempt` hooks."""

import inspect
import sys
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, ExitStack, suppress
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Any, Final, final
lazy import asyncio

import trio

from actors._jobs._retry import is_snooze
from actors._workers._handler import TIMEOUT, timeout_error
from lifecycle._util._callables import name_of
from lifecycle._util._error_observers import report_caught
from lifecycle._util._exceptions import is_from_signal, leaves, split_cancelled
from lifecycle._util._logs import get_logger
lazy from actors._jobs._current import JobAttempt
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._workers._process import Attempt

lazy from ._asyncio_jobs import not_cancelled_error

type Span = AbstractContextManager[object]

HOOKED: Final[ContextVar[HookedCall | None]] = ContextVar("tenure_hooked_call", default=None)
"""It leads from the worker's context to that of an asyncio task."""

_log: Final = get_logger("tenure.app")


@final
class HookedCall:
    """One attempt's call of `function`.

    It is a class, because `contextmanager` would replace an exception that is frozen with an error of its own.
    """

    def __init__(
        self, job: JobDefinition, attempt: JobAttempt, headers: str, function: Callable[[], Any], record: Attempt
    ) -> None:
        self.variables: Context | None = None
        """The context variables after a failure, where an error tracker notes what it has already reported."""
        self._job = job
        self._attempt = attempt
        self._headers = headers
        self._function = function
        self._record = record
        self._interruption: BaseException | None = None

    def __call__(self) -> object:
        """Make the call. For an async job, return a coroutine, so that the hooks run in the task that awaits it."""
        HOOKED.set(self)
        if self._job.is_async:
            return self._await(self._function)
        result = self.call()
        # The hooks cannot stay open from this thread to the task that awaits the result, so they run there again.
        return self._await(lambda: result) if inspect.isawaitable(result) else result

    def call(self) -> object:
        """Make the call in this thread, without awaiting its result."""
        result = None
        with ExitStack() as stack:
            self._enter(stack)
            try:
                result = self._function()
            except TimeoutError as error:
                if not vars(error).get("is_cancellation_"):
                    raise
                # It is a `TimeoutError` only for the job's own code. To the hooks, a cancellation is no failure.
                raise asyncio.CancelledError(str(error)) from error
        return result

    async def _await(self, function: Callable[[], Awaitable[object] | object]) -> None:
        with ExitStack() as stack:
            self._enter(stack)
            try:
                if inspect.isawaitable(result := function()):
                    await result
            except BaseException as error:  # noqa: ASYNC103
                if (failure := self._failure_behind(error)) is None:
                    raise
                raise failure  # noqa: ASYNC104, B904 (as a cause, the cancellation would be in the stored text)

    def _enter(self, stack: ExitStack) -> None:
        """Enter the span and the hooks. Whatever they do with an interruption, it propagates."""
        hooks = self._job.hooks
        stack.push(partial(self._end, hooks.tracing.start(self._attempt, self._headers)))
        stack.push(self._restore_interruption)
        for hook in hooks.around_attempt:
            stack.enter_context(_context_manager(hook, self._attempt))
        stack.push(self._note_interruption)

    def _failure_behind(self, error: BaseException) -> BaseException | None:
        """Return the error that the worker would record in place of a cancellation, so that the hooks can see it."""
        if self._job.loop == "asyncio":
            if not isinstance(error, asyncio.CancelledError):
                return None
            failure: BaseException
            if self._has_timed_out():
                failure = timeout_error(self._job.name, self._job.timeout)
            elif (task := asyncio.current_task()) is not None and not task.cancelling():
                failure = not_cancelled_error(self._job.name)
            else:
                return None
        else:
            cancelled, rest = split_cancelled(error)
            if cancelled is None or not self._has_timed_out():
                return None
            if rest is not None:
                return rest
            failure = timeout_error(self._job.name, self._job.timeout)
        return failure

    def _has_timed_out(self) -> bool:
        with suppress(RuntimeError):  # A scope that is not cancelled reads Trio's clock, which other threads cannot.
            return self._job.timeout is not None and (scope := TIMEOUT.get()) is not None and scope.cancel_called
        return False

    def _end(self, span: Span | None, _type: object, error: BaseException | None, _traceback: object) -> None:
        if error is not None:  # Before the span ends, so that the failure is logged in its trace.
            # The worker may record another error in place of a task's cancellation, such as an exit in a callback.
            self._record.is_shown = not (self._job.is_async and type(error).__name__ == "CancelledError")
            self.variables = copy_context()
            self.variables.run(HOOKED.set, None)  # or it would be a reference cycle
        if span is not None:
            self._job.hooks.tracing.end(span, None if error is None or is_snooze(error) else error)

    def _note_interruption(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        if error is not None and any(map(_is_interruption, leaves(error))):
            self._interruption = error

    def _restore_interruption(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        interruption, self._interruption = self._interruption, None
        if interruption is not None and error is not interruption:
            if error is not None:
                report_caught(error, f"a hook of job {self._job.name} {self._attempt.id}", excuse="possibly handled")
                text = "An around_attempt hook raised while job %s %s was being interrupted."
                _log.warning(text, self._job.name, self._attempt.id, exc_info=error)
            raise interruption


def _context_manager(hook: Callable[[JobAttempt], object], attempt: JobAttempt) -> AbstractContextManager[object]:
    manager = hook(attempt)
    if not isinstance(manager, AbstractContextManager):
        raise TypeError(
            f"around_attempt hook {name_of(hook)} must return a context manager (got {type(manager).__name__}). "
            "Make it yield once, with @contextmanager."
        )
    return manager  # pyright: ignore[reportUnknownVariableType]


def _is_interruption(error: BaseException) -> bool:
    cancelled: Any = getattr(sys.modules.get("asyncio"), "CancelledError", ())
    return isinstance(error, (trio.Cancelled, cancelled, KeyboardInterrupt, GeneratorExit)) or is_from_signal(error)
