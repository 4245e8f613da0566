"""An app with `process=True` jobs. They leave their evidence in the working directory that their worker starts in."""

import atexit
import ctypes
import logging
import os
import signal
import subprocess
import sys
import threading
import time
from contextlib import contextmanager
from pathlib import Path

from actors import Backoff, DoNotRetry
from actors.app import App, Retry, current_job

FOLDER = Path.cwd()
if (FOLDER / "slow import").exists():
    time.sleep(1)

app = App("shop", "sqlite:unused.db", shutdown_within=float(os.environ.get("WITHIN", "60")))
recycling = App("recycling", recycle_after=2)
keeping = App("keeping")


def note(*words):
    with Path("notes").open("a") as file:
        print(*words, file=file)


def hold_gil():
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    ctypes.PyDLL(None).sleep(600)


class Unpicklable(Exception):
    def __init__(self, first, second):
        super().__init__(f"{first} and {second}")
        self.lock = threading.Lock()


class Invalid(DoNotRetry):
    def __reduce__(self):
        raise TypeError


@app.around_attempt
@contextmanager
def mark(job):
    os.environ["HOOKED"] = job.id
    yield


@app.job(process=True, retries=0, timeout=600)
def identify(word: str = "") -> None:
    note(os.getpid(), os.environ["HOOKED"] == current_job().id, word)


@app.job(process=True, retries=0)
def chain() -> None:
    os.chdir("/")
    try:
        identify.enqueue_sync("chained")
    finally:
        os.chdir(FOLDER)


@app.job(process=True, retries=1, backoff=Backoff(0.01))
def fail(how: str) -> None:
    note(how, current_job().attempt)
    if how == "segfault":
        os.kill(os.getpid(), signal.SIGSEGV)
    if how == "os._exit":
        os._exit(3)
    if how == "out of memory":
        os.kill(os.getpid(), signal.SIGKILL)
    if how == "sys.exit":
        sys.exit(4)
    if how == "permanent":
        raise Invalid("no such order")
    if how == "group":
        raise ExceptionGroup("several", [ValueError("first"), Invalid("second")])
    raise Unpicklable("this", "that") from KeyError("key")


@app.job(process=True, retries=1, backoff=Backoff(3600, max=3600))
def retry() -> None:
    note(current_job().attempt)
    if (runs := len(Path("notes").read_text().splitlines())) < 3:
        raise Retry(after=0, counts=runs == 2)


@app.job(process=True, retries=0, pause_on=OSError)
def connect() -> None:
    is_first = not Path("notes").exists()
    note(current_job().attempt)
    if is_first:
        raise ExceptionGroup("all addresses", [ConnectionRefusedError(), TimeoutError()])
    os._exit(3)


@app.job(process=True, retries=0, timeout=0.5)
def overrun(how: str) -> None:
    if how == "quick":
        note("done")
        return
    try:
        note(os.getpid(), subprocess.Popen(["sleep", "600"]).pid)
        hold_gil() if how == "gil" else time.sleep(600)
    except TimeoutError:
        if how != "catch":
            raise
        note("caught", current_job().is_cancelled)


@keeping.job(process=True, retries=0, timeout=0.5, keep_result=600)
def echo(data: bytes, pause_after: int = 0) -> bytes:
    """Return `data`. The child writes the first `pause_after` bytes of its reply, and the rest after the timeout."""

    def write_part(fd, reply):
        os.write = write
        written = write(fd, reply[:pause_after])
        time.sleep(1)
        return written

    note(os.getpid())
    if pause_after:
        write, os.write = os.write, write_part
    return data


@app.job(process=True, retries=0, concurrency=4)
def wait(how: str = "") -> None:
    program = subprocess.Popen(["sleep", "600"])
    note(os.getpid(), program.pid)
    if how == "gil":
        hold_gil()
    if how == "program" and not Path("go").exists() and program.wait():
        raise RuntimeError("the program failed")
    while not Path("go").exists():
        time.sleep(0.02)
    program.kill()
    note("done", current_job().attempt)


@recycling.job(process=True, concurrency=1)
def report(number: int) -> None:
    atexit.register(note, "exit", number)
    threading.Thread(target=time.sleep, args=[600 if number == 2 else 0]).start()
    logging.getLogger("shop").info("report %d", number, extra={"thing": object()})
    print("printed", number)
    note("pid", os.getpid())
