"""A program without a dashboard. Its arguments are how it runs and what its actors do. It prints a line when ready."""

import faulthandler
import os
import signal
import sys
import threading
import time
from contextlib import asynccontextmanager

import trio

import actors
from actors import Actor, method
from lifecycle import LanePolicy


class Runner(Actor):
    @method
    async def wait(self) -> None:
        print("ready", flush=True)
        await trio.sleep_forever()

    @method
    def sleep(self) -> None:
        print("ready", flush=True)
        time.sleep(1000)

    @method
    async def spin(self) -> None:
        print("ready", flush=True)
        while True:
            pass

    @method
    def pid(self) -> int:
        return os.getpid()


async def main(system, work="wait"):
    runner = await system.spawn(Runner, name="runner")
    if work == "idle":
        print("ready", flush=True)
    elif work == "busy":
        print("ready", flush=True)
        while True:
            await runner.ask(Runner.pid())
    elif work == "many":
        for number in range(2000):
            await system.spawn(Runner, name=f"one-of-many-with-a-long-name-{number}")
        print("ready", flush=True)
    elif work == "children":
        from actors.node import in_process

        remote = await system.spawn(in_process(Runner), name="remote")
        pool = system.service.lanes.processes("pids", LanePolicy(max_concurrency=1))
        print(await remote.ask(Runner.pid()), await pool.run(os.getpid, task_timeout=60), flush=True)
        await trio.to_thread.run_sync(input)
        print(await remote.ask(Runner.pid()), await pool.run(os.getpid, task_timeout=60), flush=True)
    elif work == "sleep":  # The handler runs in the caller's task.
        await runner.ask(Runner.sleep())
    else:
        runner.tell(getattr(Runner, work)())
    await system.wait_stopped()


async def in_system(name, work):
    async with actors.open_system(name=name) as system:
        await main(system, work)


async def several():
    async with actors.open_system(name="closed"):
        pass
    async with actors.open_system(name="first") as first:
        await first.spawn(Runner, name="only-here")
        threading.Thread(target=trio.run, args=(in_system, "second", "wait"), daemon=True).start()
        await first.wait_stopped()


def serve_with_uvicorn(loop):
    import uvicorn
    from starlette.applications import Starlette

    from actors import aio

    @asynccontextmanager
    async def lifespan(_):
        async with aio.open_system(name="web") as system:
            (await aio.call(system.spawn(Runner, name="runner"))).tell(Runner.wait())
            yield

    uvicorn.run(Starlette(lifespan=lifespan), host="127.0.0.1", port=0, loop=loop, log_level="error")


if __name__ == "__main__":
    host, work = sys.argv[1:]
    if host == "uvicorn":
        serve_with_uvicorn(loop=work)
    elif host == "several":
        trio.run(several)
    else:
        if host == "handler":
            signal.signal(signal.SIGUSR1, lambda *_: os.write(2, b"own handler\n"))
        elif host == "faulthandler":
            faulthandler.register(signal.SIGUSR1)
        elif host == "nobody":  # That user may be unable to read the checkout or Python's library.
            import actors.cli._commands._tree_answer
            from actors.net._preload import preload

            preload()
            os.setuid(65534)
        actors.run(main, work, service=True)
