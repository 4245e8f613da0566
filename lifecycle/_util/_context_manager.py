"""A `contextmanager` for blocks that run application code.

That of `contextlib` assigns to `__traceback__`, so it replaces an exception of a frozen class with an `AttributeError`.
"""

from collections.abc import Callable, Generator
from contextlib import AbstractContextManager
from functools import wraps
from types import TracebackType
from typing import final


def contextmanager[**P, T](function: Callable[P, Generator[T]]) -> Callable[P, AbstractContextManager[T]]:
    """Like `contextlib.contextmanager`, for a generator that yields exactly once."""

    @wraps(function)
    def create(*args: P.args, **kwargs: P.kwargs) -> AbstractContextManager[T]:
        return _Manager(function(*args, **kwargs))

    return create


@final
class _Manager[T](AbstractContextManager[T]):
    def __init__(self, generator: Generator[T]) -> None:
        self._generator = generator

    def __enter__(self) -> T:
        return next(self._generator)

    def __exit__(self, _: object, error: BaseException | None, traceback: TracebackType | None, /) -> bool:
        if error is None:
            next(self._generator, None)
            return False
        try:
            self._generator.throw(error)
        except StopIteration:
            return True
        except BaseException as raised:  # noqa: ASYNC103 (the `with` statement raises `error` again)
            # A generator wraps a `StopIteration` that leaves it in a `RuntimeError`.
            if raised is not error and not (isinstance(error, StopIteration) and raised.__cause__ is error):
                raise
            BaseException.with_traceback(error, traceback)
        return False
