"""Invalid uses of `actors.node`. Both type checkers must report exactly the marked lines."""

from actors.node import Node, NodeSettings
from tests.typing.node_surface import Account, Close, Deposit


async def mistakes(node: Node) -> None:
    found = await node.find("alice", Account, at="shop")
    found.tell("text")  # BAD
    text: str = await found.ask(Deposit(5))  # BAD
    await found.ask(Close())  # BAD: it has no answer
    await node.find("alice", Account)  # BAD: at which node
    await node.spawn_on("shop", Account, "five")  # BAD
    NodeSettings("bank", grants={"shop": ["kill"]})  # BAD
    print(text)
