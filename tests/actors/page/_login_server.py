"""A FastAPI application whose middleware sends everyone to a login form before it serves the mounted dashboard."""

import os
import secrets
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request
from fastapi.responses import HTMLResponse, RedirectResponse

from actors.aio import AdminApp

from ._shop import Shop

PREFIX = "/ops"
"""The reverse proxy removes it."""

sessions: set[str] = set()
shop = Shop(AdminApp(authorize=lambda scope: scope.get("is_staff", False)), os.environ["STORE"])


@asynccontextmanager
async def lifespan(api):
    async with shop.app.lifespan(api):
        await shop.charge.enqueue("4242")
        yield


app = FastAPI(lifespan=lifespan)
app.mount("/admin", shop.app.admin)


@app.middleware("http")
async def require_login(request: Request, call_next):
    request.scope["is_staff"] = request.cookies.get("session") in sessions
    if "/admin" in request.url.path and not request.scope["is_staff"]:
        return RedirectResponse(f"{PREFIX}/login", 303)
    return await call_next(request)


@app.get("/login")
async def form():
    return HTMLResponse('<link rel="icon" href="data:,"><form method="post"><button id="log-in">Log in</button></form>')


@app.post("/login")
async def log_in():
    sessions.add(session := secrets.token_hex())
    response = RedirectResponse(f"{PREFIX}/admin/", 303)
    response.set_cookie("session", session, httponly=True)
    return response


@app.post("/expire")
async def expire():
    sessions.clear()
    shop.is_fixed = True
