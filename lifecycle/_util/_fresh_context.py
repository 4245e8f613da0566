"""Give a unit of work its own context variables, so that nothing that it sets reaches the next one."""

import sys
from collections.abc import Awaitable, Coroutine, Generator
from contextvars import Context, ContextVar, copy_context
from functools import cache
from operator import attrgetter
from typing import Any, Final, cast
lazy import decimal

from trio.lowlevel import Task, current_task

_NOTHING = sentinel("_NOTHING")
_DECIMAL_SETTINGS: Final = attrgetter("prec", "rounding", "Emin", "Emax", "capitals", "clamp", "traps")


def fresh_context(source: Context | None = None) -> Context:
    """Return a copy of `source`, or of the current context, with its own decimal context."""
    context = copy_context() if source is None else source.copy()
    if "decimal" in sys.modules and _decimal_variable() in context:  # That module is slow to import.
        context.run(copy_decimal_context)
    return context


def copy_decimal_context() -> None:
    """Stop sharing the inherited decimal context, which programs change in place, as in `getcontext().prec = 6`."""
    if "decimal" in sys.modules and (inherited := _decimal_variable().get(None)) is not None:
        _decimal_variable().set(inherited.copy())


def template_context() -> Context:
    """Return a copy of the current context from which `fresh_context` is as cheap as possible.

    It lacks a decimal context that has the default settings, because `decimal` creates an equal one on demand.
    """
    context = copy_context()
    if "decimal" not in sys.modules or (inherited := context.get(_decimal_variable())) is None:
        return context
    if _DECIMAL_SETTINGS(inherited) != _DECIMAL_SETTINGS(sys.modules["decimal"].DefaultContext):
        return context
    template = Context()
    for variable, value in context.items():
        if variable is not _decimal_variable():
            template.run(variable.set, value)
    return template


class ContextTemplate:
    """The current context variables, for tasks that run one unit of work after another."""

    __slots__ = ("_context", "_values")

    def __init__(self) -> None:
        self._context = template_context()
        self._values = tuple(self._context.items())

    def copy(self) -> Context:
        """Return a `fresh_context` with these values."""
        return fresh_context(self._context)

    def renew(self, task: Task) -> bool:
        """Give `task` a copy from its next step on, unless it has just these values. Return whether it has got one."""
        context = task.context
        if len(context) == len(self._values):
            for variable, value in self._values:  # `==` would run the application's code.
                if context.get(variable, _NOTHING) is not value:
                    break
            else:
                return False
        task.context = self.copy()
        return True


@cache
def _decimal_variable() -> ContextVar[Any]:
    probe = Context()
    probe.run(decimal.getcontext)
    return next(iter(probe), ContextVar[Any]("unused"))  # Python can be built to keep it per thread instead.


def start_in_fresh_context(coroutine: Coroutine[Any, Any, None]) -> Awaitable[None] | None:
    """Run the first step of a coroutine in a `fresh_context`. Unless it has finished, await the result at once.

    This saves most of the cost of `InContext` for a coroutine that usually does not wait.
    """
    context = fresh_context()
    request = context.run(next, coroutine.__await__(), _NOTHING)
    return None if request is _NOTHING else InContext(coroutine, context, request)


class InContext:
    """Awaits a coroutine in the current Trio task, but in another context. That is cheaper than a new task.

    Assigning `Task.context` is not enough, because it takes effect only at the task's next step. `request` is what a
    coroutine that has started already has yielded to Trio. The `cr_` attributes keep its frames in task stacks.
    """

    __slots__ = ("_coroutine", "_request", "_task", "context")

    def __init__(self, coroutine: Coroutine[Any, Any, None], context: Context, request: object = _NOTHING) -> None:
        self.context: Context = context
        self._coroutine = coroutine
        self._request = request
        self._task = current_task()

    @property
    def cr_frame(self) -> object:
        return getattr(self._coroutine, "cr_frame", None)

    @property
    def cr_await(self) -> object:
        return getattr(self._coroutine, "cr_await", None)

    def __await__(self) -> Generator[Any, Any]:
        return cast("Generator[Any, Any]", self)

    def send(self, value: object = None) -> object:
        if self._request is not _NOTHING:
            request, self._request = self._request, _NOTHING
            return request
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
