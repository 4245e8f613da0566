"""Run benchmark subprocesses that reply in JSON lines, with timeouts and cleanup."""

import contextlib
import json
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, cast

from benchmarks._common._harness import CaseFailed, Sample

#: The root of the repository, where `python -m benchmarks...` finds its packages.
ROOT = Path(__file__).resolve().parents[2]
#: The command of this environment.
TENURE = str(Path(sys.executable).with_name("tenure"))


class Worker:
    """A subprocess that replies to each input line with one line of JSON.

    It is reused across rounds to exclude startup costs. Its whole process group is killed when the `with` block exits.
    """

    def __init__(self, command: Sequence[str], *, env: Mapping[str, str] | None = None) -> None:
        self._command = list(command)
        self._env = None if env is None else dict(env)
        self._child: subprocess.Popen[bytes] | None = None
        self._buffer = b""
        #: Library and Python versions from the last reply.
        self.about: dict[str, str] = {}

    def __enter__(self) -> Worker:
        return self

    def __exit__(self, kind: type[BaseException] | None, exc: BaseException | None, tb: TracebackType | None) -> None:
        self.close()

    def run(self, case: str, n: int, *, within: float = 60.0) -> Sample:
        """Run a case. Raises `CaseFailed` if the child reports an error, exits or exceeds `within` seconds."""
        answer = self.ask(f"{case} {n}", within=within)
        if "error" in answer:
            raise CaseFailed(str(answer["error"]))
        self.about = {key: str(answer[key]) for key in ("version", "python") if key in answer}
        return Sample(int(answer["n"]), float(answer["wall"]), _seconds(answer.get("cpu")), answer.get("extra", {}))

    def ask(self, line: str, *, within: float) -> dict[str, Any]:
        """Send a line and return the reply, starting the child if necessary."""
        try:
            child = self._ensure_started()
            assert child.stdin is not None
            child.stdin.write(line.encode() + b"\n")
            child.stdin.flush()
            return self._read_reply(child, time.monotonic() + within)
        except (OSError, CaseFailed) as failure:
            self.close()
            raise CaseFailed(f"{self._command[-1]}: {failure}") from failure

    def close(self) -> None:
        """Stop the child and its process group within six seconds.

        Closes its input, then sends SIGTERM so that it can clean up, and finally SIGKILL.
        """
        child, self._child, self._buffer = self._child, None, b""
        if child is None:
            return
        with child:
            assert child.stdin is not None
            with contextlib.suppress(OSError):
                child.stdin.close()
            if not _wait_for_eof(child, within=1):
                os.kill(child.pid, signal.SIGTERM)
                _wait_for_eof(child, within=5)
            # Kill before reaping, so that the process group id cannot have been reused.
            os.killpg(child.pid, signal.SIGKILL)

    def _ensure_started(self) -> subprocess.Popen[bytes]:
        if self._child is None:
            self._child = subprocess.Popen(
                self._command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                env=self._env,
                start_new_session=True,
            )
        return self._child

    def _read_reply(self, child: subprocess.Popen[bytes], end: float) -> dict[str, Any]:
        assert child.stdout is not None
        while b"\n" not in self._buffer:
            left = end - time.monotonic()
            if left <= 0 or not select.select([child.stdout], [], [], left)[0]:
                raise CaseFailed("no answer within its time limit")
            data = os.read(child.stdout.fileno(), 65536)
            if not data:
                raise CaseFailed("ended before it answered")
            self._buffer += data
        line, _, self._buffer = self._buffer.partition(b"\n")
        return _parse_reply(line)


def with_bytecode_cache() -> dict[str, str]:
    """Return an environment with bytecode caching enabled, as for an installed program."""
    return {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}


def run_once(command: Sequence[str], *, within: float) -> dict[str, Any]:
    """Run a command in the repository root and return its JSON output. Raises `CaseFailed`."""
    try:
        done = subprocess.run(list(command), cwd=ROOT, capture_output=True, timeout=within, check=False)
    except (OSError, subprocess.TimeoutExpired) as failure:
        raise CaseFailed(str(failure)) from failure
    if done.returncode != 0:
        output = done.stderr.decode(errors="replace").strip()[-2000:]
        raise CaseFailed(f"{' '.join(command)} exited with status {done.returncode}: {output}")
    return _parse_reply(done.stdout.strip().rpartition(b"\n")[2])


def _wait_for_eof(child: subprocess.Popen[bytes], *, within: float) -> bool:
    """Return whether the child closes its output within `within` seconds."""
    assert child.stdout is not None
    end = time.monotonic() + within
    while (left := end - time.monotonic()) > 0 and select.select([child.stdout], [], [], left)[0]:
        if not os.read(child.stdout.fileno(), 65536):
            return True
    return False


def _parse_reply(line: bytes) -> dict[str, Any]:
    answer: Any
    try:
        answer = json.loads(line)
    except ValueError:
        raise CaseFailed(f"answered {line[:200]!r} instead of JSON") from None
    if not isinstance(answer, dict):
        raise CaseFailed(f"answered {line[:200]!r} instead of a JSON object")
    return cast("dict[str, Any]", answer)


def _seconds(value: object) -> float | None:
    return float(value) if isinstance(value, (int, float)) else None
