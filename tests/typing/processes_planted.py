"""Invalid uses of actors in other processes. Both type checkers must report exactly the marked lines."""

from actors import Child, System
from actors.node import Node, in_process
from tests.typing.surface import Account, Close, Price, meter


async def processes(system: System, node: Node) -> None:
    await system.spawn(in_process(meter), "x")  # BAD: a wrong argument
    await system.spawn(in_process(meter))  # BAD: one is missing
    await system.spawn(node.remote(meter, at="b"), "x")  # BAD
    in_process(int)  # BAD: no body
    Child(in_process(meter), "x")  # BAD
    ref = await system.spawn(in_process(Account))
    ref.tell(Close())
    ref.tell(Price(1.0))  # BAD: it takes no such message
