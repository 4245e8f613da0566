"""Numbers, names and times as people read them, in columns."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

UNITS = ("B", "kB", "MB", "GB", "TB")


def columns(rows: Sequence[Sequence[str]], *, left: Sequence[int]) -> Iterator[str]:
    """Lines in which the cells of a column stand below each other: those of the columns `left` on their left."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        cells = [
            cell.ljust(width) if place in left else cell.rjust(width)
            for place, (cell, width) in enumerate(zip(row, widths, strict=True))
        ]
        yield "  ".join(cells).rstrip()


def plain(text: str | None) -> str:
    """Text that somebody has chosen, without what would steer a terminal."""
    if text is None:
        return "-"
    return "".join(sign if sign.isprintable() else sign.encode("unicode_escape").decode() for sign in text)


def size(count: int) -> str:
    """Bytes, in two or three figures."""
    value, unit = float(count), 0
    while value >= 999.5 and unit < len(UNITS) - 1:
        value, unit = value / 1000, unit + 1
    return f"{value:.{0 if unit == 0 or value >= 99.95 else 1}f} {UNITS[unit]}"


def span(seconds: float | None) -> str:
    """A time span, in the largest unit of which there are two."""
    if seconds is None:
        return "-"
    for unit, name in ((86400, "d"), (3600, "h"), (60, "min")):
        if seconds >= 2 * unit:
            return f"{seconds / unit:.0f} {name}"
    return f"{seconds:.0f} s"
