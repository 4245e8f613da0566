"""The FastAPI application of the server tests. It reports events on stdout."""

import os
from contextlib import asynccontextmanager

import trio
from fastapi import FastAPI, Request as HttpRequest
from fastapi.responses import StreamingResponse

from actors import Actor, Child, Request, aio, handles, one_for_one


class Hang(Request[None]):
    pass


class Worker(Actor[int | Hang]):
    @handles(int)
    async def job(self, number):
        if number == -2:
            raise SystemExit("fatal job")
        if number < 0:
            raise ValueError("negative job")
        await trio.sleep(0.01)
        print(f"done {number}", flush=True)

    @handles(Hang)
    async def hang(self, msg):
        print("handler started", flush=True)
        try:
            await trio.sleep_forever()
        finally:
            print("handler cancelled", flush=True)


@asynccontextmanager
async def setup(system):
    await system.supervise(one_for_one(), Child(Worker, name="supervised"))
    await admin.start(system)
    yield {"worker": await system.spawn(Worker, name="worker")}
    print("cleaned up", flush=True)


admin = aio.AdminApp(admin_token_file=os.environ.get("TOKEN_FILE"), hosts=["testserver"], viewers=1)
app = FastAPI(lifespan=aio.lifespan(setup))
app.mount("/admin", admin)


@app.post("/jobs/{number}")
async def submit(number: int, request: HttpRequest):
    await aio.call(request.state.worker.send(number))


@app.get("/stream")
async def stream(request: HttpRequest):
    async def chunks():
        yield b"first"
        await aio.call(request.state.worker.ask(Hang()))

    # From ASGI 2.4 on, Starlette notices a disconnect only at the next chunk, so it would not cancel the ask.
    request.scope["asgi"] = {**request.scope["asgi"], "spec_version": "2.3"}
    return StreamingResponse(chunks())
