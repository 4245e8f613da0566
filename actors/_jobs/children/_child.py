"""The functions that a worker calls in its child process: `load`, then `attempt` or `announce`, then `finish`."""

import atexit
import inspect
import os
import signal
import sys
import threading
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from types import FrameType
from typing import Any, Final, NamedTuple, cast

from actors._jobs._current import CURRENT
from actors._jobs._framework import Framework
from actors._jobs.attempt._attempts import Announcement, StoredCall, prepare
from actors._jobs.attempt._django_connections import call_with_connections
from actors._jobs.attempt._outcome import may_be_outage
from actors._jobs.attempt._stop_signals import STOP_SIGNALS, last_stop_signal, note_stop_signal, program_signalled_at
from actors._jobs.client._on_demand import on_demand
from actors._jobs.registry._imports import APPS, Imports
from actors._workers._handler import timeout_error
from actors._workers._process import Attempt
from lifecycle._process._log_sender import RecordSender
from lifecycle._process._main_script import MAIN, Script, import_script
from lifecycle._util._callables import name_of
from lifecycle._util._imports import ordinary_imports
from lifecycle._util._parse import backend_of, environment_variable
from lifecycle._util._tracebacks import TENURE
from transport.wire._values import UnknownFields
lazy from actors._jobs.client._route import Route
lazy from actors._jobs.registry._definition import JobDefinition, Registry
lazy from lifecycle._process._log_settings import LogSettings

from ._calls import WorkerClient
from ._errors import ErrorReport, report_error
from ._interruption import Interruption

TIMEOUT_SIGNAL: Final[int] = getattr(signal, "SIGRTMAX", signal.SIGUSR2 + 5) - 5
CANCEL_SIGNAL: Final[int] = getattr(signal, "SIGRTMAX", signal.SIGXCPU + 6) - 6
"""Jobs and their libraries use SIGALRM and SIGUSR1 themselves."""

THREAD_TIMEOUT: Final = 1.0
"""Seconds for which the threads that jobs have left running may delay the exit handlers."""


class Setup(NamedTuple):
    """What a child needs in order to be like its worker."""

    key: tuple[str, str]
    imports: list[str]
    script: Script | None
    store: str


class Contents(NamedTuple):
    """The jobs of an app that have `process=True`, and the names of its `around_attempt` hooks."""

    jobs: dict[str, object]
    """By name, the options on which a worker and its child must agree."""
    hooks: list[str]

    @staticmethod
    def of(registry: Registry) -> Contents:
        """Return those of an app in this process."""
        jobs = [job for job in registry.jobs.values() if job.process]
        options: dict[str, object] = {job.name: (job.retries, job.timeout, job.result is None) for job in jobs}
        return Contents(options, [name_of(each) for each in registry.hooks.around_attempt])


class Reply(NamedTuple):
    """The end of an attempt, with some fields of its `Attempt`. It has succeeded unless it has one of the first two."""

    error: ErrorReport | None = None
    lacks: str = ""
    """What the child's code lacks, if the job could not start for that reason."""
    result: bytes = b""
    signalled_at: float = 0.0
    is_shown: bool = False
    is_announced: bool = False


class _State:
    jobs: dict[str, JobDefinition] = {}  # noqa: RUF012
    packages: set[str] = set()  # noqa: RUF012
    logs: RecordSender
    running: JobDefinition | None = None
    timeout: float | None = None
    signal = 0
    """The one that has ended an attempt. It stays, because the worker gives such a child no further attempt."""
    interruption: Interruption | None = None


def load(setup: Setup, logs: LogSettings, log_fd: int, calls_fd: int) -> Contents | ErrorReport:
    """Import the app, and return what it has or why that failed."""
    _handle_signals()
    os.register_at_fork(after_in_child=_restore_signals)
    with suppress(AttributeError):
        cast("Any", sys.stdout).reconfigure(line_buffering=True)  # A crash would lose the buffer.
    Imports.is_in_child = True
    try:
        with ordinary_imports():
            for name in setup.imports:
                if name == MAIN and setup.script is not None:
                    import_script(setup.script)
                elif _exists(name):
                    import_module(name)
    except BaseException as error:  # noqa: ASYNC103 (there is no Trio in this process)
        return report_error(error)  # noqa: ASYNC104
    finally:
        Imports.is_in_child = False
    _handle_signals()  # The app's modules may have installed handlers that are meant for the worker.
    _State.logs = RecordSender(log_fd, CURRENT, is_updated=True)
    _State.logs.adopt_after_imports(logs)
    if (app := APPS.get(setup.key)) is None:
        return Contents({}, [])
    route: Route = app._route
    registry, url = route.registry, setup.store
    if route.settings.store is None and environment_variable("TENURE_STORE") is None:
        url = Framework.current.store_in_child(url)
    route.fallback = WorkerClient(registry, url, calls_fd) if backend_of(url) == "memory" else on_demand(registry, url)
    _State.jobs = registry.jobs
    modules = [setup.key[0], *(job.origin.partition(":")[0] for job in registry.jobs.values())]
    _State.packages = {name.partition(".")[0] for name in modules} - TENURE - sys.stdlib_module_names
    return Contents.of(registry)


def _exists(name: str) -> bool:
    """Return False for a module that was loaded by its path, as a server's configuration is."""
    try:
        return name in sys.modules or find_spec(name) is not None
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        return False


def _handle_signals() -> None:
    """Leave the shutdown to the worker. Unlike SIG_IGN, a handler does not pass to the programs that a job starts."""
    for number in STOP_SIGNALS:
        signal.signal(number, note_stop_signal)
        signal.siginterrupt(number, False)
    for ending in (TIMEOUT_SIGNAL, CANCEL_SIGNAL):
        signal.signal(ending, _interrupt)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [TIMEOUT_SIGNAL, CANCEL_SIGNAL])


def _restore_signals() -> None:
    for number in STOP_SIGNALS:
        if signal.getsignal(number) is note_stop_signal:
            signal.signal(number, signal.SIG_DFL)


def _interrupt(number: int, frame: FrameType | None) -> None:
    _State.signal = number
    if (job := _State.running) is not None:
        _State.running = None
        if (described := CURRENT.get()) is not None:
            described.cancel_()
        if number == CANCEL_SIGNAL or _State.timeout is None:
            vars(error := TimeoutError(f"{job.name} was cancelled"))["is_cancellation_"] = True
        else:
            error = timeout_error(job.name, _State.timeout)
        _State.interruption = Interruption(error, _State.packages | Framework.job_packages)
        _State.interruption.raise_in(frame, attempt.__code__)


def attempt(
    name: str, timeout: float | None, stored: StoredCall, logs: LogSettings | None, is_awaited: bool
) -> Reply | None:
    """Run an attempt, and return None if it has succeeded without a result to keep. `logs` is None if unchanged."""
    job, record, pid, _State.timeout = _State.jobs[name], Attempt(is_awaited=is_awaited), os.getpid(), timeout
    if logs is not None:
        _State.logs.adopt(logs)
    try:
        try:
            _State.running = job
            if _State.signal:
                _interrupt(_State.signal, None)
            try:
                call = prepare(job, stored, record)
            except UnknownFields as error:
                return Reply(lacks=", ".join(map(repr, error.paths)))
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
        failure = error if _State.interruption is None else _State.interruption.unwrap(error)
        report = report_error(failure)._replace(is_listed=may_be_outage(job, failure))
        signalled_at = max(last_stop_signal(), program_signalled_at(error))
        return Reply(report, "", b"", signalled_at, record.is_shown, record.is_announced)  # noqa: ASYNC104
    finally:
        _flush()
    return Reply(result=record.result) if record.result else None


def announce(name: str, announcement: Announcement) -> None:
    """Announce the failure of an attempt whose own process has died."""
    announcement.make(_State.jobs[name])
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
