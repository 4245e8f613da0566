"""Run subprocesses and collect their output.

`Child` drives a subprocess from synchronous or asynchronous tests. `start` and `collect` are for tests that handle the
pipes themselves, and `running` for those that need Trio streams.
"""

import json
import os
import signal
import sys
import threading
import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from queue import Empty, SimpleQueue
from subprocess import PIPE, Popen, TimeoutExpired
from typing import Any, Self

import trio

from tests._fork_server import ROOT, ForkedProcess, can_fork
from tests._scale import scaled
from tests._temp_dirs import quick_place

TIMEOUT = 60.0
"""Seconds to wait for a subprocess. It only detects hangs, so it allows for a loaded machine."""


def environment() -> dict[str, str]:
    """Return a child environment without pytest's and make's options, and with a RAM-backed TMPDIR."""
    outer = ("PYTEST_ADDOPTS", "MAKEFLAGS", "MAKELEVEL", "MFLAGS")
    inner = {name: value for name, value in os.environ.items() if name not in outer}
    return {**inner, "TMPDIR": str(quick_place())}


def start(
    *arguments: str | Path,
    python: str | Path = sys.executable,
    prepare: Callable[[], object] | None = None,
    fork: bool | None = None,
    preload: tuple[str, ...] = (),
    **options: Any,
) -> Popen[str]:
    """Start `python -W error ARGUMENTS` in the repository root, with piped stdout and stderr in text mode.

    `prepare` runs in the child before Python starts. `options` override the arguments of `Popen`.

    If possible, the program runs in a fork of an interpreter that has already imported Tenure and the modules in
    `preload`. Pass `fork=False` to test imports or the start itself. A fork can hide a missing import, so a full run
    forks `-c CODE` only with `fork=True`.
    """

    def before_exec() -> None:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # A shell ignores SIGINT in background jobs.
        if prepare is not None:
            prepare()

    # Without a `preexec_fn`, Popen uses vfork, which does not copy the page tables of this large process.
    needs_hook = prepare is not None or signal.getsignal(signal.SIGINT) == signal.SIG_IGN
    options = {"cwd": ROOT, "env": environment(), "stdout": PIPE, "stderr": PIPE, **options}
    command = [python, "-W", "error", *arguments]
    wants_fork = ("-c" not in arguments or scaled(True, False)) if fork is None else fork
    if wants_fork and python == sys.executable and not needs_hook and can_fork(command[1:], options, preload):
        return ForkedProcess(command, preload, text=True, **options)
    return Popen(command, text=True, preexec_fn=before_exec if needs_hook else None, **options)


class Child:
    """A Python subprocess, started as by `start`. Leaving its `with` block kills it.

    Threads append its output to `lines` and `errors`, so it never blocks on a full pipe.
    """

    def __init__(self, *arguments: str | Path, **options: Any) -> None:
        self.process = start(*arguments, stdin=PIPE, **options)
        self.lines: list[str] = []
        self.errors: list[str] = []
        self._unread: SimpleQueue[str] = SimpleQueue()
        self._consumed = 0
        self._readers = [threading.Thread(target=read, daemon=True) for read in (self._read_output, self._read_errors)]
        for reader in self._readers:
            reader.start()

    def _read_output(self) -> None:
        with self.process.stdout as pipe:
            for line in pipe:
                self.lines.append(line)
                self._unread.put(line)
        self._unread.put("")

    def _read_errors(self) -> None:
        with self.process.stderr as pipe:
            for line in pipe:
                self.errors.append(line)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.process.kill()
        with suppress(BrokenPipeError):
            self.process.stdin.close()
        _, _, errors = self.finish()
        if kind is not None:
            print(errors, file=sys.stderr)

    def send(self, line: str) -> None:
        """Write a line to stdin."""
        print(line, file=self.process.stdin, flush=True)

    def signal(self, number: int) -> None:
        self.process.send_signal(number)

    def read_line(self) -> str:
        """Block until the next line of stdout, and return it without the newline."""
        try:
            line = self._unread.get(timeout=TIMEOUT)
        except Empty:
            raise AssertionError(f"the process printed no line within {TIMEOUT} s:\n{''.join(self.errors)}") from None
        assert line, f"the process closed its stdout: {self.finish()}"
        self._consumed += 1
        return line.removesuffix("\n")

    def expect(self, line: str) -> None:
        """Assert that the next line of stdout is `line`."""
        found = self.read_line()
        assert found == line, f"expected {line!r}, but the process printed {found!r}"

    def events(self) -> list[Any]:
        """Parse each complete line of stdout so far as JSON."""
        return [json.loads(line) for line in self.lines[:] if line.endswith("\n")]

    def finish(self, timeout: float = TIMEOUT) -> tuple[int, str, str]:
        """Block until the process exits, and return its status, unread stdout and stderr. On a timeout, kill it."""
        _join(self.process, self._readers, timeout, self.lines, self.errors)
        return self.process.returncode, "".join(self.lines[self._consumed :]), "".join(self.errors)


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


def collect(process: Popen[str], timeout: float = TIMEOUT) -> tuple[int, str, str]:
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
    for reader in readers:
        reader.start()
    _join(process, readers, timeout, output, errors)
    return process.returncode, "".join(output), "".join(errors)


def _join(process, readers, timeout, output, errors) -> None:
    deadline = time.monotonic() + timeout
    for reader in readers:
        reader.join(deadline - time.monotonic())
    with suppress(TimeoutExpired):
        process.wait(deadline - time.monotonic())
    if process.returncode is None or any(reader.is_alive() for reader in readers):
        process.kill()
        process.wait()
        raise AssertionError(f"the process did not finish within {timeout} s:\n{''.join(output + errors)}")
