"""Parse a job's `rate_limit`."""

import re
from typing import Final

from actors._jobs.table._values import PACE_SLACK

ACCEPTED_FORMS: Final = (
    'None, or a whole number of starts per period, such as "14/s", "1/2s", "60/m", "300/15m", "100/h", "500/d" or '
    '"10 per minute"'
)

_FORM: Final = re.compile(r"([0-9]{1,9})(?:\s*/\s*|\s+per\s+)([0-9]{1,6})?\s*([a-z]+)", re.IGNORECASE | re.ASCII)
_UNIT_SECONDS: Final = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86_400),
}


def start_gap(rate_limit: object) -> float | None:
    """Return the mean seconds between the starts that a rate limit allows, or None if it is not a valid limit.

    The period is lengthened by `PACE_SLACK`, so that it keeps the limit even if its first start was late.
    """
    match = _FORM.fullmatch(rate_limit.strip()) if isinstance(rate_limit, str) else None
    if match is None:
        return None
    starts, units, unit = int(match[1]), int(match[2] or 1), match[3]
    may_mean_month = unit == "M"
    period = units * _UNIT_SECONDS.get(unit.lower(), 0)
    if may_mean_month or starts == 0 or period == 0:
        return None
    return (period + PACE_SLACK) / starts
