"""Task functions, gated blocking calls and other helpers for runtime tests."""

import threading
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import trio

from actors.testing import eventually
from lifecycle import RuntimeConfig, ServiceContext, ShutdownDeadline, ShutdownReport, open_runtime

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


async def fail(message: str = "planted") -> None:
    raise ValueError(message)


async def until_stopping(context: ServiceContext) -> None:
    await context.stopping.wait()


@asynccontextmanager
async def open_component() -> AsyncGenerator[ServiceContext]:
    """Yield a component of a runtime that survives failures, leaving those of `fail` for the test to inspect."""
    try:
        async with open_runtime(RuntimeConfig(signals=False, on_poison="degrade")) as context:
            yield context.component("part")
    except* ValueError:
        pass


def report_of(context: ServiceContext) -> ShutdownReport:
    report = context.runtime.report
    assert report is not None
    return report


def ending_at(end: float) -> ShutdownDeadline:
    """Return the deadline of another tree, which a deadline can follow without being frozen itself."""
    deadline = ShutdownDeadline()
    deadline.freeze(0.0, end, "another shutdown")
    return deadline
