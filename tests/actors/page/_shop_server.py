"""A FastAPI application with a failed job and the mounted dashboard. The cookie `user` stands in for a login."""

from contextlib import asynccontextmanager

from fastapi import FastAPI, Request

from actors.aio import AdminApp

from ._shop import Shop

shop = Shop(AdminApp(authorize=lambda scope: Request(scope).cookies.get("user") == "staff"))


@asynccontextmanager
async def lifespan(api):
    async with shop.app.lifespan(api):
        await shop.charge.enqueue("4242")
        yield


app = FastAPI(lifespan=lifespan)
app.mount("/admin", shop.app.admin)
