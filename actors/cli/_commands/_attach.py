"""Send a query to another Python process with `sys.remote_exec`, for `tenure tree --pid`.

Invariants: Only the user of that process and this one can read the query and the answer, and only this user can change
the script or the directory. A script that runs late does nothing.

Design: The process runs the script when its main thread next executes Python code. SIGURG wakes a thread that waits,
because `open_system` installs an empty handler, and a process without a handler ignores that signal. The script writes
a newline to the answer's file at once, and a thread then appends the answer as one line.

A process has room for one request, which stays there until it runs. That must never name a deleted script, because any
user can then create a file with that name. So the request is replaced with one for `/dev/null` before the deletion.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from actors.cli._help import CommandError

TIMEOUT: Final = 5.0
"""Seconds for the process to run the script."""

ANSWER_TIMEOUT: Final = 30.0
"""Further seconds for its answer. The first one imports modules, which takes long beside a busy thread."""

REPEAT_INTERVAL: Final = 0.5
"""Seconds between requests. Another command can replace one, and a signal can arrive just before the process waits."""

POLL_INTERVAL: Final = 0.02

MAX_ANSWER_BYTES: Final = 64 * 2**20

SHARED_DIRECTORIES: Final = ("/tmp", "/dev/shm")
"""TMPDIR can be hidden from the process, or belong to another user. systemd gives many services their own /tmp."""

# It can interrupt any line of any program, so it imports only built-in modules, and leaves the work to a thread.
_SCRIPT: Final = """\
def begin(directory, deadline):
    import _thread, posix, sys, time

    def answer(file, query):
        try:
            with file:
                try:
                    line = b'{"loops": []}'
                    if getattr(sys.modules.get("actors._model.core._open_system"), "OPEN_SYSTEMS", None):
                        from actors.cli._commands._tree_answer import answer
                        line = answer(query)
                except Exception as error:
                    import json
                    line = json.dumps({"error": repr(error)}).encode()
                file.write(line + b"\\n")
        except OSError:
            pass

    try:
        if time.time() < deadline and posix.stat(directory + "/answer").st_size == 0:
            with open(directory + "/query", "rb") as source:
                query = source.read()
            file = open(directory + "/answer", "r+b")
            file.write(b"\\n")
            file.flush()
            _thread.start_new_thread(answer, (file, query))
    except (OSError, RuntimeError):
        pass
"""


def ask_process(pid: int, query: bytes) -> bytes:
    """Return the result of `_tree_answer.answer` in process `pid`. Raises `CommandError`."""
    try:
        os.kill(pid, 0)
        sys.remote_exec(pid, os.devnull)  # A process that cannot be attached to gets no signal.
        with _request_files(pid, query) as (script, answer):
            _wait_for_start(pid, script, answer)
            return _read_answer(pid, answer)
    except (OSError, RuntimeError) as error:
        raise with_signal_advice(pid, _explain(pid, error)) from error


def with_signal_advice(pid: int, problem: str) -> CommandError:
    """Return an error that suggests SIGUSR1, but only if the process handles it. That signal would end any other."""
    with suppress(OSError, KeyError):
        if int(_status(pid)[b"SigCgt"], 16) >> (signal.SIGUSR1 - 1) & 1:
            problem += f" Under actors.run or tenure run, `kill -USR1 {pid}` logs the actors without attaching."
    return CommandError(problem)


@contextmanager
def _request_files(pid: int, query: bytes) -> Generator[tuple[Path, BinaryIO]]:
    user = _user_of(pid)
    directory = Path(tempfile.mkdtemp(prefix=f"tenure-tree-{pid}-", dir=_shared_directory(pid)))
    script = directory / "script.py"
    try:
        script.write_text(f"{_SCRIPT}\nbegin({str(directory)!r}, {time.time() + TIMEOUT})\n")
        script.chmod(0o644)
        for name, content in ("query", query), ("answer", b""):
            (directory / name).write_bytes(content)
            (directory / name).chmod(0o600)
            os.chown(directory / name, user, -1)
        with (directory / "answer").open("rb") as answer:
            if user != os.geteuid():
                directory.chmod(0o711)
            yield script, answer
    finally:
        if _withdraw(pid):
            shutil.rmtree(directory, ignore_errors=True)


def _withdraw(pid: int) -> bool:
    """Replace any request that has not run, and return whether the script can be deleted."""
    try:
        sys.remote_exec(pid, os.devnull)
    except OSError, RuntimeError:
        return _has_exited(pid)
    return True


def _wait_for_start(pid: int, script: Path, answer: BinaryIO) -> None:
    deadline, repeat_at = time.monotonic() + TIMEOUT, 0.0
    while not answer.read(1):
        if (now := time.monotonic()) > deadline:
            raise CommandError(
                f"Process {pid} did not answer within {TIMEOUT:g} s. It is stopped, or its main thread is in a call to"
                f" C code or runs no actor system. To see where it is, run `py-spy dump --pid {pid}`."
            )
        if now >= repeat_at:
            sys.remote_exec(pid, script)
            os.kill(pid, signal.SIGURG)
            repeat_at = now + REPEAT_INTERVAL
        time.sleep(POLL_INTERVAL)


def _read_answer(pid: int, answer: BinaryIO) -> bytes:
    deadline, line = time.monotonic() + ANSWER_TIMEOUT, b""
    while not (line := line + answer.read(MAX_ANSWER_BYTES - len(line))).endswith(b"\n"):
        if len(line) == MAX_ANSWER_BYTES:
            raise CommandError(f"Process {pid} sent more than {MAX_ANSWER_BYTES // 2**20} MiB. Lower --limit.")
        if time.monotonic() > deadline:
            raise CommandError(
                f"Process {pid} did not finish its answer within {ANSWER_TIMEOUT:g} s. Check that its threads can run,"
                f" with `py-spy dump --pid {pid}`, and that {os.path.dirname(answer.name)} has free space."
            )
        os.kill(pid, 0)
        time.sleep(POLL_INTERVAL)
    return line


def _user_of(pid: int) -> int:
    """Return the user as which a process opens files. `/proc/PID` belongs to root after a change of user."""
    if sys.platform != "linux":
        return int(subprocess.run(["/bin/ps", "-o", "uid=", "-p", str(pid)], capture_output=True, check=False).stdout)
    return int(_status(pid)[b"Uid"].split()[-1])


def _status(pid: int) -> dict[bytes, bytes]:
    lines = Path(f"/proc/{pid}/status").read_bytes().split(b"\n")
    return {name: value.strip() for name, _, value in (line.partition(b":") for line in lines)}


def _has_exited(pid: int) -> bool:
    try:
        os.kill(pid, 0)
        return sys.platform == "linux" and _status(pid)[b"State"].startswith(b"Z")
    except OSError as error:
        return not isinstance(error, PermissionError)


def _shared_directory(pid: int) -> str:
    """Return a directory that has the same path in both processes, as `sys.remote_exec` requires."""
    for directory in SHARED_DIRECTORIES:
        with suppress(FileNotFoundError):
            is_shared = sys.platform != "linux" or os.path.samefile(directory, f"/proc/{pid}/root{directory}")
            if is_shared and os.access(directory, os.W_OK):
                return directory
    problem = f"Process {pid} shares no writable {' or '.join(SHARED_DIRECTORIES)} with this command."
    raise with_signal_advice(pid, f"{problem} Run the command in its container.")


def _explain(pid: int, error: OSError | RuntimeError) -> str:
    if _has_exited(pid):
        return f"Process {pid} is not running. Check the ID with `ps`."
    causes: list[BaseException] = [error]
    while (cause := causes[-1].__cause__ or causes[-1].__context__) is not None:
        causes.append(cause)
    if any(isinstance(cause, PermissionError) for cause in causes):
        problem = "permission denied. Run the command as root, and in a container with the capability SYS_PTRACE."
    elif isinstance(error, OSError):
        problem = f"{error}."
    else:
        version = f"{sys.version_info.major}.{sys.version_info.minor}"
        problem = (
            f"{str(error).rstrip('.')}. It must be a process of Python {version}"
            " that was started without PYTHON_DISABLE_REMOTE_DEBUG and -X disable-remote-debug."
        )
    return f"Cannot attach to process {pid}: {problem}"
