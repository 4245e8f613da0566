"""Cheaper forms of Trio's wait and wake-up, for the paths that every message takes. They use only its public API."""

import types
from collections.abc import AsyncGenerator, Callable, Generator
from typing import Any, Final, final

from outcome import Outcome
from trio.lowlevel import Abort, wait_task_rescheduled


@final
class _Resume(Outcome[None]):
    """A reusable `outcome.Value(None)`. Trio otherwise creates one per wake-up, at about a tenth of a task switch."""

    __slots__ = ()

    def unwrap(self) -> None:
        return None

    def send[T](self, gen: Generator[T, None, object]) -> T:
        return gen.send(None)

    async def asend[T](self, agen: AsyncGenerator[T]) -> T:
        return await agen.asend(None)


RESUME: Final = _Resume()


def prepare_wait(abort: Callable[[Any], Abort]) -> object:
    """Return the immutable request that `wait_task_rescheduled(abort)` yields to Trio, for use with `wait_again`."""
    return wait_task_rescheduled(abort).send(None)  # noqa: ASYNC105


@types.coroutine
def wait_again(request: object) -> Generator[object, Outcome[None]]:
    """Wait as `wait_task_rescheduled` does, without its coroutine and its new request."""
    if (result := (yield request)) is not RESUME:
        try:
            result.unwrap()
        finally:
            del result  # avoid a reference cycle between the frame and the exception
