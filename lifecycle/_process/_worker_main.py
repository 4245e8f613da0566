"""The program of a `Worker`, which runs one call at a time. Like `_boot`, it imports only the standard library.

Requests and replies are length-prefixed. The worker writes `BEGUN` before a call and one reply after it. For its first
call, it writes `BEGUN` after the imports, so that the parent can leave them out of the call's time. An empty request
ends the worker.
"""

import io
import linecache
import os
import pickle
import signal
import struct
import sys
import traceback
import warnings
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import CodeType, ModuleType
from typing import Any, cast
lazy from importlib.util import find_spec  # Most workers never need it.

HEADER = struct.Struct("!Q")
BEGUN = b"B"
"""The acknowledgment sent before each call. If the worker dies without sending it, the call did not run."""

UNGUARDED = (
    "a worker has to import the main script, which would start the program again; put its `trio.run(...)` under"
    ' `if __name__ == "__main__":`'
)

_MOVE_TO_MODULE = "move the functions and classes of the call to a module"
NO_SOURCE = f"a worker cannot import the main program, which has no source file; {_MOVE_TO_MODULE}"

IMPORTING = "__tenure_importing__"
"""An attribute that the main script has while a worker imports it."""

SCRIPT = "__mp_main__"
"""The name of the main script in a worker. It is that of `multiprocessing`, which libraries know."""

_BOOT = sys.modules["__main__"]

_forked = False


class _NotPortable(Exception):
    """The call needs a function or class of the main script that this worker cannot get."""


def main(requests_fd: int, replies_fd: int, logs: tuple[int, Any] | None) -> None:
    """Serve calls until the parent ends this worker, closes the request pipe or exits."""
    # Ignored and blocked signals survive exec, so they would be passed on to every program that a call starts.
    stop_signals = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
    for number in stop_signals:
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, stop_signals)
    os.register_at_fork(after_in_child=lambda: _close_in_child(requests_fd, replies_fd))
    if logs is not None and "logging" in sys.modules:
        _forward_logs(*logs)
    elif logs is not None:
        sys.meta_path.insert(0, _LoggingFinder(*logs))
    is_first = True
    while request := _receive_message(requests_fd):
        # Later calls are acknowledged at once, or one whose import kills a worker would be tried in every idle worker.
        if not is_first:
            os.write(replies_fd, BEGUN)
        answer = _run_call(request, replies_fd if is_first else None)
        is_first = False
        if _forked:
            return
        _flush_output()
        _send(replies_fd, HEADER.pack(len(answer)) + answer)


class _LoggingFinder:
    """An import hook that forwards the log once a call imports `logging`. Importing that at the start would be slow."""

    def __init__(self, fd: int, settings: Any) -> None:
        self._logs = fd, settings

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        if name != "logging" or (spec := PathFinder.find_spec(name)) is None:
            return None
        loader: Any = spec.loader
        execute = loader.exec_module

        def exec_module(module: ModuleType) -> None:
            del loader.exec_module
            execute(module)
            sys.meta_path = [finder for finder in sys.meta_path if finder is not self]  # A thread may be reading it.
            _forward_logs(*self._logs)

        loader.exec_module = exec_module
        return spec


def _forward_logs(fd: int, settings: Any) -> None:
    # The parent may have found Tenure through a working directory that it has left.
    sys.path.append(root := os.path.dirname(os.path.dirname(os.path.dirname(str(_BOOT.__file__)))))
    try:
        import_module("lifecycle._process._log_sender").forward_from_lane(fd, settings)
    finally:
        del sys.path[-1 - sys.path[::-1].index(root)]


def _flush_output() -> None:
    """Write what a call has printed, which a kill would lose. Line buffering would make bulk output much slower."""
    with suppress(Exception):  # The stream may be missing, closed or replaced.
        sys.stdout.flush()


def _main_script() -> ModuleType:
    """Return the parent's main script, and import it if no call has. A script without a guard is never run."""
    if (program := sys.modules["__main__"]) is not _BOOT:
        return program  # An earlier call has imported it, or a job's child has done so in its own way.
    if (script := vars(_BOOT)["_tenure_parent_script"]) is None:
        raise _NotPortable(NO_SOURCE)
    try:
        module, code = compile_script(*script)
    except OSError as error:
        raise _NotPortable(f"a worker cannot read the main script ({error}); {_MOVE_TO_MODULE}") from error
    if not _has_guard(code):
        raise _NotPortable(UNGUARDED)
    sys.modules["__main__"] = sys.modules[SCRIPT] = module
    setattr(module, IMPORTING, True)
    # Formatting a traceback warns about a module without a spec, unless it is named "__main__" or its lines are cached.
    linecache.getlines(code.co_filename)
    try:
        exec(code, vars(module))
    except BaseException:
        sys.modules["__main__"] = _BOOT  # The next call must not get half of the script.
        raise
    delattr(module, IMPORTING)
    # The lines leave the cache if a call clears it or a deploy removes the file. The filter follows the import, so
    # that it overrides those of the script. Giving the module a spec would make `multiprocessing` import it by name.
    warnings.filterwarnings("ignore", "Module globals is missing a __spec__", DeprecationWarning, "linecache")
    return module


def compile_script(name: str | None, file: str) -> tuple[ModuleType, CodeType]:
    """Return an empty module for the result of `main_script`, and its code. Raises `OSError`."""
    module = ModuleType(SCRIPT)
    module.__file__ = file
    if name == "__main__":  # The program is a directory or a zip archive.
        spec = PathFinder.find_spec(name, [os.path.dirname(file)])
    else:
        spec = None if name is None else find_spec(name)  # That also imports its packages.
    if spec is not None:
        loader: Any = spec.loader
        module.__spec__, module.__package__, module.__loader__ = spec, spec.parent, loader
        return module, loader.get_code(name)
    with open(file, "rb") as source:
        return module, compile(source.read(), file, "exec", dont_inherit=True)


def _has_guard(code: CodeType) -> bool:
    """Return whether the top level of a script compares `__name__` with "__main__", or with several names."""
    constants: list[object] = []
    for constant in code.co_consts:
        constants += cast("Any", constant) if isinstance(constant, tuple | frozenset) else [constant]
    return "__name__" in code.co_names and any(isinstance(one, str) and one == "__main__" for one in constants)


def _find(module: str, qualname: str) -> Any:
    """Return a function or class by the names that it has in the parent."""
    is_in_script = module in ("__main__", SCRIPT)  # The parent may be a worker itself.
    place: object = _main_script() if is_in_script else import_module(module)
    for name in qualname.split("."):
        if is_in_script and not hasattr(place, name):
            raise _NotPortable(f"the main script defines {qualname} only under its `__main__` guard; move it above")
        place = getattr(place, name)
    return place


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str, /) -> Any:
        return _find(module, name) if module in ("__main__", SCRIPT) else super().find_class(module, name)


def _close_in_child(*fds: int) -> None:
    """Close the pipes in a child that a call has forked. It would otherwise hide the death of this worker."""
    global _forked
    if not _forked:
        _forked = True
        for fd in fds:
            os.close(fd)


def _receive_message(fd: int) -> bytes:
    return _receive(fd, HEADER.unpack(_receive(fd, HEADER.size))[0])


def _receive(fd: int, size: int) -> bytes:
    found = bytearray()
    while len(found) < size:
        part = os.read(fd, min(size - len(found), 1 << 20))
        if not part:
            os.killpg(0, signal.SIGKILL)  # the parent is gone
        found += part
    return bytes(found)


def _send(fd: int, reply: bytes) -> None:
    left = memoryview(reply)
    while left:
        left = left[os.write(fd, left) :]


def _run_call(request: bytes, begun_fd: int | None) -> bytes:
    """Run a call and return a tag and pickle: `R` result, `E` exception and traceback, `F` type name and traceback.

    `N` has the reason that the call cannot be loaded. `BEGUN` is written to `begun_fd`, if any, after the loading.
    """
    try:
        try:
            module, qualname, packed = pickle.loads(request)
            fn = cast("Callable[..., object]", _find(module, qualname))
            # What a module sets when it is imported belongs to the worker, not to this call.
            args = _Unpickler(io.BytesIO(packed)).load()
        finally:
            if begun_fd is not None and not _forked:
                os.write(begun_fd, BEGUN)
        return b"R" + pickle.dumps(copy_context().run(_call, fn, args), pickle.HIGHEST_PROTOCOL)
    except _NotPortable as error:
        return b"N" + pickle.dumps(str(error))
    except BaseException as exc:  # noqa: ASYNC103 (there is no Trio in this process)
        if _forked:
            raise
        text = _traceback_text(exc)
        if isinstance(exc, Exception):
            try:
                packed = pickle.dumps((exc.with_traceback(None), text), pickle.HIGHEST_PROTOCOL)
                pickle.loads(packed)  # many exceptions pickle but fail to unpickle
            except Exception:
                pass
            else:
                return b"E" + packed  # noqa: ASYNC104
        return b"F" + pickle.dumps((type(exc).__qualname__, text), pickle.HIGHEST_PROTOCOL)  # noqa: ASYNC104


def _call(fn: Callable[..., object], args: tuple[object, ...]) -> object:
    if (decimal := sys.modules.get("decimal")) is not None:  # Programs change its context in place.
        decimal.setcontext(decimal.getcontext().copy())
    return fn(*args)


def _traceback_text(exc: BaseException) -> str:
    # Python warns about code from a module without a spec, which under `-W error` would end this worker.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        try:
            return "".join(traceback.format_exception(exc))
        except Exception:  # its class overrides `__getattr__` or `__bool__`
            return "".join(traceback.format_tb(exc.__traceback__)) + type(exc).__qualname__
