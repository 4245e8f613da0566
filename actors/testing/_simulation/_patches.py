"""Redirect the standard library's clocks, entropy and sleeps, and Trio's threads, to the calling host.

The replacements are installed only while `run_simulation` runs, and behave like the originals outside the tasks and
threads of a host. The standard library itself keeps the real `time.monotonic` and `time.sleep`, because it combines
them with real waits, as in `subprocess` and `asyncio`.
"""

import concurrent.futures
import os
import random
import sys
import threading
import time
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager
from functools import reduce
from types import BuiltinFunctionType, FunctionType, LazyImportType, ModuleType
from typing import Any, Final, NoReturn, final

from actors._errors import extra_missing
from actors.testing._source import KIT
from lifecycle._util._environment import simulated_environment
from lifecycle._util._frames import caller_frame
from lifecycle._util._patching import (
    has_mocked_time_module,
    has_mocked_wall_clock,
    replace_attribute,
    time_machine_travel,
)
from lifecycle._util._tracebacks import TENURE, module_of
from lifecycle._util._trio_internals import find_internal, require_internals

from ._escapes import FILE, SOCKET, THREAD, current_stack, install_audit_hook, is_tooling, report_escape, report_file
from ._globals import copied_per_process, needs_copies
from ._process import Process
from ._threads import ReplyQueue, current_thread, start_simulated_thread

UPTIME: Final = 100_000.0
"""The reading of `time.monotonic` at which a run starts."""

_real_sleep: Final = time.sleep
_real_stat: Final = os.stat
_real_urandom: Final = os.urandom


def _calling_process() -> Process | None:
    """Return the process of the calling task or simulated thread. A real thread may have inherited its context."""
    process = simulated_environment()
    if isinstance(process, Process) and (current_thread() is not None or threading.get_ident() == process.world.thread):
        return process
    return None


def _in_stdlib(module: str) -> bool:
    return module.partition(".")[0] in sys.stdlib_module_names


def _is_exempt(module: str) -> bool:
    return _in_stdlib(module) or module.startswith((KIT, "trio.", "_pytest", "time_machine"))


def _is_application(module: str) -> bool:
    """Return whether a module may be the application's, which can be installed like its libraries."""
    return not _is_exempt(module) and module.partition(".")[0] not in (*TENURE, "_tenure")


def _has_real_concurrency(process: Process) -> bool:
    return not process.world.escapes.keys() <= {FILE, SOCKET}


@final
class _Redirected:
    """A built-in function that hosts get simulated. It is not a Python function, which would bind as a method."""

    def __init__(self, real: Callable[..., Any], simulated: Callable[..., Any], *, for_stdlib: bool = False) -> None:
        self.__wrapped__ = real
        self.__name__ = self.__qualname__ = getattr(real, "__name__", "mock")
        self._simulated = simulated
        self._for_stdlib = for_stdlib

    def __eq__(self, other: object) -> bool:  # `os.supports_fd` and its siblings are sets of functions
        return other is self or other is self.__wrapped__

    def __hash__(self) -> int:
        return hash(self.__wrapped__)

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        process = _calling_process()
        if process is None or (not self._for_stdlib and _in_stdlib(module_of(caller_frame()))):
            return self.__wrapped__(*arguments, **options)
        return self._simulated(process, *arguments, **options)


def _monotonic(process: Process) -> float:
    return UPTIME + process.elapsed()


def _monotonic_ns(process: Process) -> int:
    return round(_monotonic(process) * 1e9)


def _time_ns(process: Process) -> int:
    return round(process.time() * 1e9)


def _sleep(process: Process, seconds: float) -> None:
    if not seconds >= 0:
        _real_sleep(seconds)  # raises the usual error
    if _has_real_concurrency(process):  # The caller may be waiting for a real thread or process.
        _real_sleep(min(seconds, 1.0))
    process.sleep(seconds)


def _urandom(process: Process, size: int) -> bytes:
    # An import happens only in the first run, so it must not use up that run's entropy.
    return _real_urandom(size) if size < 0 or is_tooling(current_stack()) else process.entropy.randbytes(size)


def _stat(process: Process, path: Any, **options: Any) -> os.stat_result:
    report_file(process, "os.stat", path, is_read=True)  # It has no audit event, and `Path.exists` uses it.
    return _real_stat(path, **options)


def _by_original(*replacements: _Redirected) -> dict[object, _Redirected]:
    return {each.__wrapped__: each for each in replacements}


_REPLACEMENTS: Final = _by_original(
    _Redirected(time.monotonic, _monotonic),
    _Redirected(time.perf_counter, _monotonic),
    _Redirected(time.monotonic_ns, _monotonic_ns),
    _Redirected(time.perf_counter_ns, _monotonic_ns),
    _Redirected(time.sleep, _sleep),
    _Redirected(os.stat, _stat, for_stdlib=True),
    _Redirected(os.urandom, _urandom, for_stdlib=True),
)
_WALL_CLOCK: Final = _by_original(
    _Redirected(time.time, Process.time, for_stdlib=True),
    _Redirected(time.time_ns, _time_ns, for_stdlib=True),
)


@contextmanager
def simulated_machine() -> Generator[None]:
    """Install the replacements for the block. Raise `RuntimeError` if the installed Trio version is unsupported."""
    require_internals("Simulation", *_TRIO_WRAPPERS, "trio._threads.Run.queue", "trio._threads.RunSync.queue")
    install_audit_hook()
    _resolve_lazy_imports()
    with ExitStack() as stack:
        has_wall_clock = stack.enter_context(_simulated_datetime())
        replacements = _REPLACEMENTS if has_wall_clock else _REPLACEMENTS | _WALL_CLOCK
        module_level: dict[int, object] = {}
        # This also reaches `from time import sleep`. What the test has mocked is left alone.
        for module_name, module in list(sys.modules.items()):
            is_exempt = _is_exempt(module_name)
            if type(module) is ModuleType and (module in (time, os, random) or not is_exempt):
                namespace: dict[str, object] = vars(module).copy()
                for name, value in namespace.items():
                    kind = type(value)
                    if kind is type or kind is FunctionType or kind is str or kind is ModuleType:
                        continue  # These are most globals, and each simulation reads those of every module.
                    if kind is BuiltinFunctionType and value in replacements:
                        replace_attribute(stack, module, name, replacements[value])
                    elif not is_exempt and needs_copies(value):
                        module_level[id(value)] = value
        stack.enter_context(copied_per_process(list(module_level.values())))
        for owner, name, wrap in _WRAPPERS:
            replace_attribute(stack, owner, name, wrap(getattr(owner, name)))
        for path, wrap in _TRIO_WRAPPERS.items():
            module_name, _, name = path.rpartition(".")
            replace_attribute(stack, find_internal(module_name), name, wrap(find_internal(path)))
        yield


def _resolve_lazy_imports() -> None:
    """Complete the application's lazy imports, because a module that a host imports gets no replacements or copies."""
    tried: set[tuple[str, str]] = set()
    while paths := _lazy_paths() - tried:  # An imported module may have lazy imports of its own.
        tried |= paths
        for module, attribute in sorted(paths):
            try:
                reduce(getattr, attribute.split("."), sys.modules[module])
            except KeyboardInterrupt:
                raise
            except BaseException:  # noqa: ASYNC103 (an import must fail, exit or skip only where it is used)
                pass


def _lazy_paths() -> set[tuple[str, str]]:
    """Return the application's unresolved imports, each as the name of a module and a dotted attribute of it."""
    paths: set[tuple[str, str]] = set()
    packages: set[int] = set()
    for module_name, module in list(sys.modules.items()):
        if type(module) is ModuleType and _is_application(module_name):
            for name, value in vars(module).copy().items():
                if type(value) is LazyImportType:
                    paths.add((module_name, name))
                elif type(value) is ModuleType:
                    packages.add(id(value))
    # `lazy import shop.jobs` binds only `shop`, and no namespace shows that `jobs` is pending.
    for path in list(sys.lazy_modules):
        package, _, rest = path.partition(".")
        if rest and _is_application(package) and id(sys.modules.get(package)) in packages:
            paths.add((package, rest))
    return paths


@contextmanager
def _simulated_datetime() -> Generator[bool]:
    """Redirect the C functions behind `time.time` and `datetime.now`. Yield False if the test has mocked them."""
    try:
        import time_machine  # noqa: PLC0415 (it may be missing)
    except ImportError:
        raise extra_missing("Simulation", "time-machine") from None
    if has_mocked_wall_clock() or time_machine.escape_hatch.is_travelling():
        yield not has_mocked_time_module()  # The test controls the wall clock itself.
        return

    def time_ns() -> int:
        process = _calling_process()
        return time_machine.escape_hatch.time.time_ns() if process is None else _time_ns(process)

    with time_machine_travel(0) as traveler:
        # Its public API sets one time for all threads, and would need a call before every task step.
        traveler.time_ns = time_ns
        yield True


def _wrap_seed(real: Callable[..., None]) -> Callable[..., None]:
    def seed(self: random.Random, a: object = None, version: int = 2) -> None:
        real(self, os.urandom(16) if a is None and _calling_process() is not None else a, version)

    return seed


def _wrap_start_thread(real: Callable[..., None]) -> Callable[..., None]:
    def start_thread_soon(fn: Callable[[], Any], deliver: Callable[[Any], object], name: str | None = None) -> None:
        if (process := _calling_process()) is None or current_thread() is not None:
            real(fn, deliver, name)
        else:
            start_simulated_thread(process, fn, deliver, name)

    return start_thread_soon


def _wrap_from_thread(real: Callable[..., Any]) -> Callable[..., Any]:
    def send_message_to_trio(token: object, message: object) -> Any:
        if (thread := current_thread()) is not None:
            object.__setattr__(message, "queue", ReplyQueue(thread))
        return real(token, message)

    return send_message_to_trio


def _wrap_event_wait(real: Callable[..., bool]) -> Callable[..., bool]:
    def wait(self: threading.Event, timeout: float | None = None) -> bool:
        thread, process = current_thread(), _calling_process()
        if thread is None or process is None or _has_real_concurrency(process):
            return real(self, timeout)
        return real(self, timeout) if _in_stdlib(module_of(caller_frame())) else thread.wait_for_event(self, timeout)

    return wait


def _wrap_real_thread(real: Callable[[Any], None]) -> Callable[[Any], None]:
    def reported(self: object) -> None:
        if (process := _calling_process()) is not None:
            report_escape(process, THREAD, f"{type(self).__module__}.{type(self).__qualname__}")
        real(self)

    return reported


def _wrap_open_process(real: Callable[..., Any]) -> Callable[..., Any]:
    async def refuse(process: Process) -> NoReturn:
        process.refuse("a subprocess (trio.run_process, a process pool or an actor process)")

    def open_process(*arguments: Any, **options: Any) -> Any:
        return real(*arguments, **options) if (process := _calling_process()) is None else refuse(process)

    return open_process


_WRAPPERS: Final[tuple[tuple[object, str, Callable[[Any], object]], ...]] = (
    (random.Random, "seed", _wrap_seed),
    (threading.Event, "wait", _wrap_event_wait),
    (threading.Thread, "start", _wrap_real_thread),
    (concurrent.futures.Future, "__init__", _wrap_real_thread),  # An executor may have started its threads earlier.
)
_TRIO_WRAPPERS: Final[dict[str, Callable[[Any], object]]] = {
    "trio.lowlevel.start_thread_soon": _wrap_start_thread,
    "trio.lowlevel.open_process": _wrap_open_process,
    "trio._threads.start_thread_soon": _wrap_start_thread,
    "trio._threads._send_message_to_trio": _wrap_from_thread,
    "trio._subprocess._open_process": _wrap_open_process,
}
