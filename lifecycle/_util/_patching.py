"""Replace attributes and the wall clock of the process, for the duration of a test."""

import datetime
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from types import BuiltinFunctionType
from typing import Any, Final

_TIME_MACHINE_TARGETS: Final = (
    "clock_gettime",
    "clock_gettime_ns",
    "gmtime",
    "localtime",
    "strftime",
    "time",
    "time_ns",
)


def replace_attribute(stack: ExitStack, owner: object, name: str, value: object) -> None:
    """Set an attribute until `stack` ends."""
    stack.callback(setattr, owner, name, getattr(owner, name))
    setattr(owner, name, value)


def has_mocked_time_module() -> bool:
    """Return whether a test has replaced a function of `time` that time-machine would patch."""
    return not all(type(getattr(time, name)) is BuiltinFunctionType for name in _TIME_MACHINE_TARGETS)


def has_mocked_wall_clock() -> bool:
    """Like `has_mocked_time_module`, but also for the class `datetime`. time-machine must not start then."""
    return has_mocked_time_module() or datetime.datetime is not type(datetime.datetime.min)


@contextmanager
def time_machine_travel(destination: float) -> Generator[Any]:
    """Travel during the block, and yield the traveler. Raises `ImportError` without time-machine."""
    import time_machine  # noqa: PLC0415 (it may be missing)

    originals = [(time, name, getattr(time, name)) for name in _TIME_MACHINE_TARGETS]
    originals.append((datetime, "datetime", datetime.datetime))
    travel = time_machine.travel(destination)
    traveler = travel.start()
    try:
        yield traveler
    finally:
        with ExitStack() as stack:  # It crashes the interpreter if it finds a mock in place of a built-in.
            for owner, name, original in originals:
                replace_attribute(stack, owner, name, original)
            travel.stop()
