"""The shop's HTTP endpoints. `uvicorn examples.shop.api:api` also runs the app in each worker process."""

import logging
from typing import Annotated
from uuid import UUID

import trio
from fastapi import Body, FastAPI, Header, HTTPException, Path, Request
from fastapi.responses import JSONResponse

from actors import ActorStopped, MailboxFull
from actors.app import EnqueueFailed
from actors.node import DeliveryUnknown, NotDelivered

from .app import Cart, Contents, Order, OrderStatus, Receipt, app, fulfill
from .workflow import Progress, Purchase

api = FastAPI(lifespan=app.lifespan)
api.mount("/admin", app.admin)

CartId = Annotated[str, Path(max_length=200)]
IdempotencyKey = Annotated[str | None, Header(alias="Idempotency-Key", min_length=1, max_length=100)]


@api.get("/carts/{cart_id}")
async def view_cart(cart_id: CartId) -> Contents:
    """Return a cart. One that is new or has expired is empty."""
    return await app.ref(Cart, cart_id).ask(Cart.view())


@api.post("/carts/{cart_id}/items")
async def add_item(
    cart_id: CartId,
    item: Annotated[str, Body(max_length=200)],
    quantity: Annotated[int, Body(gt=0, le=Cart.MAX_UNITS)] = 1,
    key: IdempotencyKey = None,
) -> Contents:
    """Add an item. Repeating an Idempotency-Key returns the first response and adds nothing."""
    # The prefix gives each endpoint its own keys: an entity refuses one ID for two methods.
    contents = await app.ref(Cart, cart_id).ask(Cart.add(item, quantity), request_id=key and f"add:{key}")
    if contents is None:
        raise HTTPException(409, f"A cart holds at most {Cart.MAX_UNITS} units")
    return contents


@api.post("/carts/{cart_id}/checkout", status_code=202)
async def checkout(cart_id: CartId, key: IdempotencyKey = None) -> list[Order]:
    """Place one order per item, and empty the cart. Repeating an Idempotency-Key returns the same orders."""
    orders = await app.ref(Cart, cart_id).ask(Cart.checkout(), request_id=key and f"checkout:{key}")
    if not orders:
        raise HTTPException(409, "The cart is empty")
    return orders


@api.post("/orders", status_code=202)
async def place_order(order: Order) -> Order:
    """Accept an order. It is on disk before the response is sent."""
    await fulfill.enqueue(order)
    return order


@api.get("/receipts/{order_id}")
async def get_receipt(order_id: UUID) -> Receipt:
    """Return the receipt of an order that any process has fulfilled."""
    receipt = await app.ref(OrderStatus, str(order_id)).ask(OrderStatus.get())
    if receipt is None:
        raise HTTPException(404, "The order is unknown or not fulfilled yet")
    return receipt


@api.post("/purchases", status_code=202)
async def begin_purchase(order: Order) -> Progress:
    """Start an order's workflow, unless it has one."""
    return await app.ref(Purchase, str(order.id)).ask(Purchase.begin(order))


@api.get("/purchases/{order_id}")
def get_purchase(order_id: UUID) -> Progress:
    """Return the progress of a workflow. FastAPI runs a `def` endpoint in a thread, which uses the blocking call."""
    progress = app.ref(Purchase, str(order_id)).ask_sync(Purchase.progress())
    if progress.status == "new":
        raise HTTPException(404, "The order is unknown")
    return progress


@api.exception_handler(trio.TooSlowError)
@api.exception_handler(DeliveryUnknown)
@api.exception_handler(EnqueueFailed)
@api.exception_handler(NotDelivered)
@api.exception_handler(MailboxFull)
@api.exception_handler(ActorStopped)
async def unavailable(request: Request, error: Exception) -> JSONResponse:
    """Report an outage or overload. After the first three errors, the request may have been applied."""
    logging.getLogger("shop").warning("Request failed: %s", error)
    detail = "Temporarily unavailable. Retry with the same Idempotency-Key."
    return JSONResponse({"detail": detail}, 503, {"Retry-After": "1"})
