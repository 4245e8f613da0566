"""Shows the view of `tenure top`: live at a terminal, with keys, or once."""

from __future__ import annotations

import os
import sys
import termios
import tty
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

import msgspec
import trio
from rich.console import Group
from rich.live import Live
from rich.text import Text

from ._actors_text import console, show
from ._page_client import PageFailed, PageUrlRefused

if TYPE_CHECKING:
    from collections.abc import Generator

    from rich.console import Console

    from ._top_view import View

KEYS: Final = {"p": "path", "w": "waiting", "h": "handled", "s": "rate", "r": "restarts", "i": "in-hand"}

HELP: Final = "sort by: p path  w waiting  h handled  s per second  r restarts  i in hand    q quits"


async def print_once(view: View, every: float, as_json: bool) -> None:
    """Look twice, for the rates, and print the table; or look once and print what the page says."""
    await view.look()
    if as_json:
        print(msgspec.json.encode(view.tree).decode())
        return
    await trio.sleep(every)
    await view.look()
    print(view.headline)
    show(view.table())


async def watch(view: View, every: float) -> None:
    """Renew the table until q is pressed. A page that cannot be read for a while is said above the table."""
    await view.look()
    target = console()
    with _single_keys() as keys, _screen(target) as live:
        problem = ""
        while True:
            lines = max(1, target.height - 4)
            head = Text(problem, "red") if problem else Text(view.headline, "bold")
            live.update(Group(head, view.table(lines), Text(HELP, "dim")), refresh=True)
            with trio.move_on_after(every):
                if await _has_quit(view, keys):
                    return
            try:
                await view.look()
                problem = ""
            except PageUrlRefused:
                raise
            except PageFailed as error:
                problem = str(error)


def _screen(target: Console) -> Live:
    """The whole terminal, until the block ends. Without a thread that draws, and without a hand on `sys.stdout`."""
    return Live(console=target, screen=True, auto_refresh=False, redirect_stdout=False, redirect_stderr=False)


async def _has_quit(view: View, keys: int | None) -> bool:
    """Wait for a key that means something: whether that is the end, else the view is sorted otherwise."""
    if keys is None:
        await trio.sleep_forever()
    while True:
        await trio.lowlevel.wait_readable(keys)
        for key in os.read(keys, 64).decode(errors="replace") or "q":
            if key in ("q", "Q"):
                return True
            if key in KEYS:
                view.sort = KEYS[key]
                return False


@contextmanager
def _single_keys() -> Generator[int | None]:
    """The terminal's keys as they are pressed, not shown; None if there is no terminal to read from."""
    if not sys.stdin.isatty():
        yield None
        return
    keys = sys.stdin.fileno()
    before = termios.tcgetattr(keys)
    tty.setcbreak(keys)
    try:
        yield keys
    finally:
        termios.tcsetattr(keys, termios.TCSADRAIN, before)
