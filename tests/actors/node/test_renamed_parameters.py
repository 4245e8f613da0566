"""A node warns once if a peer calls a method with a renamed parameter, but not in a deploy in two steps."""

from __future__ import annotations

import pytest

from actors import Actor, Call, method, open_system
from actors.node import Node, NodeActor, NodeSettings

TOKEN = b"the secret of this cluster"


class Old(Actor[Call["Old"]]):
    __qualname__ = "Shop"  # These classes stand for releases of one class.

    @method
    def order(self, item: str, count: int = 1) -> None: ...


class Both(Actor[Call["Both"]]):
    __qualname__ = "Shop"

    @method
    def order(self, item: str, count: int = 1, quantity: int = 1) -> None: ...


class New(Actor[Call["New"]]):
    __qualname__ = "Shop"

    @method
    def order(self, item: str, quantity: int = 1) -> None: ...


@pytest.mark.parametrize(
    ("sender", "receiver", "warnings"),
    [(Old, New, 1), (New, Old, 1), (Old, Both, 0), (Both, Old, 0), (Both, New, 0), (New, Both, 0)],
)
async def test_only_a_rename_in_one_step_is_logged(caplog, sender, receiver, warnings):
    async with open_system() as one, open_system() as two:
        server = Node(NodeSettings("server", listen=["tcp://127.0.0.1:0"], token=TOKEN))
        server.export(await one.spawn(receiver), "shop")
        await one.spawn(NodeActor, server)
        client = Node(NodeSettings("client", seeds=server.addresses, token=TOKEN))
        await two.spawn(NodeActor, client)
        shop = await client.find("shop", sender, at="server")
        for _ in range(3):
            await shop.ask(sender.order("tea", 5))
    logged = [text for text in caplog.messages if "Shop.order" in text]
    assert ["'count'" in text and "'quantity'" in text for text in logged] == [True] * warnings
