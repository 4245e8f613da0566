"""Format tables, sizes, times and application data for terminal and JSON output."""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, tzinfo

from lifecycle._util import _text

UNITS = ("B", "kB", "MB", "GB", "TB")

_MAX_CHARACTERS = 300


def columns(rows: Sequence[Sequence[str]], *, left: Sequence[int]) -> Iterator[str]:
    """Yield aligned table lines. Columns whose index is in `left` are left-aligned, the rest right-aligned."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        cells = [
            cell.ljust(width) if index in left else cell.rjust(width)
            for index, (cell, width) in enumerate(zip(row, widths, strict=True))
        ]
        yield "  ".join(cells).rstrip()


def printable(text: str | None, limit: int = _text.MAX_LINE) -> str:
    """Escape terminal control characters in untrusted text, and truncate it. None becomes a dash."""
    return "-" if text is None else _text.printable(text, limit)


def size(count: int) -> str:
    """Format a byte count in decimal units with up to three digits."""
    value, unit = float(count), 0
    while value >= 999.5 and unit < len(UNITS) - 1:
        value, unit = value / 1000, unit + 1
    return f"{value:.{0 if unit == 0 or value >= 99.95 else 1}f} {UNITS[unit]}"


def duration(seconds: float | None) -> str:
    """Format a duration in the largest unit that gives a value of at least 2."""
    if seconds is None:
        return "-"
    for unit, name in ((86400, "d"), (3600, "h"), (60, "min")):
        if seconds >= 2 * unit:
            return f"{seconds / unit:.0f} {name}"
    return f"{seconds:.0f} s"


def shortened(text: str) -> str:
    """Truncate long content, and say that `--json` has all of it."""
    omitted = len(text) - _MAX_CHARACTERS
    return text if omitted <= 0 else f"{text[:_MAX_CHARACTERS]}... ({omitted:,} more characters; see --json)"


def timestamp(seconds: float | None, zone: tzinfo = UTC) -> str:
    """Format seconds since the epoch in ISO 8601. None becomes a dash."""
    if seconds is None:
        return "-"
    try:
        return datetime.fromtimestamp(seconds, zone).isoformat(timespec="seconds")
    except OverflowError, OSError, ValueError:
        return str(seconds)
