"""What `tenure run` logs, and the file that says so while it runs."""

from __future__ import annotations

import logging
import signal
from typing import TYPE_CHECKING, Final, Literal

import trio

from actors.cli._help import UsageError

if TYPE_CHECKING:
    from pathlib import Path

Level = Literal["debug", "info", "warning", "error"]

LEVELS: Final[dict[Level, int]] = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
}

_log = logging.getLogger("tenure.cli")


class LevelRefused(UsageError):
    """A file that holds no level."""

    def __init__(self, file: Path, problem: str) -> None:
        super().__init__(f"{file} {problem}")
        self.file = file


def start_log(level: Level | None) -> None:
    """Log to the standard error, unless the topology's module has set up another way; then only a level that was asked
    for is changed."""
    root = logging.getLogger()
    if not root.handlers:
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s: %(message)s"))
        handler.addFilter(_is_no_report)
        root.addHandler(handler)
        root.setLevel(logging.INFO)
    if level is not None:
        root.setLevel(LEVELS[level])


def _is_no_report(record: logging.LogRecord) -> bool:
    """Shutdown reports are shown by the command itself."""
    return not hasattr(record, "healthy")


def read_level(file: Path) -> Level:
    """The level in a file. Raises `LevelRefused`."""
    try:
        with file.open(encoding="utf-8", errors="replace") as source:
            word = source.read(100).strip().lower()
    except OSError as error:
        raise LevelRefused(file, f"cannot be read: {error.strerror or error}") from error
    for level in LEVELS:
        if word == level:
            return level
    raise LevelRefused(file, f"holds {word!r}, which is none of {', '.join(LEVELS)}")


def follow_level(file: Path) -> None:
    """Read the file again at each SIGHUP, for the rest of the process. Call it within Trio."""
    token = trio.lowlevel.current_trio_token()

    def again() -> None:
        try:
            level = read_level(file)
        except LevelRefused as error:
            _log.error("the level of the log stays as it is: %s", error)
        else:
            logging.getLogger().setLevel(LEVELS[level])
            _log.log(LEVELS[level], "the level of the log is %s", level)

    def hear(*_: object) -> None:
        try:
            token.run_sync_soon(again, idempotent=True)
        except trio.RunFinishedError:
            pass

    signal.signal(signal.SIGHUP, hear)  # no task: the signal must not end the process while it drains either
