"""The limits that keep one client from harming the others."""

from __future__ import annotations

import attrs

from actors._errors import InvalidSetting
from lifecycle._util._validation import is_integer, is_number


@attrs.frozen
class Limits:
    """The settings of `listen`, with durations in seconds. Raises `InvalidSetting`."""

    max_connections: int
    max_frame: int
    handshake_timeout: float
    idle_timeout: float
    write_timeout: float
    one_way: bool

    def __attrs_post_init__(self) -> None:
        if self.one_way not in (True, False):
            raise InvalidSetting(f"one_way must be True or False (got {self.one_way!r})")
        for name in ("max_connections", "max_frame"):
            if not is_integer(value := getattr(self, name), 1):
                raise InvalidSetting(f"{name} must be an integer of at least 1 (got {value!r})")
        for name in ("handshake_timeout", "idle_timeout", "write_timeout"):
            if not (is_number(value := getattr(self, name), allow_inf=True) and value > 0):
                raise InvalidSetting(f"{name} must be a number of seconds or a timedelta, above 0 (got {value!r})")
