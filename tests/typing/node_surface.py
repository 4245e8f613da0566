"""Valid uses of `actors.node`. Both type checkers must accept this file."""

from typing import assert_type

import attrs

from actors import Actor, Child, Inbox, Ref, Request, System, handles, one_for_one
from actors.node import Node, NodeActor, NodeSettings


@attrs.frozen
class Deposit(Request[int]):
    amount: int


@attrs.frozen
class Close:
    pass


class Account(Actor[Deposit | Close]):
    def __init__(self, opening: int = 0) -> None:
        self.balance = opening

    @handles(Deposit)
    def deposit(self, msg: Deposit) -> int:
        self.balance += msg.amount
        return self.balance

    @handles(Close)
    def close(self, msg: Close) -> None:
        self.context.stop()


async def till(inbox: Inbox[Deposit]) -> None:
    async for msg in inbox:
        inbox.reply(msg, msg.amount)


async def main(system: System) -> None:
    node = Node(NodeSettings("bank", listen=["tcp://127.0.0.1:0"], seeds=["unix:/run/shop"], grants={"*": ["stop"]}))
    account = await system.spawn(Account, 100)
    node.export(account, "alice", takes=[Deposit])
    node.allow(Account)
    await system.supervise(one_for_one(), Child(NodeActor, node, name="node"))

    found = await node.find("alice", Account, at="shop")
    assert_type(found, Ref[Deposit | Close])
    found.tell(Close())
    assert_type(await found.ask(Deposit(5)), int)
    assert_type(await node.find("till", till, at="shop"), Ref[Deposit])
    assert_type(await node.spawn_on("shop", Account, 5, name="other"), Ref[Deposit | Close])
