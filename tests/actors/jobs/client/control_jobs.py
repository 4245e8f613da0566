"""Jobs that run until they are cancelled, for a worker in another process."""

import asyncio
import signal
import time
from dataclasses import dataclass

import trio

from actors.app import App, current_job

app = App("control")


@dataclass
class Report:
    pages: int
    title: str


@app.job
async def on_trio() -> None:
    await trio.sleep_forever()


@app.job(loop="asyncio")
async def on_asyncio() -> None:
    await asyncio.sleep(3600)


@app.job
def in_thread() -> None:
    while not current_job().is_cancelled:
        time.sleep(0.01)
    raise InterruptedError("it saw the flag")


@app.job(process=True)
def in_child() -> None:
    time.sleep(3600)


@app.job(process=True)
def deaf_child() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    time.sleep(3600)


@app.job(process=True, keep_result=60)
def render(pages: int) -> Report:
    return Report(pages, "done")
