"""The limits that keep one client from harming the others."""

import re
from typing import Final

import attrs

from actors._errors import InvalidSetting
from lifecycle._util._validation import is_integer, is_number

_PATH: Final = re.compile(r"/(?:(?![?#])[!-~])*")
"""Printable ASCII, as in a request line, without a query or a fragment."""


@attrs.frozen(kw_only=True)
class Limits:
    """The settings of `listen`, with durations in seconds. Raises `InvalidSetting`."""

    max_connections: int
    max_frame: int
    handshake_timeout: float
    idle_timeout: float
    write_timeout: float
    one_way: bool
    pings: bool
    health_path: str | None

    def __attrs_post_init__(self) -> None:
        for name in ("one_way", "pings"):
            if (value := getattr(self, name)) not in (True, False):
                raise InvalidSetting(f"{name} must be True or False (got {value!r})")
        if (path := self.health_path) is not None and not _is_path(path):
            raise InvalidSetting(f'health_path must be a path without a query, such as "/healthz" (got {path!r})')
        for name in ("max_connections", "max_frame"):
            if not is_integer(value := getattr(self, name), 1):
                raise InvalidSetting(f"{name} must be an integer of at least 1 (got {value!r})")
        for name in ("handshake_timeout", "idle_timeout", "write_timeout"):
            if not (is_number(value := getattr(self, name), allow_inf=True) and value > 0):
                raise InvalidSetting(f"{name} must be a number of seconds or a timedelta, above 0 (got {value!r})")


def _is_path(value: object) -> bool:
    return isinstance(value, str) and _PATH.fullmatch(value) is not None
