"""An app with one job of each kind, which ends as its argument says. It notes what it sees in the file `notes`."""

import asyncio
import os
import signal
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import trio

from actors import Backoff
from actors.app import App, Retry, current_job

app = App("shop")
OPTIONS = {"retries": 1, "backoff": Backoff(0.01), "timeout": float(os.environ.get("ENDING_TIMEOUT", "600"))}


def note(*words):
    with Path("notes").open("a") as file:
        file.write(f"{' '.join(map(str, words))}\n")


@app.around_attempt
@contextmanager
def report(job):
    try:
        yield
    except Exception as error:
        note("hook", job.name, f"{type(error).__name__}{'!' if job.is_last else ''}")
        raise


def steps(ending):
    """Yield whenever the job should sleep."""
    job = current_job()
    is_first = not Path("notes").exists() or f"start {job.name} " not in Path("notes").read_text()
    program = subprocess.Popen(["sleep", "600"]) if ending == "stop signal" and is_first else None
    note("start", job.name, job.attempt, os.getpgrp())
    if ending == "error":
        raise ValueError
    if ending == "retry":
        raise Retry(0, counts=not is_first)
    if ending == "death":
        os.kill(os.getpid(), signal.SIGKILL)
    if program is not None:
        while program.poll() is None:
            yield
        raise RuntimeError("the program failed")
    while ending in ("timeout", "cancellation") or (ending == "second signal" and is_first):
        yield
    note("end", job.name)


@app.job(**OPTIONS)
def in_thread(ending: str) -> None:
    for _ in steps(ending):
        if current_job().is_cancelled and ending != "second signal":
            raise TimeoutError
        time.sleep(0.02)


@app.job(**OPTIONS)
async def on_trio(ending: str) -> None:
    for _ in steps(ending):
        await trio.sleep(0.02)


@app.job(loop="asyncio", **OPTIONS)
async def on_asyncio(ending: str) -> None:
    for _ in steps(ending):
        await asyncio.sleep(0.02)


@app.job(process=True, **OPTIONS)
def in_child(ending: str) -> None:
    for _ in steps(ending):
        time.sleep(0.02)


JOBS = [in_thread, on_trio, on_asyncio, in_child]
