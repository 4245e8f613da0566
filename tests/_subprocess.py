"""Run a subprocess for the duration of a block."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import asynccontextmanager
from subprocess import PIPE

import trio

from tools.conformance import ROOT


@asynccontextmanager
async def running(command: Sequence[str], environment: Mapping[str, str] | None = None) -> AsyncGenerator[trio.Process]:
    """Run `command` in the repository root with piped stdin and stdout, and kill it on exit."""
    process = await trio.lowlevel.open_process(command, cwd=ROOT, stdin=PIPE, stdout=PIPE, env=environment)
    try:
        yield process
    finally:
        process.kill()
        with trio.CancelScope(shield=True):  # the wait is short, because the process was killed
            await process.wait()
            for pipe in (process.stdin, process.stdout):
                if pipe is not None:
                    await pipe.aclose()
