"""Enqueue a background job that fails once, and wait for its result."""

import sys

import actors
from actors import System
from actors.app import App, Retry, current_job

app = App("photos", store="embedded:")  # With sqlite:photos.db or a PostgreSQL URL, jobs survive a restart.


@app.job(keep_result=60)
def resize(photo: str) -> str:
    if current_job().attempt == 1:
        raise Retry(after=0.1)
    return f"resized {photo} in attempt {current_job().attempt}"


async def main(system: System) -> None:
    await system.enter(app.open())
    print(await resize.result(await resize.enqueue("cat.jpg")))


if __name__ == "__main__":
    try:
        actors.run(main)
    except KeyboardInterrupt:
        sys.exit(130)  # the usual status after Ctrl-C, without a traceback
