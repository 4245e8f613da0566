"""One node whose actor has a header only under the released code. It runs like `_upgrade_peer.py`."""

import json
import sys
from datetime import date
from pathlib import Path

import trio

import actors
from actors import Actor, Call, Child, method, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings

TOKEN = b"the token of this test"
IS_CURRENT = Path(actors.__file__).parents[1] == Path(__file__).parents[3]


class Box[T](Actor if IS_CURRENT else Actor[Call["Box[T]"]]):
    @method
    def echo(self, value: T) -> T:
        return value


class Dates(Box[date]): ...


async def serve(system):
    node = Node(NodeSettings("server", listen=["tcp://127.0.0.1:0"], token=TOKEN, grants={"*": ["spawn"]}))
    node.allow(Dates)
    node.export(await system.spawn(Dates), "dates")
    await system.supervise(one_for_one(), Child(NodeActor, node))
    print(json.dumps({"source": actors.__file__, "address": str(node.addresses[0])}), flush=True)
    await trio.lowlevel.wait_readable(sys.stdin)


async def call(system, address):
    node = Node(NodeSettings("client", seeds=[address], token=TOKEN))
    await system.supervise(one_for_one(), Child(NodeActor, node))
    found = await (await node.find("dates", Box[date], at="server")).ask(Box.echo(date.min))
    spawned = await (await node.spawn_on("server", Dates)).ask(Dates.echo(date.max))
    print(json.dumps({"source": actors.__file__, "found": found.isoformat(), "spawned": spawned.isoformat()}))


async def main():
    async with open_system() as system:
        await (call(system, sys.argv[1]) if sys.argv[1:] else serve(system))


if __name__ == "__main__":
    trio.run(main)
