"""Give a unit of work its own context variables, so that nothing that it sets reaches the next one."""

from __future__ import annotations

import sys
from contextvars import Context, copy_context
from functools import cache
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from trio.lowlevel import current_task

if TYPE_CHECKING:
    from collections.abc import Coroutine, Generator
    from contextvars import ContextVar

T = TypeVar("T")


def fresh_context(source: Context | None = None) -> Context:
    """Return a copy of `source`, or of the current context, with its own decimal context."""
    context = copy_context() if source is None else source.copy()
    context.run(copy_decimal_context)
    return context


def copy_decimal_context() -> None:
    """Stop sharing the inherited decimal context, which programs change in place, as in `getcontext().prec = 6`."""
    if "decimal" in sys.modules:  # It is slow to import.
        for variable in _decimal_variables():
            if (inherited := variable.get(None)) is not None:
                variable.set(inherited.copy())


@cache
def _decimal_variables() -> tuple[ContextVar[Any], ...]:
    import decimal

    probe = Context()
    probe.run(decimal.getcontext)
    return tuple(probe)


class InFreshContext(Generic[T]):
    """Awaits a coroutine in the current Trio task, but in a `fresh_context`. That is cheaper than a new task.

    Assigning `Task.context` is not enough, because it takes effect only at the task's next step. The `cr_` attributes
    keep the coroutine's frames in task stacks.
    """

    __slots__ = ("_coroutine", "_task", "context")

    def __init__(self, coroutine: Coroutine[Any, Any, T]) -> None:
        self.context: Context = fresh_context()
        self._coroutine = coroutine
        self._task = current_task()

    @property
    def cr_frame(self) -> object:
        return getattr(self._coroutine, "cr_frame", None)

    @property
    def cr_await(self) -> object:
        return getattr(self._coroutine, "cr_await", None)

    def __await__(self) -> Generator[Any, Any, T]:
        return cast("Generator[Any, Any, T]", self)

    def send(self, value: object = None) -> object:
        task = self._task
        outer, task.context = task.context, self.context
        try:
            return self.context.run(self._coroutine.send, value)
        finally:
            del value  # it may hold a cancellation, whose traceback refers to this frame
            # `trio.from_thread.run` replaces the task's context while it serves a thread.
            self.context, task.context = task.context, outer

    __next__ = send

    def throw(self, error: BaseException, *_: object) -> object:
        return self.context.run(self._coroutine.throw, error)

    def close(self) -> None:
        self.context.run(self._coroutine.close)
