"""The classification of what a job's handler raises."""

from math import inf
from typing import Final, cast

import trio

from actors._errors import DoNotRetry
from lifecycle import leaves
from lifecycle._util._exceptions import is_from_signal, with_ordinary_errors

type PauseOn = type[Exception] | tuple[type[Exception], ...]

VALID_PAUSE_ON: Final = "a subclass of Exception other than DoNotRetry, or a tuple of them"


def is_interruption(error: BaseException) -> bool:
    """Return whether an exception stops the current task from outside, as opposed to being a failure of its job."""
    if isinstance(error, trio.Cancelled):  # one that no scope would catch was kept and raised again by the handler
        return trio.current_effective_deadline() == -inf
    if isinstance(error, (KeyboardInterrupt, GeneratorExit)):
        return with_ordinary_errors(error) is error
    return is_from_signal(error)


def is_permanent(error: BaseException) -> bool:
    """Return whether a failure is, or contains, a `DoNotRetry`."""
    return any(isinstance(one, DoNotRetry) for one in leaves(error))


def is_pause_on(value: object) -> bool:
    """Return whether `value` is a valid `pause_on`."""
    classes = cast("tuple[object, ...]", value) if isinstance(value, tuple) else (value,)
    return all(
        isinstance(one, type) and issubclass(one, Exception) and not issubclass(one, DoNotRetry) for one in classes
    )


def is_listed(error: BaseException, pause_on: PauseOn) -> bool:
    """Return whether `pause_on` lists an exception, or every part of a group, and no part is a `DoNotRetry`."""
    is_match = isinstance(error, pause_on) or all(isinstance(one, pause_on) for one in leaves(error))
    return is_match and not is_permanent(error)
