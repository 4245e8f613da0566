"""Valid uses of actors in other processes. Both type checkers must accept this file."""

from typing import assert_type

from actors import Child, Pool, Ref, System, Terminated, one_for_one
from actors.node import Node, in_process
from tests.typing.surface import Account, Close, Deposit, Note, desk, meter


async def processes(system: System) -> None:
    assert_type(await system.spawn(in_process(Account), 3, name="alice"), Ref[Deposit | Close])
    assert_type(await system.spawn(in_process(Account)), Ref[Deposit | Close])
    assert_type(await system.spawn(in_process(meter, ahead=2, overrun=1.5), 0), Ref[Deposit])
    assert_type(await system.spawn(in_process(desk), "a", "b"), Ref[Deposit | Note | Close | Terminated])
    assert_type(await system.pool(in_process(meter), 0, size=4), Pool[Deposit])
    supervision = await system.supervise(one_for_one(), Child(in_process(Account), 3, name="till"))
    assert_type(supervision.child("till", Account), Ref[Deposit | Close])


async def nodes(system: System, node: Node) -> None:
    assert_type(await system.spawn(node.remote(Account, at="b"), 3), Ref[Deposit | Close])
    assert_type(await system.spawn(node.remote(meter, at="b", ahead=9), 3), Ref[Deposit])
