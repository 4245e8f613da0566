"""Nodes with different size limits, on any Tenure version. It runs like `_upgrade_peer.py`.

Each process has a node with a low limit and one with the default, and each is linked to its opposite in the other.
"""

from __future__ import annotations

import json
import sys

import attrs
import trio

import actors
from actors import Actor, ActorError, Child, Request, handles, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings
from transport.link import LinkSettings

TOKEN = b"the token of this test"
LOW, DEFAULT = LinkSettings(bulk_frame=100_000), LinkSettings()


@attrs.frozen
class Exchange(Request[bytes]):
    data: bytes = b""
    reply_size: int = 0


class Files(Actor[Exchange]):
    @handles(Exchange)
    def exchange(self, msg: Exchange) -> bytes:
        return bytes(msg.reply_size)


async def start(system, name, links, **settings):
    node = Node(NodeSettings(name, token=TOKEN, links=links, patience=30, **settings))
    await system.supervise(one_for_one(), Child(NodeActor, node), name=name)
    return node


async def serve(system):
    addresses = []
    for name, links in ("request", LOW), ("reply", DEFAULT):
        node = await start(system, name, links, listen=["tcp://127.0.0.1:0"])
        for export in ("one", "other"):
            node.export(await system.spawn(Files), export)
        addresses.append(str(node.addresses[0]))
    print(json.dumps({"source": actors.__file__, "address": " ".join(addresses)}), flush=True)
    await trio.lowlevel.wait_readable(sys.stdin)


async def outcome(ref, message):
    try:
        await ref.ask(message)
    except ActorError as error:
        return type(error).__name__
    return "ok"


async def call(system, addresses):
    report = {"source": actors.__file__}
    cases = ("request", DEFAULT, Exchange(bytes(2 << 20))), ("reply", LOW, Exchange(reply_size=2 << 20))
    for address, (name, links, large) in zip(addresses, cases, strict=True):
        node = await start(system, f"{name}-client", links, seeds=[address])
        one, other = [await node.find(export, Files, at=name) for export in ("one", "other")]
        report[name] = [await outcome(ref, message) for ref, message in [(one, large), (other, Exchange())] * 2]
    print(json.dumps(report))


async def main():
    async with open_system() as system:
        await (call(system, sys.argv[1].split()) if sys.argv[1:] else serve(system))


if __name__ == "__main__":
    trio.run(main)
