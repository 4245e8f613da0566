"""A node refuses a call with a renamed parameter, but not in a deploy in two steps."""

from contextlib import nullcontext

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
    ("sender", "receiver", "is_refused"),
    [
        (Old, New, True),
        (New, Old, True),
        *((*pair, False) for one in (Old, New) for pair in ((one, Both), (Both, one))),
    ],
)
async def test_only_a_rename_in_one_step_is_refused(sender, receiver, is_refused):
    async with open_system() as one, open_system() as two:
        server = Node(NodeSettings("server", listen=["tcp://127.0.0.1:0"], token=TOKEN))
        server.export(await one.spawn(receiver), "shop")
        await one.spawn(NodeActor, server)
        client = Node(NodeSettings("client", seeds=server.addresses, token=TOKEN))
        await two.spawn(NodeActor, client)
        shop = await client.find("shop", sender, at="server")
        with pytest.raises(Exception, match="as after a rename") if is_refused else nullcontext():
            assert await shop.ask(sender.order("tea", 5)) is None
