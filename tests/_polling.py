"""Wait for a condition by polling it. An exception in the condition fails the test at once."""

import inspect
import time

import trio

from tests._subprocess import TIMEOUT


def wait_for(condition, within=TIMEOUT, *, describe=str, poll=0.02):
    """Block until `condition()` is truthy, and return its result. After `within` seconds, fail with `describe()`."""
    deadline = time.monotonic() + within
    while not (result := condition()):
        assert time.monotonic() < deadline, f"the condition was still false after {within:g} s\n{describe()}"
        time.sleep(poll)
    return result


async def until(read, within=TIMEOUT, *, accepts=bool):
    """Return the first result of `read()`, which may be async, that `accepts` finds true.

    Raises `trio.TooSlowError` after `within` seconds on Trio's clock.
    """
    with trio.fail_after(within):
        while True:
            result = read()
            if inspect.isawaitable(result):
                result = await result
            if accepts(result):
                return result
            await trio.sleep(0.02)
