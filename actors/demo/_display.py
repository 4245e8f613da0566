"""The terminal progress bar."""

from typing import TextIO

import attrs

from actors import Actor, Exit, Ref, handles

from ._messages import HowFar, Progress

REFRESH_INTERVAL = 0.1
BAR_WIDTH = 24


@attrs.frozen
class Refresh:
    """Timer message that redraws the progress bar."""


class Display(Actor[Refresh]):
    """An actor that polls the tally ten times per second and redraws the progress bar."""

    def __init__(self, tally: Ref[HowFar], terminal: TextIO) -> None:
        self._tally = tally
        self._terminal = terminal

    async def started(self) -> None:
        self.context.send_every(REFRESH_INTERVAL, Refresh(), first=0)

    @handles(Refresh)
    async def refresh(self, _: Refresh) -> None:
        write_status(self._terminal, progress_line(await self._tally.ask(HowFar())))

    async def stopping(self, reason: Exit) -> None:
        write_status(self._terminal, "")


def write_status(terminal: TextIO, line: str) -> None:
    """Write `line`, replacing the progress bar if the stream is a terminal."""
    terminal.write(f"\r\x1b[K{line}" if terminal.isatty() else line)
    terminal.flush()


def progress_bar(done: int, total: int) -> str:
    """Format a fixed-width bar."""
    filled = BAR_WIDTH * done // max(1, total)
    return f"[{'#' * filled:.<{BAR_WIDTH}}]"


def progress_line(progress: Progress) -> str:
    """Format the progress bar to fit one terminal line."""
    bar = progress_bar(progress.settled, progress.expected)
    files = f"{progress.settled:,}/{progress.expected:,} files"
    return f"{bar} {files}, {progress.lines:,} lines, {progress.recovered} crashes retried"
