"""Errors that keep a program from starting, such as a mistyped store URL.

If one is all that ends a runtime, its caller gets the error, and a shutdown report in the log would only bury it.
"""

from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from typing import Any


def is_setup_error(error: BaseException | None) -> bool:
    """Return whether `opening` has marked `error`, or its class has a true `is_setup_error_`."""
    return getattr(error, "is_setup_error_", False) is True


def only_repeats(report: Any, error: BaseException | None) -> bool:
    """Return whether a runtime's body raised the setup error `error`, and its `ShutdownReport` shows nothing else."""
    return is_setup_error(error) and shows_only_error(report)


def shows_only_error(report: Any) -> bool:
    """Return whether the `ShutdownReport` of a runtime whose body has raised an exception shows nothing else."""
    totals, notes = report.totals(), sum(len(node.annotations) for node in report.walk())
    problems = totals.panicked + totals.failed + totals.timed_out + totals.leaked + len(report.blocking)
    return problems == notes == 1


@asynccontextmanager
async def opening[T](
    resource: Callable[[], AbstractAsyncContextManager[T]], errors: type[Exception]
) -> AsyncGenerator[T]:
    """Enter `resource()`, and mark any of `errors` that this raises as a setup error."""
    async with AsyncExitStack() as stack:
        try:
            value = await stack.enter_async_context(resource())
        except errors as error:
            error.is_setup_error_ = True  # type: ignore[attr-defined]
            raise
        yield value
