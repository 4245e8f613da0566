"""Make a forked child an ordinary process that cannot affect its parent.

In the child, the signal handlers of Trio and Tenure are removed, registered descriptors and context variables are
reset, and the parent's Trio runs are abandoned (see `_inherited_run`).
"""

import os
import signal
import threading
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final

import trio

from ._fork_files import close_in_child as close_in_child
from ._inherited_run import abandon_runs

_ROOT: Final = Path(__file__).parents[2]
_PACKAGES: Final = tuple(f"{path}/" for path in (Path(trio.__file__).parent, _ROOT / "lifecycle", _ROOT / "actors"))

_variables: Final[list[ContextVar[Any]]] = []
_application_handlers: Final[dict[int, Any]] = {}
_masks: Final[dict[int, Iterable[int]]] = {}  # by thread, while it forks
_locks: Final[list[tuple[Callable[[], object], Callable[[], object]]]] = []
_held: Final[dict[int, list[Callable[[], object]]]] = {}  # by thread, while it forks


def hold_during_fork(acquire: Callable[[], object], release: Callable[[], object], *, outermost: bool = False) -> None:
    """Call `acquire` before each fork, and `release` after it in both processes.

    With `os.register_at_fork`, the order would depend on that of the imports. An `outermost` lock is taken first, so
    its `acquire` can wait for threads that need the others.
    """
    _locks.insert(0 if outermost else len(_locks), (acquire, release))


def _acquire_locks() -> None:
    held = _held[threading.get_ident()] = []
    for acquire, release in _locks:  # The list can grow while the first waits.
        acquire()
        held.append(release)


def _release_locks() -> None:
    for release in reversed(_held.pop(threading.get_ident(), [])):
        release()


def clear_in_child(variable: ContextVar[Any]) -> None:
    """Set `variable` to None in every forked child."""
    _variables.append(variable)


def save_signal_handlers(*numbers: int) -> None:
    """Record the handlers that a forked child gets back. Call this before replacing them."""
    for number in numbers:
        if not _is_framework_handler(handler := signal.getsignal(number)):
            _application_handlers[number] = handler


def _is_framework_handler(handler: object) -> bool:
    # By file, because Trio's handlers are closures, and the boot script of a child process has no module name.
    return str(getattr(handler, "__globals__", {}).get("__file__")).startswith(_PACKAGES)


def _framework_signals() -> list[int]:
    return [number for number in signal.valid_signals() if _is_framework_handler(signal.getsignal(number))]


@trio.lowlevel.enable_ki_protection
def _block_signals() -> None:
    """Keep a signal that is sent right after the fork pending until the child has its own handlers."""
    if numbers := _framework_signals():
        # Two calls, because each can raise the exception of a signal handler.
        _masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, ())
        signal.pthread_sigmask(signal.SIG_BLOCK, numbers)


@trio.lowlevel.enable_ki_protection
def _unblock_signals() -> None:
    if (mask := _masks.pop(threading.get_ident(), None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset_signals(had_run: bool) -> None:
    numbers = _framework_signals()
    if numbers or had_run:
        signal.set_wakeup_fd(-1)  # it would report the child's signals to the parent
    for number in numbers:
        handler = _application_handlers.get(number)
        if handler is None:
            handler = signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL
        if handler is signal.default_int_handler and number in signal.sigpending():
            handler = signal.SIG_DFL  # Python would ignore a KeyboardInterrupt in this hook
        signal.signal(number, handler)


def _reset_child() -> None:
    try:
        _reset_signals(had_run=abandon_runs())
        for variable in _variables:
            variable.set(None)
    finally:
        _unblock_signals()


os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_reset_child)
os.register_at_fork(before=_acquire_locks, after_in_parent=_release_locks, after_in_child=_release_locks)
