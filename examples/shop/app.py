"""The shop's setup and HTTP endpoints."""

from __future__ import annotations

import math
import os
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from uuid import UUID

from fastapi import FastAPI, HTTPException, Request

from actors import Child, System, aio, one_for_one
from actors.mq import ChannelWorker, open_kv_client
from leases import open_leases

from .jobs import FAILOVER_SECONDS, Order, Receipt, SalesReport, fulfill, receipt_path

STORE = os.environ.get("SHOP_STORE") or "sqlite:shop.db"


@asynccontextmanager
async def setup(system: System) -> AsyncGenerator[dict[str, object], None]:
    await admin.start(system)  # first, so that /metrics covers the components below
    async with (
        open_leases(STORE) as leases,
        open_kv_client(leases.store, system=system) as kv,
        kv.producer("orders", retention=math.inf, ttl=FAILOVER_SECONDS) as orders,
    ):
        worker = ChannelWorker(kv, "orders", fulfill, concurrency=8)
        await system.supervise(one_for_one(), Child(worker, name="orders"), Child(SalesReport, leases, name="report"))
        yield {"orders": orders}


admin = aio.AdminApp()
app = FastAPI(lifespan=aio.lifespan(setup, name="shop"))
app.mount("/admin", admin)


@app.post("/orders", status_code=202)
async def place_order(order: Order, request: Request) -> Order:
    """Accept an order. It is on disk before the response is sent."""
    await aio.call(request.state.orders.put(order.model_dump_json().encode()))
    return order


@app.get("/receipts/{order_id}")
def get_receipt(order_id: UUID) -> Receipt:
    """Return the receipt of a fulfilled order."""
    try:
        return Receipt.model_validate_json(receipt_path(order_id).read_bytes())
    except FileNotFoundError:
        raise HTTPException(404, "The order is unknown or not fulfilled yet") from None
