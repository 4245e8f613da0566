"""The parent's side of a child process, which runs in its own session and is killed as a process group."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import closing, suppress
from types import ModuleType
from typing import final

import trio

from lifecycle._util._blocking_marks import blocking_call
from lifecycle._util._thread_limit import on_thread_limit

from . import _boot
from ._main_script import main_script
lazy from ._connections import Connections


@final
class ChildProcess:
    """A child process, its process group, and the lifeline: a pipe whose closing kills them."""

    __slots__ = ("_group_killed", "_lifeline", "_process")

    def __init__(self, process: trio.Process, lifeline: trio.lowlevel.FdStream) -> None:
        self._process = process
        self._lifeline = lifeline
        self._group_killed = False

    @staticmethod
    async def start(
        program: ModuleType,
        arguments: Sequence[object],
        connections: Connections,
        *,
        allows_fatal_warnings: bool = True,
    ) -> ChildProcess:
        """Start a process that calls `program.main` with `arguments`, which travel as JSON.

        It inherits `connections`, stdout and stderr, and its stdin is `/dev/null`. It ignores SIGINT, SIGTERM, SIGHUP
        and SIGUSR1 unless its program changes that. Raises `OSError`. Cancellation leaves no process behind.
        """
        if (tracker := _duplicate_resource_tracker()) is not None:
            connections.inherited.append(tracker)
        setup = {
            "path": _module_path(),
            "argv": _argv(),
            "script": main_script(),
            "resource_tracker": tracker,
            "arguments": arguments,
        }
        line = json.dumps(setup).encode() + b"\n"
        others = [*connections.inherited]
        setup_pipe, setup_fd = connections.pipe_to_child()
        lifeline, lifeline_fd = connections.pipe_to_child()
        boot = [_boot.__file__, _boot.RELEASE, program.__file__, setup_fd, lifeline_fd, *others]
        with closing(setup_pipe), on_thread_limit(), blocking_call("boot"):
            # Trio delivers cancellation only before the process is created.
            process = await trio.lowlevel.open_process(
                [sys.executable, *_interpreter_options(allows_fatal_warnings), *map(str, boot)],
                stdin=subprocess.DEVNULL,
                pass_fds=connections.inherited,
                start_new_session=True,  # so that kill() also reaches its descendants
            )
            connections.close_inherited()
            child = ChildProcess(process, lifeline)
            try:
                with suppress(trio.BrokenResourceError):  # It has died, which the caller sees like a later death.
                    await setup_pipe.send_all(line)
            except BaseException:
                await child.kill_and_wait()  # noqa: ASYNC102, ASYNC120 (shielded and brief)
                raise
        return child

    @property
    def pid(self) -> int:
        """The id of the process."""
        return self._process.pid

    @property
    def alive(self) -> bool:
        """Whether the process is still running."""
        return self.status is None

    @property
    def status(self) -> int | None:
        """The exit status or negated signal number, or None while the process is running."""
        status = self._process.poll()
        if status is not None:
            # Kill leftovers as soon as the process is reaped: later its ID could belong to an unrelated group.
            self.kill()
        return status

    async def wait(self) -> None:
        """Wait for the process to exit, then kill the programs it left running. A checkpoint;
        cancelling ends only the wait."""
        await self._process.wait()
        self.kill()

    def kill(self) -> None:
        """Send SIGKILL to the process group. Idempotent."""
        if not self._group_killed:
            self._group_killed = True
            try:
                os.killpg(self.pid, signal.SIGKILL)
            except ProcessLookupError, PermissionError:  # macOS reports a group of zombies as EPERM
                self._process.kill()

    async def kill_and_wait(self) -> int | None:
        """Kill the process, wait for it to exit, and return its status. Shielded from cancellation."""
        self.kill()
        with trio.CancelScope(shield=True), blocking_call("exit"):
            await self.wait()
        self._lifeline.close()
        return self.status


def _interpreter_options(allows_fatal_warnings: bool) -> list[str]:
    """Return this interpreter's options, such as -O, -W and -X."""
    given: list[str] = vars(subprocess)["_args_from_interpreter_flags"]()  # It omits most of -X.
    options = [option for option in given if allows_fatal_warnings or not _makes_warnings_fatal(option)]
    extra: dict[str, object] = vars(sys)["_xoptions"]
    options += (f"-X{name}" if value is True else f"-X{name}={value}" for name, value in extra.items())
    return [*options, "-P"]  # That keeps the directory of `_boot` out of sys.path.


def _makes_warnings_fatal(option: str) -> bool:
    """Return whether this is `-W error` or `-bb`."""
    action = option.removeprefix("-W").partition(":")[0].strip()
    return option == "-bb" or (bool(action) and "error".startswith(action))  # An action can be abbreviated.


def _module_path() -> list[str]:
    """Return `sys.path` without the entries that imports ignore because they are not strings."""
    entries: list[object] = [*sys.path]
    return [entry for entry in entries if isinstance(entry, str)]


def _argv() -> list[str]:
    """Return `sys.argv`. Programs also put paths and numbers there, which become strings."""
    items: list[object] = [*sys.argv]
    return [os.fsdecode(item) if isinstance(item, bytes) else str(item) for item in items]


def _duplicate_resource_tracker() -> int | None:
    """Return a new descriptor for this program's resource tracker, or None if it does not use one.

    The tracker is a process of `multiprocessing`, which a program that shares no memory should not have to start.
    Raises `OSError`.
    """
    if (tracker := sys.modules.get("multiprocessing.resource_tracker")) is None:
        return None
    is_running = vars(tracker)["_resource_tracker"]._fd is not None  # joblib imports the module without using it.
    may_share_memory = "multiprocessing.shared_memory" in sys.modules  # A block can be created after the child.
    return os.dup(tracker.getfd()) if is_running or may_share_memory else None
