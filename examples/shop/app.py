"""The shop's job, cron schedule and entities. `tenure run examples.shop.app:app` runs them without HTTP."""

import asyncio
import importlib
import os
import random
from dataclasses import dataclass, field
from uuid import UUID, uuid4

from pydantic import BaseModel, Field

from actors import Call, aio, handles, method
from actors.app import App, current_job
from actors.entities import Entity

admin = aio.AdminApp(authorize=lambda _scope: os.environ.get("SHOP_DEBUG") == "1")  # In production, check the login.
app = App("shop", store="sqlite:shop.db", admin=admin)  # TENURE_STORE overrides the store.


class Order(BaseModel):
    id: UUID = Field(default_factory=uuid4)
    item: str = Field(max_length=200)
    quantity: int = Field(default=1, gt=0)


@app.job(retries=5, timeout=60, loop="asyncio")
async def fulfill(order: Order) -> None:
    """Charge an order. A crash can repeat a job, so a real payment call needs `order.id` as its idempotency key."""
    attempt = current_job().attempt
    await asyncio.sleep(0.1)  # Simulate an asyncio payment client that fails a fifth of all first attempts.
    if attempt == 1 and random.Random(order.id.int).random() < 0.2:
        print(f"Simulating a failed payment for order {order.id}: expect a traceback and a retry", flush=True)
        raise ConnectionError("Payment provider unavailable (simulated)")
    await app.ref(OrderStatus, str(order.id)).send(Receipt(order, attempt))
    print(f"Fulfilled order {order.id}", flush=True)


@app.cron(os.environ.get("SHOP_REPORT_CRON") or "* * * * *")
async def sales_report() -> None:
    sales = await app.ref(Sales, "all").ask(Sales.get())
    print(f"Sales report at {current_job().scheduled_at:%T} by process {os.getpid()}: {sales} orders", flush=True)


@dataclass
class Receipt:
    order: Order
    attempts: int


@dataclass
class Status:
    receipt: Receipt | None = None


@app.entity
class OrderStatus(Entity[Call["OrderStatus"] | Receipt, Status]):
    """The result of `fulfill`, by order ID."""

    @handles(Receipt)
    def record(self, msg: Receipt) -> None:
        if self.state.receipt is None:  # A repeated job changes nothing.
            self.state.receipt = msg
            self.tell(Sales, "all", msg)

    @method
    def get(self) -> Receipt | None:
        return self.state.receipt


@app.entity
class Sales(Entity[Call["Sales"] | Receipt, int]):
    """The number of fulfilled orders."""

    @handles(Receipt)
    def count(self, msg: Receipt) -> None:
        self.state += 1

    @method
    def get(self) -> int:
        return self.state


@dataclass
class Contents:
    items: dict[str, int] = field(default_factory=dict[str, int])
    """The quantity of each item."""


@app.entity
class Cart(Entity[Call["Cart"], Contents]):
    """A cart, by its ID.

    A reminder or a request ID is stored with the name of its message. `stored_name` keeps the names in existing stores
    valid, and a new entity does not need it.
    """

    MAX_UNITS = 1000
    TTL = float(os.environ.get("SHOP_CART_TTL") or 86_400)

    @method(stored_name="AddItem")
    def add(self, item: str, quantity: int) -> Contents | None:
        """Return None if the cart would exceed `MAX_UNITS`. An exception would count as a crash."""
        items = self.state.items
        if sum(items.values()) + quantity > self.MAX_UNITS:
            return None
        items[item] = items.get(item, 0) + quantity
        self.remind("expire", Cart.expire(), after=self.TTL)  # replaces the previous reminder
        return self.state

    @method
    def view(self) -> Contents:
        return self.state

    @method(stored_name="Checkout")
    def checkout(self) -> list[Order]:
        # The jobs and the deletion commit together, so a crash cannot empty the cart without placing its orders.
        orders = [Order(item=item, quantity=quantity) for item, quantity in self.state.items.items()]
        for order in orders:
            self.enqueue(fulfill, order)
        self.delete()
        return orders

    @method(stored_name="Expire")
    def expire(self) -> None:
        self.delete()


importlib.import_module(".workflow", __package__)  # Last, because it imports `app` to register its jobs and entity.
