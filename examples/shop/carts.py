"""Shopping carts: one durable entity per cart."""

from __future__ import annotations

import os
from dataclasses import dataclass, field

from actors import Request, handles
from actors.entities import Entity

from .jobs import Order

CART_TTL = float(os.environ.get("SHOP_CART_TTL") or 86_400)
MAX_UNITS = 1000


@dataclass
class Contents:
    items: dict[str, int] = field(default_factory=dict[str, int])
    """The quantity of each item."""


@dataclass
class AddItem(Request[Contents | None]):
    """The reply is None if the cart would exceed `MAX_UNITS`. An exception would count as a crash."""

    item: str
    quantity: int


@dataclass
class View(Request[Contents]):
    pass


@dataclass
class Checkout(Request[list[Order]]):
    """Place one order per item, and empty the cart."""


@dataclass
class Expire:
    pass


class Cart(Entity[AddItem | View | Checkout | Expire, Contents]):
    @handles(AddItem)
    def add(self, msg: AddItem) -> Contents | None:
        items = self.state.items
        if sum(items.values()) + msg.quantity > MAX_UNITS:
            return None
        items[msg.item] = items.get(msg.item, 0) + msg.quantity
        self.remind("expire", Expire(), after=CART_TTL)  # replaces the previous reminder
        return self.state

    @handles(View)
    def view(self, msg: View) -> Contents:
        return self.state

    @handles(Checkout)
    def checkout(self, msg: Checkout) -> list[Order]:
        # The orders and the deletion commit together, so a crash cannot empty the cart without placing them.
        orders = [Order(item=item, quantity=quantity) for item, quantity in self.state.items.items()]
        for order in orders:
            self.publish("orders", order.model_dump_json().encode())
        self.delete()
        return orders

    @handles(Expire)
    def expire(self, msg: Expire) -> None:
        self.delete()
