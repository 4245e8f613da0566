"""Keep the released name of a private class that was renamed."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

C = TypeVar("C", bound=type)


def released_as(name: str) -> Callable[[C], C]:
    """Return a class decorator that sets `__name__` and `__qualname__` to `name`. Apply it outermost.

    The names of actor and message classes appear in metric labels, default paths, span names and wire names, all of
    which must stay the same across releases.
    """

    def rename(cls: C) -> C:
        cls.__name__ = cls.__qualname__ = name
        return cls

    return rename
