"""The spellings of cron expressions that `cronsim` refuses, or accepts with a surprising meaning."""

import re
from typing import Final, NamedTuple

from lifecycle._errors import InvalidSchedule
from lifecycle._util._logs import get_logger


class _Field(NamedTuple):
    name: str
    cycle: str
    values: range
    symbols: str = ""


_FIELDS: Final = (
    _Field("second", "minute", range(60)),
    _Field("minute", "hour", range(60)),
    _Field("hour", "day", range(24)),
    _Field("day-of-month", "month", range(1, 32)),
    _Field("month", "year", range(1, 13), "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC"),
    _Field("day-of-week", "week", range(7), "SUN MON TUE WED THU FRI SAT"),
)

_SHORTHANDS: Final = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}

MAX_EXPRESSION_LENGTH: Final = 4000
"""The most characters. A list of all values of all fields takes about 600, and `int` refuses over 4,300 digits."""

_log: Final = get_logger("tenure.lifecycle")


def expand(expression: str) -> str:
    """Replace a shorthand with its five fields, `?` with `*`, and each range that wraps around with its values."""
    if len(expression) > MAX_EXPRESSION_LENGTH:
        problem = f"the expression has {len(expression)} characters, but the limit is {MAX_EXPRESSION_LENGTH}"
        raise InvalidSchedule("Cron", f"{problem}; use ranges and steps, as in 0-30/5")
    word = expression.strip().lower()
    if word.startswith("@") and word not in _SHORTHANDS:
        raise InvalidSchedule("Cron", f"unknown shorthand; use one of {', '.join(_SHORTHANDS)}")
    if spaced := re.search(r"([,/-])\s|\s([,/-])(?![a-z]+/)", word):  # but not the path of a crontab's command
        mark = spaced[1] or spaced[2]
        problem = f"the expression has a space next to a `{mark}`, but spaces separate its fields"
        raise InvalidSchedule("Cron", f"{problem}; write each field without spaces, as in MON,WED or 9-17/2")
    if len(parts := word.upper().split()) not in (5, 6):
        return _SHORTHANDS.get(word, expression)
    fields = zip(_FIELDS[-len(parts) :], parts, strict=True)
    return " ".join(_expand_field(field, part) for field, part in fields)


def explain(expression: str, complaint: str) -> str:
    """Add what would be valid to a `complaint` of `cronsim`, such as "bad month"."""
    count = len(expression.split())
    field = next((each for each in _FIELDS if complaint == f"bad {each.name}"), None)
    if field is None:
        names = ", ".join(each.name for each in _FIELDS[1:])
        return f"{complaint} ({count}); write five ({names}), or six with the seconds first"
    symbols = field.symbols.split()
    values = f"{field.values[0]}-{field.values[-1]}" + (f" or {symbols[0]}-{symbols[-1]}" if symbols else "")
    existing = ", with a day that one of the months has" if field.name == "day-of-month" else ""
    seconds = ". This expression has six fields, so it begins with the seconds" if count == len(_FIELDS) else ""
    return f"{complaint}; that field takes `*`, or lists, ranges and steps of {values}{existing}{seconds}"


def _expand_field(field: _Field, part: str) -> str:
    if "?" not in part:
        return ",".join(_unwrap(field, term) for term in part.split(","))
    if part == "?" and field.name in ("day-of-month", "day-of-week"):
        return "*"  # Quartz's "no specific value". As with `*`, the other day field alone decides.
    problem = f"the {field.name} field has a `?`, which can only be the whole day-of-month or day-of-week field"
    raise InvalidSchedule("Cron", f"{problem}; use `*` for every value, and leave out a field for the year")


def _unwrap(field: _Field, term: str) -> str:
    """Return the values of a range such as `FRI-MON` or `22-4/2`, and any other term as it is."""
    if (match := re.fullmatch(r"(\w+)-(\w+)(?:/0*([1-9][0-9]?))?", term)) is None:
        return term
    numbers = {str(value): value for value in field.values}
    numbers |= dict(zip(field.symbols.split(), field.values, strict=False))
    numbers |= {"7": 7} if field.name == "day-of-week" else {}  # also Sunday
    first, last = (numbers.get(bound.lstrip("0") or "0") for bound in match.group(1, 2))
    # Months differ in length, so a step across the end of one has no fixed days.
    if first is None or last is None or first <= last or (match[3] and field.name == "day-of-month"):
        return term
    values = [*range(first, field.values.stop), *range(field.values.start, last + 1)]
    return ",".join(map(str, values[:: int(match[3] or 1)]))


def warn_about_steps(expression: str) -> None:
    """Log what a valid expression does if a step is larger than its field."""
    for field, part in zip(_FIELDS[::-1], expand(expression).split()[::-1], strict=False):
        for term in part.split(","):
            span, _, step = term.partition("/")
            if step.isdecimal() and int(step) > len(field.values):
                first = span.partition("-")[0].replace("*", str(field.values.start))
                text = (
                    "In the cron expression %r, %s matches only %s %s of every %s, because a step starts over with its "
                    "field. Write %s if you mean that. For a longer interval, put the step in a larger field, as in "
                    "'0 */2 * * *' for every 2 hours, or use several schedules, such as '0 */3 * * *' and "
                    "'30 1-23/3 * * *' for every 90 minutes."
                )
                _log.warning(text, expression, term, field.name, first, field.cycle, first)


def warn_about_weekday_numbers(expression: str) -> None:
    """Log how weekdays are numbered if a valid expression may come from Quartz, whose numbers are higher by one."""
    if "?" in expression and re.search(r"(?:^|[,-])[0-9]", expression.split()[-1]):
        text = (
            "In the cron expression %r, day-of-week 1 is Monday, as in crontab and Spring, but in Quartz it is Sunday. "
            "Use names, such as MON-FRI, which mean the same everywhere."
        )
        _log.warning(text, expression)
