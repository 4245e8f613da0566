"""Keep a forked child from continuing its parent's Trio run.

The child has a copy of every task. If it ran them, for example to cancel them after `sys.exit`, it would consume the
parent's I/O events, revoke its leases and kill its worker processes. The child therefore starts outside Trio, and exits
when control returns to the parent's event loop or thread pool.

A child that ends with `os._exit` or `exec`, as those of `multiprocessing` and `subprocess` do, never returns there. Any
other child has three ways back into its parent's code, and `abandon_runs` closes each:

1. Its task yields or ends, and Trio's loop continues. The runner's class is replaced with one that exits the process.
2. An exception such as `SystemExit` unwinds the task, and reaches the `__exit__` of a nursery or cancel scope. That
   asks for the current run, which the child no longer has. The failed lookup exits the process.
3. It was forked in one of Trio's worker threads, which returns to the thread cache. That cache is replaced too.

The parent's tasks are also leaked on purpose, because collecting them would run their `finally` blocks.

Trio has no API for this, so this module uses its private names. It changes them only in the child. If one is missing,
the child can still run synchronous code, but exits with an error when it returns to the event loop.
"""

import ctypes
import os
import signal
import sys
import threading
import traceback
from contextlib import suppress
from types import FrameType
from typing import Any, Final, NoReturn, final
from weakref import WeakSet

import sniffio
import trio

from ._exceptions import related
from ._frames import caller_frame
from ._trio_internals import find_internal, unsupported_error

_FEATURE: Final = "Detaching a forked child from its parent's Trio run"
_CONTEXT: Final = "trio._core._run.GLOBAL_RUN_CONTEXT"
_RUNNER: Final = "trio._core._run.GLOBAL_RUN_CONTEXT.runner"  # exists only during a run
_RUN_INTERNALS: Final = (
    "trio._core._run.Runner.entry_queue",
    "trio._core._run.Runner.instruments",
    "trio._core._run.Runner.io_manager",
    "trio._core._run.Runner.task_exited",
    "trio._core._run.Runner.tasks",
    "trio._core._run.EntryQueue.done",
    "trio._core._run.EntryQueue.lock",
)
_THREAD_INTERNALS: Final = (
    "trio._core._thread_cache.WorkerThread._handle_job",
    "trio._core._thread_cache.WorkerThread._thread_cache",
    "trio._core._thread_cache.ThreadCache._idle_workers",
)

_runners: Final = WeakSet[Any]()


def register_run() -> None:
    """Have the current Trio run abandoned in a child that any thread forks, not only this one."""
    if (runner := find_internal(_RUNNER)) is not None:
        _runners.add(runner)


def leak(value: object) -> None:
    """Keep `value` from being finalized, even when the interpreter exits."""
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(value))


def exit_child(error: BaseException | None) -> NoReturn:
    """End the process as an uncaught `error` would, but without running the parent's cleanup code."""
    status = 1
    try:
        code = error.code if isinstance(error, SystemExit) else error
        if code is None or isinstance(code, int):
            status = (code or 0) & 0xFF
        elif code is error:
            traceback.print_exception(error)
        else:
            sys.stderr.write(f"{code}\n")
        for stream in sys.stdout, sys.stderr:
            with suppress(Exception):
                stream.flush()
        if isinstance(error, KeyboardInterrupt):
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            signal.raise_signal(signal.SIGINT)
    finally:
        os._exit(status)


def abandon_runs() -> bool:
    """Detach a newly forked child from its parent's Trio runs, and return whether there were any."""
    frames = [frame for frame, _ in traceback.walk_stack(caller_frame())]
    _exit_after_thread_job(frames)
    is_in_run = trio.lowlevel.in_trio_run()
    needed = (*_RUN_INTERNALS, _RUNNER) if is_in_run else _RUN_INTERNALS
    if (unsupported := unsupported_error(_FEATURE, *needed)) is not None:
        if is_in_run:
            trio.lowlevel.add_instrument(_ExitInEventLoop(unsupported))
        return is_in_run
    if is_in_run:
        register_run()
        find_internal(_CONTEXT).__dict__.clear()
        sniffio.thread_local.name = None
        sys.set_asyncgen_hooks(None, None)
        _exit_on_unwinding(set(frames), sys.exception())
    runners = [runner for runner in _runners if runner.tasks]
    _runners.clear()
    for runner in runners:
        leak(runner)  # collecting its tasks would run their `finally` blocks
        # Calls from threads now raise RunFinishedError instead of waiting forever.
        runner.entry_queue.done, runner.entry_queue.lock = True, threading.RLock()
        runner.__class__ = _inherited(type(runner))
    return bool(runners)


def _exit_after_thread_job(frames: list[FrameType]) -> None:
    """If the child's only thread is Trio's, exit after its job. Otherwise it would idle for seconds before it ends."""
    if unsupported_error(_FEATURE, *_THREAD_INTERNALS) is None:
        code = find_internal("trio._core._thread_cache.WorkerThread._handle_job").__code__
        for frame in frames:
            if frame.f_code is code:
                frame.f_locals["self"]._thread_cache = _ExitAfterJob(frame)


def _exit_on_unwinding(inherited: set[FrameType], earlier: BaseException | None) -> None:
    """Exit when an exception reaches the first inherited block that needs Trio for its cleanup, such as a nursery."""

    def missing(context: object, name: str) -> NoReturn:
        error = sys.exception()
        is_query = caller_frame().f_code.co_name in ("in_trio_run", "in_trio_task")
        if error is None or error is earlier or is_query or vars(context):  # the last is a run of the child's own
            raise AttributeError(name)
        if inherited.isdisjoint(frame for frame, _ in traceback.walk_tb(error.__traceback__)):
            raise AttributeError(name)
        exit_child(error)

    type(find_internal(_CONTEXT)).__getattr__ = missing


def _exit_from_event_loop(_: object) -> NoReturn:
    # In guest mode, asyncio gets here while it cancels its tasks because of the child's exception.
    error = sys.exception()
    exits = [] if error is None else [each for each in related(error) if isinstance(each, SystemExit)]
    exit_child(exits[0] if exits else error)


def _inherited(runner_class: Any) -> type[object]:
    class InheritedRunner(runner_class):  # type: ignore[misc]
        """A runner that exits the process when the current task ends or yields, or the event loop polls."""

        __slots__ = ()

        instruments: Any = property(_exit_from_event_loop)
        io_manager: Any = property(_exit_from_event_loop)

        def task_exited(self, task: object, outcome: object) -> NoReturn:
            exit_child(getattr(outcome, "error", None))

    return InheritedRunner


@final
class _ExitInEventLoop(trio.abc.Instrument):
    """Exits with `error` before the run can continue. It needs no private name, but cannot see the task's result."""

    def __init__(self, error: Exception) -> None:
        self._error = error

    def after_task_step(self, task: object) -> NoReturn:
        exit_child(self._error)

    def before_task_step(self, task: object) -> NoReturn:
        exit_child(self._error)

    def before_io_wait(self, timeout: float) -> NoReturn:
        exit_child(self._error)

    def after_io_wait(self, timeout: float) -> NoReturn:
        exit_child(self._error)


class _ExitAfterJob:
    """A thread cache that exits the process when its worker thread returns from the current job."""

    def __init__(self, job: FrameType) -> None:
        self._job: FrameType = job

    @property
    def _idle_workers(self) -> NoReturn:
        exit_child(getattr(self._job.f_locals.get("result"), "error", None))
