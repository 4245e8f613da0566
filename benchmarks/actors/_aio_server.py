"""The server of the `aio` cases. Its argument is the file descriptor of a listening socket."""

import itertools
import socket
import sys
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import uvicorn
from fastapi import FastAPI

from actors import Actor, Ref, Request, System, aio, handles

numbers = itertools.count()


class Next(Request[int]):
    pass


class Counter(Actor[Next]):
    @handles(Next)
    def next(self, msg: Next) -> int:
        return next(numbers)


refs: list[Ref[Next]] = []


@asynccontextmanager
async def setup(system: System) -> AsyncGenerator[None]:
    refs.append(await system.spawn(Counter))
    refs.append(await system.spawn(Counter, inline=False))
    yield


app = FastAPI(lifespan=aio.lifespan(setup))


@app.get("/plain")
async def plain() -> dict[str, int]:
    return {"value": next(numbers)}


@app.get("/ask")
async def ask() -> dict[str, int]:
    return {"value": await aio.ask(refs[0], Next())}


@app.get("/queued")
async def queued() -> dict[str, int]:
    return {"value": await aio.ask(refs[1], Next())}


@app.get("/cpu")
async def cpu() -> dict[str, float]:
    return {"value": time.process_time()}


if __name__ == "__main__":
    config = uvicorn.Config(app, loop="uvloop", http="httptools", log_level="warning", access_log=False)
    uvicorn.Server(config).run([socket.socket(fileno=int(sys.argv[1]))])
