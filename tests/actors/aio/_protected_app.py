"""A FastAPI application whose dashboard is behind HTTP middleware. The cookie `user` stands in for a login."""

import os
from contextlib import asynccontextmanager, suppress

from fastapi import FastAPI, Response

from actors import ActorCrashed, Child, aio, one_for_one
from actors.entities import open_entities

from .._systems import Doer
from .._trees import raises
from ..entities._journal import Journal, Write

KEY = "session7f3a9c1e5b"


@asynccontextmanager
async def setup(system):
    await admin.start(system)
    clerk = (await system.supervise(one_for_one(), Child(Doer, name="clerk"))).child("clerk", Doer)
    with suppress(ActorCrashed):
        await clerk.ask(raises(ValueError(f"no card for {KEY} \ud83d")))
    async with open_entities(system, Journal, store="embedded:") as entities:
        await entities.ref(Journal, KEY).ask(Write("line"))
        yield


admin = aio.AdminApp(admin_token_file=os.environ.get("TOKEN_FILE"), authorize=lambda scope: scope["user"] == "staff")
app = FastAPI(lifespan=aio.lifespan(setup, name="shop"))
app.mount("/admin", admin)


@app.middleware("http")
async def log_in(request, call_next):
    user = request.scope["user"] = request.cookies.get("user")
    return Response(status_code=401) if user == "banned" else await call_next(request)
