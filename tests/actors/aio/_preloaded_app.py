"""An application that uses Tenure on import, which is before gunicorn forks its workers."""

import os
import sys

import trio

from actors import aio
from lifecycle import Runtime

from ._app import app


async def migrate(context):
    await context.lanes.storage_io.run(int)
    await trio.to_thread.run_sync(int)


assert Runtime.plan().build().run(migrate).is_healthy()


async def fork():
    if not (pid := os.fork()):
        sys.exit(3)
    return os.waitstatus_to_exitcode((await trio.to_thread.run_sync(os.waitpid, pid, 0))[1])


@app.post("/fork")
async def fork_on_trio():
    return await aio.call(fork())
