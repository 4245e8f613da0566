"""One node of the test of `node.remote` across releases. It runs like `_upgrade_peer.py`."""

import json
import sys

import attrs
import trio

import actors
from actors import Actor, Child, Request, handles, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings

TOKEN = b"the token of this test"


@attrs.frozen
class Line:
    number: int


@attrs.frozen
class Append(Request[int]):
    number: int


@attrs.frozen
class Read(Request[list[int]]):
    pass


@attrs.frozen
class Crash:
    pass


class Log(Actor[Line | Append | Read | Crash]):
    def __init__(self):
        self.numbers = []

    @handles(Crash)
    def crash(self, msg: Crash) -> None:
        raise ValueError

    @handles(Line)
    def line(self, msg: Line) -> object:
        self.numbers.append(msg.number)
        return object()  # It cannot be serialized, and a tell does not need it.

    @handles(Append)
    def append(self, msg: Append) -> int:
        self.numbers.append(msg.number)
        return len(self.numbers)

    @handles(Read)
    def read(self, msg: Read) -> list[int]:
        return self.numbers


async def serve(system):
    node = Node(NodeSettings("server", listen=["tcp://127.0.0.1:0"], token=TOKEN, grants={"*": ["spawn"]}))
    node.allow(Log)
    await system.supervise(one_for_one(), Child(NodeActor, node))
    print(json.dumps({"source": actors.__file__, "address": str(node.addresses[0])}), flush=True)
    await trio.lowlevel.wait_readable(sys.stdin)


async def call(system, address):
    node = Node(NodeSettings("client", seeds=[address], token=TOKEN))
    supervisor = await system.supervise(one_for_one(), Child(NodeActor, node))
    log = await supervisor.start(Child(node.remote(Log, at="server", ahead=4)))
    log.tell(Crash())
    for number in range(0, 300, 3):
        log.tell(Line(number))
        log.tell(Append(number + 1))
        assert await log.ask(Append(number + 2)) == number + 3
    print(json.dumps({"source": actors.__file__, "numbers": await log.ask(Read()), "generation": log.generation}))


async def main():
    async with open_system() as system:
        await (call(system, sys.argv[1]) if sys.argv[1:] else serve(system))


if __name__ == "__main__":
    trio.run(main)
