"""How a log is kept, and whose it is."""

from __future__ import annotations

from math import isfinite
from typing import Final, Literal, TypeAlias

import attrs

from actors.tubes._errors import TubeSettingsInvalid

SyncPolicy: TypeAlias = "Literal['always', 'never'] | float"
"""When what is written is made durable: before anybody is told of it, never, or within so many seconds."""

LEAST_FILE: Final = 4096
"""Bytes that a log file has at least, whatever the settings say."""


@attrs.frozen
class LogSettings:
    """How the log of a slot is kept. Raises `TubeSettingsInvalid`.

    With *always*, what was told outlives a power cut. With seconds, and with *never*, it outlives the process; a power
    cut takes at most what was written in the last so many seconds, or what is in the newest file. In every case what is
    left is as it was at some moment: never a later change without an earlier one.
    """

    sync: SyncPolicy = 0.05
    file_size: int = 10 * 1024 * 1024
    """Bytes of one file. A job that does not fit in has a larger one to itself."""

    def __attrs_post_init__(self) -> None:
        mistakes: list[str] = []
        if not _is_sync(self.sync):
            mistakes.append(f"sync is 'always', 'never' or seconds above 0, not {self.sync!r}")
        if not 1 <= self.file_size <= 2**31:
            mistakes.append(f"file_size is a number of bytes from 1 to 2**31, not {self.file_size!r}")
        if mistakes:
            raise TubeSettingsInvalid(tuple(mistakes))


def _is_sync(value: object) -> bool:
    return value in ("always", "never") or (isinstance(value, (int, float)) and isfinite(value) and value > 0)


@attrs.frozen
class LogLabel:
    """Whose log it is; stands in each of its files."""

    fingerprint: bytes
    """Of the topology, at most 64 bytes."""
    slot: int
