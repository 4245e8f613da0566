"""Notice when a host uses the real machine's files, sockets, threads or processes.

These calls work, but they are not subject to virtual time or faults, so the run is reported. Audit events reveal all
but threads, however they were imported or wrapped.
"""

import os
import sys
import warnings
from functools import cache
from traceback import walk_stack
from types import FrameType
from typing import Any, Final, NamedTuple

from actors.testing._source import KIT
from lifecycle._util._environment import simulated_environment
from lifecycle._util._frames import caller_frame
from lifecycle._util._tracebacks import TENURE, is_library, module_of, package_of

from ._process import Process

FILE: Final = "a real file"
SOCKET: Final = "a real socket"
THREAD: Final = "a real thread"
SUBPROCESS: Final = "a real process"
ASYNCIO: Final = "an asyncio event loop"

_ADVICE: Final = {
    FILE: "Real files survive crashes and are shared by all hosts and seeds. Use LocalFiles or a store.",
    SOCKET: "Partitions and virtual time do not apply to it. Use Trio's TCP streams.",
    THREAD: "Virtual time does not wait for it, and crashes do not stop it. Use trio.to_thread.run_sync.",
}
_DEFAULT_ADVICE: Final = "Virtual time does not wait for it, and the seed may not replay. Replace it in this test."

_READS: Final = ("os.listdir", "os.scandir")
_WRITES: Final = (
    "os.chmod", "os.link", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.symlink", "os.truncate",
    "sqlite3.connect",
)  # fmt: skip
_EVENTS: Final = {
    **dict.fromkeys(("open", *_READS, *_WRITES), FILE),
    "socket.__new__": SOCKET,
    **dict.fromkeys(("subprocess.Popen", "os.fork", "os.posix_spawn", "os.system"), SUBPROCESS),
}

_TOOLING: Final = frozenset(
    {"importlib", "linecache", "logging", "mimetypes", "platform", "zoneinfo", "bdb", "coverage", "_pytest"}
)
"""Packages whose I/O is not part of the application's behavior."""

_NOT_DATA: Final = ("/dev/", "/proc/", "/sys/", ":memory:")
_INSTALLED: Final = (*(os.path.join(each, "lib", "") for each in (sys.prefix, sys.base_prefix)), "/usr/share/")


class Escape(NamedTuple):
    """The first use of one kind of real resource in a run."""

    kind: str
    detail: str
    host: str
    place: tuple[str, int] | None

    def __str__(self) -> str:
        advice = _ADVICE.get(self.kind, _DEFAULT_ADVICE)
        return f"Simulation escape: host {self.host!r} used {self.kind} ({self.detail}). {advice}"

    def warn(self) -> None:
        """Issue a `RuntimeWarning` at the application's line, or else at the caller of `run_simulation`."""
        if self.place is None:
            warnings.warn(str(self), RuntimeWarning, stacklevel=3)
        else:
            warnings.warn_explicit(str(self), RuntimeWarning, *self.place)


def current_stack() -> list[FrameType]:
    """Return the frames of the current task step or thread, innermost first."""
    frames: list[FrameType] = []
    for frame, _ in walk_stack(caller_frame()):
        if module_of(frame) == "trio._core._run":
            break
        frames.append(frame)
    return frames


def is_tooling(frames: list[FrameType]) -> bool:
    """Return whether the frames are those of an import, a traceback, a debugger or the like."""
    return any(package_of(frame) in _TOOLING for frame in frames)


def report_escape(process: Process, kind: str, detail: str) -> None:
    """Record that the caller's stack uses a real resource."""
    frames = current_stack()[1:]  # This frame would form a cycle that keeps the callers' variables alive.
    if is_tooling(frames):
        return
    if any(module_of(frame).startswith("asyncio.") for frame in frames) and kind != FILE:
        kind, detail = ASYNCIO, "asyncio"
    own = next((frame for frame in frames if not is_library(frame)), None)
    process.world.escaped(kind, detail, process.host, None if own is None else (own.f_code.co_filename, own.f_lineno))


@cache
def install_audit_hook() -> None:
    """Start watching. Python cannot remove the hook, so it stays for the life of the process."""
    sys.addaudithook(_audit)


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if event not in _EVENTS:
        return
    process, kind = simulated_environment(), _EVENTS[event]
    if not isinstance(process, Process) or kind in process.world.escapes:
        return
    if kind != FILE:
        report_escape(process, kind, event.replace("__new__", "socket"))
    else:
        is_read = event in _READS or (event == "open" and not arguments[2] & (os.O_WRONLY | os.O_RDWR))
        report_file(process, event, arguments[0], is_read=is_read)


def report_file(process: Process, operation: str, file: Any, *, is_read: bool) -> None:
    """Record an operation on a real file, unless it is not application data."""
    if FILE not in process.world.escapes and not isinstance(file, int | None):  # not a descriptor
        path = os.fsdecode(file)
        if not path.startswith(_NOT_DATA) and not (is_read and _is_expected_read(process, path)):
            report_escape(process, FILE, f"{operation} {path!r}")


def _is_expected_read(process: Process, path: str) -> bool:
    """Return whether this reads the test's input, a package's own data, or a setting of Tenure such as a token."""
    if process is process.world.processes[0] or path.startswith(_INSTALLED) or "/zoneinfo" in path:
        return True
    modules = [module_of(frame) for frame in current_stack()]
    packages = (name.partition(".")[0] for name in modules if not name.startswith(KIT))
    return next((name for name in packages if name not in sys.stdlib_module_names), "") in TENURE
