"""The functions that a worker calls in its child process: `load`, then `attempt` or `show_death`, then `finish`."""

from __future__ import annotations

import atexit
import faulthandler
import inspect
import os
import signal
import sys
import threading
import time
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Never, cast

from actors._workers._handler import timeout_error
from actors.app._attempt._attempts import prepare
from actors.app._attempt._django_connections import call_with_connections
from actors.app._client._on_demand import on_demand
from actors.app._current import CURRENT
from actors.app._registry._imports import APPS, MAIN, MAIN_ALIAS, Imports
from lifecycle._util._callables import name_of
from lifecycle._util._parse import backend_of
from transport.wire._values import UnknownFields

from ._calls import WorkerClient
from ._errors import ErrorReport, report_error
from ._logs import send_records

if TYPE_CHECKING:
    from actors.app._client._route import Route
    from actors.app._registry._definition import JobDefinition, Registry

TIMEOUT_SIGNAL: Final[int] = getattr(signal, "SIGRTMAX", signal.SIGUSR2 + 5) - 5
"""Jobs and their libraries use SIGALRM and SIGUSR1 themselves."""

THREAD_TIMEOUT: Final = 1.0
"""Seconds for which the threads that jobs have left running may delay the exit handlers."""

_TIMER_LEAD: Final = 2.0

_STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)


class Setup(NamedTuple):
    """What a child needs in order to be like its worker."""

    key: tuple[str, str]
    imports: list[str]
    script: tuple[str, str | None] | None
    store: str
    argv: list[str]
    log_levels: dict[str, int]


class Contents(NamedTuple):
    """The names of an app's jobs and `around_attempt` hooks."""

    jobs: list[str]
    hooks: list[str]

    @staticmethod
    def of(registry: Registry) -> Contents:
        """Return those of an app in this process."""
        return Contents([*registry.jobs], [name_of(each) for each in registry.hooks.around_attempt])


class Outcome(NamedTuple):
    """The end of an attempt. It has succeeded unless it has one of the first two."""

    error: ErrorReport | None = None
    lacks: str = ""
    """What the child's code lacks, if the job could not start for that reason."""
    was_told_to_stop: bool = False
    result: bytes = b""


class _State:
    jobs: dict[str, JobDefinition] = {}  # noqa: RUF012
    running: JobDefinition | None = None
    timeout: float | None = None
    began = 0.0
    has_timed_out = False
    """It stays True, because the worker gives such a child no further attempt."""
    was_told_to_stop = False


def load(setup: Setup, log_fd: int, calls_fd: int) -> Contents | ErrorReport:
    """Import the app, and return what it has or why that failed."""
    os.set_inheritable(log_fd, False)
    os.set_inheritable(calls_fd, False)
    _handle_signals()
    os.register_at_fork(after_in_child=_restore_signals)
    with suppress(AttributeError, OSError, RuntimeError, ValueError):  # There may be no standard error.
        faulthandler.enable()
    with suppress(AttributeError):
        cast("Any", sys.stdout).reconfigure(line_buffering=True)  # A crash would lose the buffer.
    sys.argv[:] = setup.argv
    Imports.is_in_child = True
    try:
        for name in setup.imports:
            if name == MAIN and setup.script is not None:
                _import_script(*setup.script)
            elif _exists(name):
                import_module(name)
    except BaseException as error:  # noqa: ASYNC103 (there is no Trio in this process)
        return report_error(error)  # noqa: ASYNC104
    finally:
        Imports.is_in_child = False
    _handle_signals()  # The app's modules may have installed handlers that are meant for the worker.
    send_records(log_fd, setup.log_levels)
    if (app := APPS.get(setup.key)) is None:
        return Contents([], [])
    route: Route = app.route_
    registry, url = route.registry, setup.store
    route.fallback = WorkerClient(registry, url, calls_fd) if backend_of(url) == "memory" else on_demand(registry, url)
    _State.jobs = registry.jobs
    return Contents.of(registry)


def _exists(name: str) -> bool:
    """Return False for a module that was loaded by its path, as a server's configuration is."""
    try:
        return name in sys.modules or find_spec(name) is not None
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        return False


def _import_script(path: str, package: str | None) -> None:
    module = sys.modules[MAIN] = sys.modules[MAIN_ALIAS] = ModuleType(MAIN_ALIAS)
    module.__file__, module.__package__ = path, package
    if package:
        import_module(package)
    exec(compile(Path(path).read_bytes(), path, "exec", dont_inherit=True), vars(module))


def _handle_signals() -> None:
    """Leave the shutdown to the worker. Unlike SIG_IGN, a handler does not pass to the programs that a job starts."""
    for number in _STOP_SIGNALS:
        signal.signal(number, _on_stop)
        signal.siginterrupt(number, False)
    signal.signal(TIMEOUT_SIGNAL, _on_timeout)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [TIMEOUT_SIGNAL])


def _restore_signals() -> None:
    for number in _STOP_SIGNALS:
        if signal.getsignal(number) is _on_stop:
            signal.signal(number, signal.SIG_DFL)


def _on_stop(*_: object) -> None:
    _State.was_told_to_stop = True


def _on_timeout(*_: object) -> None:
    _State.has_timed_out = True
    if (job := _State.running) is not None:
        _State.running = None
        if (described := CURRENT.get()) is not None:
            described.cancel_()
        # The worker's timer starts a little earlier, and sends the same signal for a cancellation.
        if _State.timeout is None or time.monotonic() < _State.began + _State.timeout - _TIMER_LEAD:
            raise TimeoutError(f"{job.name} was cancelled")
        raise timeout_error(job.name, _State.timeout)


def attempt(
    name: str, timeout: float | None, id: str, failures: int, at: float, arguments: dict[str, bytes], headers: str
) -> Outcome | None:
    """Run an attempt, and return None if it has succeeded without a result to keep."""
    if (job := _State.jobs.get(name)) is None:
        return Outcome(lacks="that job")
    pid, _State.timeout, _State.was_told_to_stop = os.getpid(), timeout, False
    _State.began, kept = time.monotonic(), list[bytes]()
    try:
        try:
            _State.running = job
            if _State.has_timed_out:
                _on_timeout()
            try:
                call = prepare(job, id, failures, at, dict[str, bytes], arguments, headers, kept.append)
            except UnknownFields as error:
                return Outcome(lacks=", ".join(map(repr, error.paths)))
            if isinstance(call, Exception):
                raise call
            result = call_with_connections(name, call)
        finally:
            _State.running = None
        if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            advice = "With process=True, a job must do its work before it returns, as with asyncio.run(...)."
            raise TypeError(f"Job {name} returned a {type(result).__name__}, which did not run. {advice}")
    except BaseException as error:  # noqa: ASYNC103 (there is no Trio in this process)
        if os.getpid() != pid:  # The exception ends a forked child.
            raise
        return Outcome(report_error(error), was_told_to_stop=_State.was_told_to_stop)  # noqa: ASYNC104
    finally:
        _flush()
    return Outcome(result=kept[0]) if kept else None


def show_death(name: str, error: Exception, id: str, failures: int, at: float, headers: str) -> None:
    """Raise `error` inside the hooks and the span of an attempt whose own process has died."""

    def fail(_: None) -> Never:
        raise error

    with suppress(Exception):
        if callable(call := prepare(_State.jobs[name], id, failures, at, fail, None, headers)):
            call()
    _flush()


def _flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()


def finish() -> None:
    """Prepare for the exit, in which exporters and log handlers send what they have buffered."""
    timer = threading.Timer(THREAD_TIMEOUT, _exit_despite_threads)
    timer.daemon = True
    timer.start()


def _exit_despite_threads() -> None:
    if any(not each.daemon and each is not threading.main_thread() for each in threading.enumerate()):
        atexit._run_exitfuncs()  # pyright: ignore[reportPrivateUsage]
        _flush()
        os._exit(0)
