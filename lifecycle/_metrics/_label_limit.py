"""Limit the number, length and characters of label values that are user-defined names."""

from typing import Final, final
from zlib import crc32

from lifecycle._util._text import printable

MAX_NAMES: Final = 200
"""The maximum number of distinct values over a label's lifetime."""

REST: Final = "other"
"""The label value for names beyond the limit."""

MAX_LENGTH: Final = 1024
"""Characters per label value."""


def label_value(name: str) -> str:
    """Return `name`, or a printable and shortened form with a checksum, so that different names stay different."""
    shown = printable(name, MAX_LENGTH)
    return name if shown == name else f"{shown[: MAX_LENGTH - 9]}~{crc32(name.encode(errors='surrogatepass')):08x}"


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
