"""Translate Python's error for a thread that the operating system refuses to start."""

import errno
from collections.abc import Callable, Generator
from contextlib import contextmanager
from typing import Final

NO_THREAD: Final = "cannot start a thread; raise the limit on processes (ulimit -u, pids.max, TasksMax) or on memory"


def is_thread_limit(error: BaseException) -> bool:
    """Return whether `error` says that a thread could not be started."""
    return type(error) is RuntimeError and error.args == ("can't start new thread",)


@contextmanager
def on_thread_limit(
    make_error: Callable[[str], Exception] = lambda text: OSError(errno.EAGAIN, text),
) -> Generator[None]:
    """Raise `make_error(NO_THREAD)`, by default an `OSError`, if the block cannot start a thread."""
    try:
        yield
    except RuntimeError as error:
        if not is_thread_limit(error):
            raise
        raise make_error(NO_THREAD) from error
