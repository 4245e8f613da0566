"""A process for the length of a block."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import asynccontextmanager
from subprocess import PIPE

import trio

from tools.conformance import ROOT


@asynccontextmanager
async def running(command: Sequence[str], environment: Mapping[str, str] | None = None) -> AsyncGenerator[trio.Process]:
    """Started in the root of the repository, with pipes to and from it; killed at the end, whatever it does."""
    process = await trio.lowlevel.open_process(command, cwd=ROOT, stdin=PIPE, stdout=PIPE, env=environment)
    try:
        yield process
    finally:
        process.kill()
        with trio.CancelScope(shield=True):  # it is killed: it takes no longer than the system does
            await process.wait()
            for pipe in (process.stdin, process.stdout):
                if pipe is not None:
                    await pipe.aclose()
