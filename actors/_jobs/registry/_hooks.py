"""An app's hooks and tracer.

The trace context goes from a job's enqueue to its attempts as W3C headers that are stored with the job. A tracer never
decides what happens to a job: its errors are logged, and headers that are invalid are ignored.
"""

import inspect
import re
import sys
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager
from typing import Any, Final, final

import msgspec

from actors._errors import InvalidSetting
from actors._model.telemetry._tracing import TracedJob, TracedMessage, Tracer
from lifecycle._util._callables import call_target, layers, name_of, own_signature
from lifecycle._util._logs import get_logger
lazy from actors._jobs._current import JobAttempt
lazy from actors.tracing import OpenTelemetryTracer

lazy from ._definition import Loop

type AttemptHook = Callable[[JobAttempt], AbstractContextManager[object]]
type RunHook = Callable[[], AbstractAsyncContextManager[object]]

MAX_TRACESTATE: Final = 512
MAX_BAGGAGE: Final = 8192
"""The bytes that the W3C requires a system to pass on. List members beyond them are dropped."""

_TRACEPARENT: Final = re.compile(r"[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}")

_decode: Final = msgspec.json.Decoder(dict[str, Any]).decode
_log: Final = get_logger("tenure.app")


@final
class Hooks:
    """What surrounds the attempts and the run of one app. The first of each list is the outermost."""

    def __init__(self) -> None:
        self.around_attempt: list[AttemptHook] = []
        self._late: list[AttemptHook] = []
        self.around_run: list[RunHook] = []
        self.loop: Loop = "trio"
        """That of the `around_run` hooks."""
        self.tracing: Tracing = Tracing()

    @property
    def wrap_attempts(self) -> bool:
        """Whether there is an `around_attempt` hook or a tracer."""
        return bool(self.around_attempt) or self.tracing.tracer() is not None

    def add_around_attempt(self, hook: Any, *, is_late: bool = False) -> None:
        """Register a hook of `App.around_attempt`. A late one waits for `start`. Raises `InvalidSetting`."""
        _check_call("around_attempt", hook, "one argument, the JobAttempt", None)
        if any(inspect.isasyncgenfunction(one) or inspect.iscoroutinefunction(one) for one in layers(hook)):
            raise InvalidSetting(
                f"around_attempt hook {name_of(hook)} is async, but it also runs in the threads of `def` jobs. Make it "
                "a plain `def` with @contextmanager. Use around_run for async setup and cleanup."
            )
        hooks = self._late if is_late else self.around_attempt
        hooks.append(contextmanager(hook) if inspect.isgeneratorfunction(call_target(hook)) else hook)

    def start(self) -> None:
        """Put the hooks into effect that were registered while the app was running before."""
        self.around_attempt, self._late = [*self.around_attempt, *self._late], []

    def add_around_run(self, hook: Any) -> None:
        """Register a hook of `App.around_run`. Raises `InvalidSetting`."""
        _check_call("around_run", hook, "no arguments")
        if inspect.iscoroutinefunction(call_target(hook)) or any(map(inspect.isgeneratorfunction, layers(hook))):
            raise InvalidSetting(
                f"around_run hook {name_of(hook)} must return an async context manager. Make it an `async def` that "
                "yields once, with @asynccontextmanager."
            )
        self.around_run.append(asynccontextmanager(hook) if inspect.isasyncgenfunction(call_target(hook)) else hook)


def _check_call(kind: str, hook: Any, expected: str, *arguments: object) -> None:
    try:
        if not callable(hook):
            raise TypeError
        own_signature(hook, follow_wrapped=True).bind(*arguments)
    except TypeError:
        raise InvalidSetting(f"An {kind} hook must be a function that takes {expected} (got {hook!r})") from None


@final
class Tracing:
    """The tracer of one app, as `App(tracer=)` selects it. The constructor raises `InvalidSetting`."""

    def __init__(self, tracer: Any = "auto") -> None:
        self._is_undecided: bool = tracer == "auto"
        self._tracer: Tracer | None = None if self._is_undecided else tracer
        self._has_logged = False
        is_tracer = all(callable(getattr(tracer, name, None)) for name in ("traced", "telling", "handling"))
        if self._tracer is not None and (not is_tracer or isinstance(tracer, type)):
            raise InvalidSetting(
                "tracer must be 'auto', None, or an actors.Tracer such as actors.tracing.OpenTelemetryTracer(provider) "
                f"(got {tracer!r})"
            )

    def tracer(self) -> Tracer | None:
        """Return the tracer, or None while tracing is off. Never imports OpenTelemetry before the application has."""
        if self._is_undecided and "opentelemetry.trace" in sys.modules and _has_provider():
            self._tracer, self._is_undecided = OpenTelemetryTracer(), False
        return self._tracer

    def enqueued(self, name: str, id: str) -> dict[str, str] | msgspec.UnsetType:
        """Trace an enqueue in its caller's context, and return the headers to store with the job."""
        if (tracer := self.tracer()) is None:
            return msgspec.UNSET
        told = TracedMessage(None, name, TracedJob(name, id), is_told=True)
        try:
            tracer.telling(told)
        except Exception as error:
            self._report(error)
        return _valid(told.traceparent, told.tracestate, told.baggage) or msgspec.UNSET

    def start(self, attempt: JobAttempt, stored: str) -> AbstractContextManager[object] | None:
        """Enter the span of an attempt at a job with the `stored` headers, and return it for `end`."""
        if (tracer := self.tracer()) is None:
            return None
        try:
            found = _decode(stored) if stored else {}
        except msgspec.MsgspecError, UnicodeError:
            found = {}
        headers = _valid(found.get("traceparent"), found.get("tracestate"), found.get("baggage"))
        job = TracedJob(attempt.name, attempt.id, attempt.attempt)
        try:
            span = tracer.handling(TracedMessage(None, attempt.name, job, is_told=True, **headers))
            span.__enter__()
        except Exception as error:
            self._report(error)
            return None
        return span

    def end(self, span: AbstractContextManager[object], error: BaseException | None) -> None:
        """Leave a span, with the error of its attempt."""
        traceback = None if error is None else error.__traceback__
        try:
            span.__exit__(None if error is None else type(error), error, traceback)
        except Exception as raised:
            if raised is not error:
                self._report(raised)
        if error is not None:  # A generator that it was thrown into has added its frames.
            BaseException.with_traceback(error, traceback)

    def _report(self, error: Exception) -> None:
        if not self._has_logged:
            self._has_logged = True
            _log.warning("The tracer raised an error, so spans may be missing. This is logged once.", exc_info=error)


def _has_provider() -> bool:
    trace: Any = sys.modules["opentelemetry.trace"]
    try:
        return not isinstance(trace.get_tracer_provider(), (trace.ProxyTracerProvider, trace.NoOpTracerProvider))
    except Exception:  # Another thread is still importing it, or its environment variable names no provider.
        return False


def _valid(traceparent: object, tracestate: object, baggage: object) -> dict[str, str]:
    headers = {"baggage": _members(baggage, MAX_BAGGAGE)}
    if isinstance(traceparent, str) and _TRACEPARENT.fullmatch(traceparent):
        headers |= {"traceparent": traceparent, "tracestate": _members(tracestate, MAX_TRACESTATE)}
    return {name: value for name, value in headers.items() if value}


def _members(header: object, limit: int) -> str:
    """Return those members of a comma-separated header that are printable ASCII and fit into `limit` bytes."""
    kept: list[str] = []
    for member in header.split(",") if isinstance(header, str) else ():
        if len(member) <= limit and member.isascii() and member.isprintable():
            kept.append(member)
            limit -= len(member) + 1
    return ",".join(kept)
