"""Run subprocesses and collect their output."""

from __future__ import annotations

import threading
import time
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from subprocess import PIPE, Popen, TimeoutExpired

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


def collect(process: Popen[str], timeout: float) -> tuple[int, str, str]:
    """Wait for a process, and return its exit status and unread stdout and stderr. On a timeout, kill it and fail.

    `Popen.communicate` reads the descriptors directly, so it loses whatever an earlier `readline` has buffered.
    """

    def read(pipe, lines):
        if pipe is not None and not pipe.closed:
            with pipe:
                lines.extend(pipe)

    output, errors = [], []
    readers = [
        threading.Thread(target=read, args=arguments, daemon=True)
        for arguments in ((process.stdout, output), (process.stderr, errors))
    ]
    deadline = time.monotonic() + timeout
    for reader in readers:
        reader.start()
    for reader in readers:
        reader.join(deadline - time.monotonic())
    with suppress(TimeoutExpired):
        process.wait(deadline - time.monotonic())
    if process.returncode is None or any(reader.is_alive() for reader in readers):
        process.kill()
        process.wait()
        raise AssertionError(f"the process did not finish within {timeout} s:\n{''.join(output + errors)}")
    return process.returncode, "".join(output), "".join(errors)
