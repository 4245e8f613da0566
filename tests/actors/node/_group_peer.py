"""One node of the rolling-upgrade test of groups. Its arguments and output are those of `_upgrade_peer`.

The client has over 10,000 memberships, and the server broadcasts to each group.
"""

import json
import logging.handlers
import sys

import attrs
import trio

import actors
from actors import Actor, ActorError, Child, Request, handles, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings

TOKEN = b"the token of this test"
ROOMS, GUESTS = 91, 110


@attrs.frozen
class Greet(Request[int]):
    room: int


class Guest(Actor[Greet]):
    @handles(Greet)
    def greet(self, msg: Greet) -> int:
        return msg.room


class Host(Actor[Greet]):
    """Replies with the number of members that a broadcast reached."""

    def __init__(self, node):
        self.node = node

    @handles(Greet)
    def greet(self, msg: Greet) -> int:
        return self.node.group(f"room {msg.room}", Guest).broadcast(msg)


async def serve(system):
    node = Node(NodeSettings("server", listen=["tcp://127.0.0.1:0"], token=TOKEN))
    node.export(await system.spawn(Host, node), "host")
    await system.supervise(one_for_one(), Child(NodeActor, node))
    print(json.dumps({"source": actors.__file__, "address": str(node.addresses[0])}), flush=True)
    await trio.lowlevel.wait_readable(sys.stdin)


async def call(system, address):
    errors = logging.handlers.BufferingHandler(100)
    errors.setLevel(logging.ERROR)
    logging.getLogger("tenure").addHandler(errors)
    guests = [await system.spawn(Guest) for _ in range(GUESTS)]
    report = {"source": actors.__file__, "joined": 0, "error": None}

    node = Node(NodeSettings("client", seeds=[address], token=TOKEN))
    keeper = await system.supervise(one_for_one(), Child(NodeActor, node))
    host = await node.find("host", Host, at="server")
    try:
        for room in range(ROOMS):
            group = node.group(f"room {room}", Guest)
            for guest in guests:
                group.join(guest)
                report["joined"] += 1
            await host.ask(Greet(room))  # The announcements have then arrived.
    except ActorError as error:
        report["error"] = str(error)
    report["reached"] = sum([await host.ask(Greet(room)) for room in range(ROOMS)])
    await keeper.stop()

    node = Node(NodeSettings("late", seeds=[address], token=TOKEN))
    for room in range(ROOMS):
        group = node.group(f"room {room}", Guest)
        for guest in guests:
            group.join(guest)
    await system.supervise(one_for_one(), Child(NodeActor, node))
    await node.find("host", Host, at="server")
    report["logged"] = [record.getMessage() for record in errors.buffer]
    print(json.dumps(report))


async def main():
    async with open_system() as system:
        await (call(system, sys.argv[1]) if sys.argv[1:] else serve(system))


if __name__ == "__main__":
    trio.run(main)
