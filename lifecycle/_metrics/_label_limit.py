"""Names as values of labels: no more than so many, whatever the program calls its things."""

from __future__ import annotations

from typing import Final, final

MAX_NAMES: Final = 200
"""Names that are told apart, of those that were ever used."""

REST: Final = "other"
"""What all others are called."""


@final
class LabelLimiter:
    """Gives the first ones a value of their own, for good; the others share one."""

    __slots__ = ("_given",)

    def __init__(self) -> None:
        self._given: set[str] = set()

    def of(self, name: str) -> str:
        """What stands for this name."""
        if name in self._given:
            return name
        if len(self._given) >= MAX_NAMES:
            return REST
        self._given.add(name)
        return name
