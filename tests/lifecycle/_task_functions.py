"""Long-running tasks and gated blocking calls for runtime tests."""

from __future__ import annotations

import threading

import trio

from actors.testing import eventually

LONG = 60.0
"""Timeout in seconds when waiting for a thread."""


async def forever() -> None:
    await trio.sleep_forever()


async def ignore_cancel(seconds: float) -> None:
    with trio.CancelScope(shield=True):
        await trio.sleep(seconds)


class BlockedCall:
    """A callable that signals when it starts, then blocks until released."""

    def __init__(self) -> None:
        self.began = threading.Event()
        self.go = threading.Event()
        self.runs = 0

    def __call__(self, *args: object) -> str:
        self.runs += 1
        self.began.set()
        assert self.go.wait(LONG), "the blocked call was never released"
        return "done"

    async def until_began(self) -> None:
        await eventually(self.began.is_set, within=LONG)
