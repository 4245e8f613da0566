"""Limit the cardinality of labels whose values are user-defined names."""

from __future__ import annotations

from typing import Final, final

MAX_NAMES: Final = 200
"""The maximum number of distinct values over a label's lifetime."""

REST: Final = "other"
"""The label value for names beyond the limit."""


@final
class LabelLimiter:
    """A filter that permanently admits the first `MAX_NAMES` names and maps later ones to `REST`."""

    __slots__ = ("_given",)

    def __init__(self) -> None:
        self._given: set[str] = set()

    def of(self, name: str) -> str:
        """Return the label value for `name`."""
        if name in self._given:
            return name
        if len(self._given) >= MAX_NAMES:
            return REST
        self._given.add(name)
        return name
