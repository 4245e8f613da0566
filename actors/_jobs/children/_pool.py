"""The actor that starts, lends and ends the child processes of a running app.

Design: It is a `WorkerPool` whose workers import the app before they are lent, so neither a slow nor a failed start
counts against a job. The slots of the app's workers limit the attempts, and so the children.

Rejected: `ProcessLane` has the same kind of pool, but kills its workers without warning, and returns from a
cancellation before they are dead.
"""

import os
import pickle
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from functools import partial
from math import inf
from typing import Any, Final, Never, final

import trio

from actors._errors import InvalidSetting
from actors._jobs._current import CURRENT
from actors._model.core._inbox import Inbox, refuse_until_stopped
from leases._sql.sqlite._url import SqliteUrl
from lifecycle._process._connections import Connections
from lifecycle._process._log_receiver import RecordReceiver
from lifecycle._process._log_settings import LogSettings, log_settings
from lifecycle._process._pool import NoWorker, WorkerPool
from lifecycle._process._worker import RemoteTraceback, ReplyTooLarge, Worker, encode_call
from lifecycle._util._background import running
from lifecycle._util._parse import backend_of
from lifecycle._util._text import describe_error
lazy from actors import System
lazy from actors._jobs.client._route import RunningApp
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._jobs.registry._imports import Imports

from . import _child
from ._calls import serve_calls
from ._child import Contents, Setup
from ._errors import ErrorReport, copy_error, describe_exit

# All in seconds.
START_TIMEOUT: Final = 120.0
START_AGAIN_AFTER: Final = 5.0
"""After a failed start, attempts that find no child are refused for this long."""
IDLE_TIMEOUT: Final = 90.0
EXIT_TIMEOUT: Final = 5.0

MAX_STARTING: Final = max(2, min(8, os.cpu_count() or 1))
MAX_REPLY_BYTES: Final = 16_000_000

_PICKLE_ERRORS: Final = pickle.PickleError, AttributeError, ImportError, TypeError


@final
class JobProcess(Worker):
    """A child that runs attempts. Its pool sets the attributes that have no value here."""

    logs: RecordReceiver
    contents: Contents
    started_at: float
    ended: trio.Event
    attempts: int = 0
    was_killed_by_pool: bool = False
    _log_settings: LogSettings | None = None

    def new_log_settings(self) -> LogSettings | None:
        """Return this process's configuration of logging, or None if the child has been sent the same."""
        sent, self._log_settings = self._log_settings, log_settings()
        return None if sent == self._log_settings else self._log_settings

    async def call(self, function: Callable[..., object], *args: object) -> Any:
        """Call a function of `_child`. Raises `trio.BrokenResourceError` if the process is lost."""
        self.submit_call(function, *args)
        return await self.result()

    def submit_call(self, function: Callable[..., object], *args: object) -> None:
        """Set the call that `result` makes. Raises like `call`."""
        try:
            self.submit(encode_call(function.__module__, function.__name__, args))
        except _PICKLE_ERRORS as error:
            raise trio.BrokenResourceError from error

    async def result(self) -> Any:
        """Make the call, or continue it after a cancellation. Raises like `call`."""
        try:
            reply = await self.reply(MAX_REPLY_BYTES)
            if reply.startswith(b"R"):
                return pickle.loads(memoryview(reply)[1:])
            cause: Exception = RemoteTraceback(pickle.loads(memoryview(reply)[1:])[1])
        except trio.BrokenResourceError, trio.ClosedResourceError:
            raise trio.BrokenResourceError from None
        except (ReplyTooLarge, *_PICKLE_ERRORS) as error:
            cause = error  # A deploy may have replaced Tenure itself.
        raise trio.BrokenResourceError from cause


@final
class ChildPool(WorkerPool[JobProcess]):
    """An actor body. It must start before the workers that use it, and stop after them."""

    def __init__(self, app: RunningApp, imports: Imports, recycle_after: int | None) -> None:
        super().__init__(
            self._open_child, max_starting=MAX_STARTING, idle_timeout=IDLE_TIMEOUT, start_again_after=START_AGAIN_AFTER
        )
        self.system: System = app.system
        self._app = app
        self._registry = app.registry
        self._recycle_after = recycle_after or inf
        if backend_of(store := app.url) == "sqlite":  # A job may change its working directory.
            url = SqliteUrl.parse(store)
            store = f"sqlite:{url.path}?timeout={url.timeout}"
        self._setup = Setup(imports.key, imports.for_child(), imports.script, store)
        self._first: Contents | None = None
        """The contents that the first child has found. The worker's own options can depend on more than the code."""

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        async with running(self._close_at_shutdown), self.open():
            await refuse_until_stopped(inbox)

    async def _close_at_shutdown(self) -> None:
        await self.system.stopping.wait()
        self.close()

    async def check(self, jobs: Sequence[JobDefinition]) -> None:
        """Start the first child. Raises `InvalidSetting` unless it has `jobs` and all hooks."""
        try:
            child = await self.acquire()
        except NoWorker as error:
            if self.system.stopping.is_set():
                return
            raise InvalidSetting(f"Job {jobs[0].name} has process=True, but {error}") from error.__cause__
        self.release(child)
        hooks = Contents.of(self._registry).hooks
        missing = [f"job {job.name}" for job in jobs if job.name not in child.contents.jobs]
        missing += [f"around_attempt hook {name}" for name in hooks if name not in child.contents.hooks]
        if missing:
            raise InvalidSetting(
                f"Job {jobs[0].name} has process=True, but a child process that imports app {self._registry.name!r} "
                f"does not get its {missing[0]}. Create the app and register its jobs and hooks while a module is "
                "imported, not in a function that runs later or in an interactive session. A script must run the app "
                'under `if __name__ == "__main__":`, and register everything above that.'
            )

    # -- lending

    def lacks(self, child: JobProcess, job: str) -> str:
        """Return why a child that has started after a deploy must not run a job for this worker, or nothing."""
        if job not in child.contents.jobs:
            return "that job with process=True"
        is_same = self._first is None or child.contents.jobs[job] == self._first.jobs.get(job)
        return "" if is_same else "its retries, timeout or keep_result"

    def count_attempt(self, child: JobProcess) -> None:
        """Record that an attempt begins. During a child's last one, its replacement starts."""
        child.attempts += 1
        if child.attempts >= self._recycle_after:
            self.start_spare()

    def release(self, worker: JobProcess) -> None:
        """Take back a child that can run another attempt, and retire it if it has had its last."""
        if worker.attempts >= self._recycle_after:
            self.retire(worker)
        else:
            super().release(worker)

    # -- the life of a child

    @asynccontextmanager
    async def _open_child(self, start: trio.CancelScope) -> AsyncGenerator[JobProcess]:
        with Connections() as connections:
            log, log_fd = connections.socket_pair()
            calls, calls_fd = connections.socket_pair()
            child = await JobProcess.start(connections)
        child.logs = RecordReceiver(log, "tenure.app", CURRENT, in_thread=True)
        child.started_at, child.ended = trio.current_time(), trio.Event()
        with calls:
            # `wait` kills the programs that the child leaves if it dies during its imports. They may hold its pipes.
            async with (
                aclosing(child.logs),
                child.logs.reading(),
                running(partial(serve_calls, self._app, calls), child.process.wait),
            ):
                try:
                    await self._load(child, (log_fd, calls_fd), start)
                    yield child
                finally:
                    await self._end(child)  # noqa: ASYNC102 (shielded)

    async def _load(self, child: JobProcess, fds: tuple[int, int], start: trio.CancelScope) -> None:
        """Let a new child import the app. Raises `NoWorker`."""
        problem, cause = f"took over {START_TIMEOUT:g} s", None
        with start, trio.move_on_after(START_TIMEOUT):
            try:
                result = await child.call(_child.load, self._setup, child.new_log_settings(), *fds)
            except trio.BrokenResourceError as error:
                status, cause = await child.kill_and_wait(), error.__cause__  # noqa: ASYNC120
                # With a cause, the child was alive until this pool killed it, so its status says nothing.
                problem = describe_exit(status) if cause is None else _describe_failed_call(cause)
            else:
                if not isinstance(result, ErrorReport):
                    child.contents, self._first = result, self._first or result
                    return
                child.is_busy, cause = False, copy_error(result)
                problem = f"raised {describe_error(cause, 1000)}"
        raise NoWorker(f"a child process that was importing app {self._registry.name!r} {problem}") from cause

    async def _end(self, child: JobProcess) -> None:
        child.was_killed_by_pool = child.process.alive
        try:
            if child.process.alive and not child.is_busy:
                with self.system.cleanup(EXIT_TIMEOUT), suppress(trio.BrokenResourceError):
                    await child.call(_child.finish)
                    await child.exit()
        finally:
            await child.kill_and_wait()  # noqa: ASYNC102 (shielded)
            child.ended.set()


def _describe_failed_call(cause: BaseException) -> str:
    """Return the predicate of a sentence about a child whose reply was an error, or could not be read."""
    if isinstance(cause, RemoteTraceback):
        last_line = str(cause).strip().rpartition("\n")[2]
        return f"raised {last_line[:1000]}"
    return f"could not report its result ({describe_error(cause, 1000)})"
