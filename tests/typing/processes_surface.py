"""Valid uses of actors in other processes. Both type checkers must accept this file."""

from __future__ import annotations

from typing import TYPE_CHECKING, assert_type

from actors import Child, Pool, Ref, one_for_one
from actors.node import in_process
from tests.typing.surface import Account, Close, Deposit, desk, meter

if TYPE_CHECKING:
    from actors import System, Terminated
    from actors.node import Node
    from tests.typing.surface import Note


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
