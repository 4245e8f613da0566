"""The actor that starts, lends and ends the child processes of a running app.

Invariants:
- An attempt gets only a child that has imported the app, so neither a slow nor a failed start counts against a job.
- One task owns each child, and kills its process group on every way out.

Design: the workers' slots limit the attempts, and so the children. A waiting attempt takes whichever child is free
first, so a burst of short jobs starts few. The most recently used child goes first, which lets the others expire.

Rejected: `ProcessLane` has the same workers, but counts their start against the timeout, kills them without warning,
and returns from a cancellation before they are dead.
"""

from __future__ import annotations

import os
import pickle
from collections import deque
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Any, Final, Never, final

import trio

from actors._core._inbox import Inbox
from actors._errors import InvalidSetting
from leases.sqlite._url import SqliteUrl
from lifecycle._process._connections import Connections
from lifecycle._process._worker import RemoteTraceback, ReplyTooLarge, Worker, encode_call
from lifecycle._util._background import running
from lifecycle._util._parse import backend_of
from lifecycle._util._text import describe_error

from . import _child
from ._calls import serve_calls
from ._child import Contents, Setup
from ._errors import ErrorReport, copy_error, describe_exit
from ._log_receiver import RecordReceiver
from ._log_settings import LogSettings, log_settings

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from actors import System
    from actors.app._client._route import RunningApp
    from actors.app._registry._definition import JobDefinition
    from actors.app._registry._imports import Imports

# All in seconds.
START_TIMEOUT: Final = 120.0
START_AGAIN_AFTER: Final = 5.0
"""After a failed start, attempts that find no child are refused for this long."""
IDLE_TIMEOUT: Final = 90.0
EXIT_TIMEOUT: Final = 5.0
LOG_TIMEOUT: Final = 1.0
"""For the last log records of a child. Their thread then continues without it."""

MAX_STARTING: Final = max(2, min(8, os.cpu_count() or 1))
MAX_LOG_THREADS: Final = 100
MAX_REPLY_BYTES: Final = 16_000_000

_PICKLE_ERRORS: Final = pickle.PickleError, AttributeError, ImportError, TypeError


class NoChild(Exception):
    """No child process could be started. The text says why."""


@final
class ChildProcess:
    """A child that runs attempts."""

    def __init__(self, worker: Worker, logs: RecordReceiver) -> None:
        self.worker: Worker = worker
        self.logs: RecordReceiver = logs
        self.contents: Contents = Contents({}, [])
        self.started_at: float = trio.current_time()
        self.attempts: int = 0
        self.is_busy: bool = True
        self.in_service: trio.CancelScope = trio.CancelScope()
        """Cancelling it ends the child."""
        self.was_killed_by_pool: bool = False
        self.ended: trio.Event = trio.Event()
        self._log_settings: LogSettings | None = None

    def new_log_settings(self) -> LogSettings | None:
        """Return this process's configuration of logging, or None if the child has been sent the same."""
        sent, self._log_settings = self._log_settings, log_settings()
        return None if sent == self._log_settings else self._log_settings

    async def call(self, function: Callable[..., object], *args: object) -> Any:
        """Call a function of `_child`. Raises `trio.BrokenResourceError` if the process is lost."""
        self.submit(function, *args)
        return await self.result()

    def submit(self, function: Callable[..., object], *args: object) -> None:
        """Set the call that `result` makes. Raises like `call`."""
        try:
            self.worker.submit(encode_call(function.__module__, function.__name__, args))
        except _PICKLE_ERRORS as error:
            raise trio.BrokenResourceError from error

    async def result(self) -> Any:
        """Make the call, or continue it after a cancellation. Raises like `call`."""
        try:
            reply = await self.worker.reply(MAX_REPLY_BYTES)
            if reply.startswith(b"R"):
                return pickle.loads(memoryview(reply)[1:])
            cause: Exception = RemoteTraceback(pickle.loads(memoryview(reply)[1:])[1])
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            raise trio.BrokenResourceError from None
        except (ReplyTooLarge, *_PICKLE_ERRORS) as error:
            cause = error  # A deploy may have replaced Tenure itself.
        raise trio.BrokenResourceError from cause


@final
class ChildPool:
    """An actor body. It must start before the workers that use it, and stop after them."""

    def __init__(self, app: RunningApp, imports: Imports, recycle_after: int | None) -> None:
        self.system: System = app.system
        self._app = app
        self._registry = app.registry
        self._recycle_after = recycle_after or inf
        if backend_of(store := app.url) == "sqlite":  # A job may change its working directory.
            url = SqliteUrl.parse(store)
            store = f"sqlite:{url.path}?timeout={url.timeout}"
        self._setup = Setup(imports.key, imports.for_child(), imports.script, store)
        self._first: Contents | None = None
        """What the first child has found. The worker's own options can depend on more than the code."""
        self._log_threads = trio.CapacityLimiter(MAX_LOG_THREADS)
        self._nursery: trio.Nursery | None = None
        self._idle: list[ChildProcess] = []
        self._waiters: deque[trio.Event] = deque()
        self._start_scopes: set[trio.CancelScope] = set()
        self._failure: tuple[float, str, BaseException | None] = (-inf, "", None)
        """The time, text and cause of the last failed start."""
        self._is_closing = False

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        message: object
        async with running(self._close_at_shutdown), trio.open_nursery() as nursery:
            self._nursery, self._is_closing = nursery, False
            try:
                self._start_for_waiters()
                async for message in inbox:
                    inbox.refuse(message)
            finally:
                self._nursery = None
                self._close()

    async def _close_at_shutdown(self) -> None:
        await self.system.stopping.wait()
        self._close()

    def _close(self) -> None:
        self._is_closing = True
        for scope in [*(child.in_service for child in self._idle), *self._start_scopes]:
            scope.cancel()
        self._idle.clear()
        self._wake_all()

    async def check(self, jobs: Sequence[JobDefinition]) -> None:
        """Start the first child. Raises `InvalidSetting` unless it has `jobs` and all hooks."""
        try:
            child = await self.acquire()
        except NoChild as error:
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

    async def acquire(self) -> ChildProcess:
        """Wait for a free child, which the caller must pass to `release` or `retire`. Raises `NoChild`."""
        while not self._idle:
            if self._is_closing:
                raise NoChild("the app is stopping.")
            if self._has_failed_recently():
                raise NoChild(self._failure[1]) from self._failure[2]
            self._waiters.append(waiter := trio.Event())
            self._start_for_waiters()
            try:
                await waiter.wait()
            except BaseException:
                if waiter.is_set():
                    self._wake_one()
                else:
                    self._waiters.remove(waiter)
                raise
        child = self._idle.pop()
        if child.in_service.cancel_called:  # It has just expired or died.
            return await self.acquire()
        child.is_busy, child.in_service.deadline = True, inf
        return child

    def lacks(self, child: ChildProcess, job: str) -> str:
        """Return why a child that has started after a deploy must not run a job for this worker, or nothing."""
        if job not in child.contents.jobs:
            return "that job with process=True"
        is_same = self._first is None or child.contents.jobs[job] == self._first.jobs.get(job)
        return "" if is_same else "its retries, timeout or keep_result"

    def count_attempt(self, child: ChildProcess) -> None:
        """Record that an attempt begins. During a child's last one, its replacement starts."""
        child.attempts += 1
        if child.attempts >= self._recycle_after and not self._idle and self._starting <= len(self._waiters):
            self._start()

    def release(self, child: ChildProcess) -> None:
        """Take back a child that can run another attempt."""
        if child.attempts >= self._recycle_after or self._is_closing or child.in_service.cancel_called:
            self.retire(child)
            return
        child.is_busy, child.in_service.deadline = False, trio.current_time() + IDLE_TIMEOUT
        self._idle.append(child)
        self._wake_one()

    def retire(self, child: ChildProcess) -> None:
        """Let a child exit."""
        child.is_busy = False
        child.in_service.cancel()

    def _wake_one(self) -> None:
        if self._waiters:
            self._waiters.popleft().set()

    def _wake_all(self) -> None:
        while self._waiters:
            self._wake_one()

    # -- the life of a child

    def _has_failed_recently(self) -> bool:
        return trio.current_time() < self._failure[0] + START_AGAIN_AFTER

    def _start_for_waiters(self) -> None:
        for _ in range(len(self._waiters) - self._starting):
            self._start()

    def _start(self) -> None:
        is_open = not self._is_closing and not self._has_failed_recently()
        if is_open and self._nursery is not None and self._starting < MAX_STARTING:
            self._start_scopes.add(scope := trio.CancelScope(relative_deadline=START_TIMEOUT))
            self._nursery.start_soon(self._own_child, scope)

    @property
    def _starting(self) -> int:
        return len(self._start_scopes)

    def _end_start(self, scope: trio.CancelScope, problem: str = "", cause: BaseException | None = None) -> None:
        self._start_scopes.discard(scope)
        if problem:
            self._failure = trio.current_time(), problem, cause
            self._wake_all()
        self._start_for_waiters()

    async def _own_child(self, start: trio.CancelScope) -> None:
        try:
            with Connections() as connections:
                log, log_fd = connections.socket_pair()
                calls, calls_fd = connections.socket_pair()
                worker = await Worker.start(connections)
            with log, calls:
                logs = RecordReceiver(log, self._log_threads)
                child = ChildProcess(worker, logs)
                async with trio.open_nursery() as nursery:
                    reading = trio.CancelScope(shield=True)
                    nursery.start_soon(logs.run, reading)
                    nursery.start_soon(serve_calls, self._app, calls)
                    nursery.start_soon(self._watch, child)
                    try:
                        if await self._load(child, (log_fd, calls_fd), start):
                            with child.in_service:
                                await trio.sleep_forever()
                    finally:
                        try:
                            await self._end(child)  # noqa: ASYNC102 (shielded)
                        finally:
                            with trio.CancelScope(relative_deadline=LOG_TIMEOUT, shield=True):
                                await logs.drain()
                            reading.cancel()
                    nursery.cancel_scope.cancel()
        except OSError as error:
            advice = "Check the limits on processes, memory and files."
            self._end_start(start, f"a child process cannot be started ({error.strerror}). {advice}", error)
        finally:
            self._start_scopes.discard(start)

    async def _load(self, child: ChildProcess, fds: tuple[int, int], start: trio.CancelScope) -> bool:
        problem, cause = f"took over {START_TIMEOUT:g} s", None
        with start:
            try:
                result = await child.call(_child.load, self._setup, child.new_log_settings(), *fds)
            except trio.BrokenResourceError as error:
                status, cause = await child.worker.kill_and_wait(), error.__cause__  # noqa: ASYNC120
                # With a cause, the child was alive until this pool killed it, so its status says nothing.
                problem = describe_exit(status) if cause is None else _describe_failed_call(cause)
            else:
                if not isinstance(result, ErrorReport):
                    child.contents, self._first = result, self._first or result
                    self.release(child)
                    self._end_start(start)
                    return True
                child.is_busy, cause = False, copy_error(result)
                problem = f"raised {describe_error(cause, 1000)}"
        self._end_start(start, f"a child process that was importing app {self._registry.name!r} {problem}", cause)
        return False

    async def _watch(self, child: ChildProcess) -> None:
        """Notice a death at once, which also kills the programs that the child has left."""
        await child.worker.process.wait()
        child.in_service.cancel()

    async def _end(self, child: ChildProcess) -> None:
        if child in self._idle:
            self._idle.remove(child)
        child.was_killed_by_pool = child.worker.process.alive
        try:
            if child.worker.process.alive and not child.is_busy:
                with self.system.cleanup(EXIT_TIMEOUT), suppress(trio.BrokenResourceError):
                    await child.call(_child.finish)
                    await child.worker.exit()
        finally:
            await child.worker.kill_and_wait()  # noqa: ASYNC102 (shielded)
            child.ended.set()


def _describe_failed_call(cause: BaseException) -> str:
    """Return the predicate of a sentence about a child whose reply was an error, or could not be read."""
    if isinstance(cause, RemoteTraceback):
        last_line = str(cause).strip().rpartition("\n")[2]
        return f"raised {last_line[:1000]}"
    return f"could not report its result ({describe_error(cause, 1000)})"
