"""A scriptable node process: `python -m tests.actors.node.cluster._peer '{"name": "a", ...}'`.

It prints events as JSON lines and reads one command per line: `watch b`, `ask b TEXT` or `tell b TEXT`. Each addresses
the speaker on node `b`; `tell` uses the cached ref.
"""

import json
import os
import sys
import time
from typing import Any

import trio

from actors import Child, System, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings
from tests.actors.node.cluster._actors import Echo, Speaker, Watcher
from transport.link import LinkSettings


def say(**what: object) -> None:
    print(json.dumps(what), flush=True)


class Lines(list[Any]):
    """A list that prints each appended item as an event."""

    def __init__(self, key: str) -> None:
        super().__init__()
        self._key = key

    def append(self, value: Any) -> None:
        say(**{self._key: value})


async def run_commands(system: System, node: Node) -> None:
    refs: dict[str, Any] = {}
    rest = b""
    async with trio.open_nursery() as nursery, trio.lowlevel.FdStream(os.dup(0)) as orders:

        async def do(line: str) -> None:
            what, there, *words = line.split(" ", 2)
            if what != "tell" and (there not in refs or not refs[there].alive):
                refs[there] = await node.find("speaker", Speaker, at=there)
            ref = refs[there]
            outcome = "done"
            try:
                if what == "watch":
                    await system.spawn(Watcher, Lines("ended"), ref)
                elif what == "ask":
                    outcome = await ref.ask(Echo(words[0]))
                else:
                    ref.tell(Echo(words[0]))
            except Exception as error:
                outcome = type(error).__name__
            say(order=line, outcome=outcome, clock=time.time())

        async for data in orders:
            *lines, rest = (rest + data).split(b"\n")
            for line in lines:
                if line.startswith(b"tell"):  # Must be the first action after a resume.
                    await do(line.decode())
                else:
                    nursery.start_soon(do, line.decode())
        nursery.cancel_scope.cancel()


async def show(node: Node) -> None:
    """Print the connected peers after each change."""
    last: tuple[str, ...] | None = None
    while True:
        change = node.change
        if node.others != last:
            last = node.others
            say(others=last)
        await change.wait()


async def main(name: str, links: dict[str, Any], store: str = "", ttl: int = 2, **settings: Any) -> None:
    node = Node(NodeSettings(name, links=LinkSettings(**links), **settings, token=b"a token for tests"))
    async with open_system(shutdown_within=5) as system, trio.open_nursery() as nursery:
        node.export(await system.spawn(Speaker, name, Lines("heard"), name="speaker"), "speaker")
        if store:
            from actors.node import Cluster  # imported lazily, since most processes need no leases
            from leases import Leases

            opened = await nursery.start(_hold, store)
            cluster = Cluster(node, Leases(opened), ttl=ttl)
            await system.supervise(one_for_one(), *cluster.children(), name="net")
        else:
            await system.supervise(one_for_one(), Child(NodeActor, node), name="net")
        say(ready=[str(address) for address in node.addresses])
        nursery.start_soon(show, node)
        await run_commands(system, node)
        nursery.cancel_scope.cancel()


async def _hold(url: str, *, task_status: trio.TaskStatus[Any]) -> None:
    from leases import StoreLimits, StoreUnavailable, open_store

    while True:  # connecting can time out on a loaded machine
        try:
            async with open_store(url, limits=StoreLimits(min_ttl=2)) as store:
                task_status.started(store)
                await trio.sleep_forever()
        except StoreUnavailable as error:
            print(error, file=sys.stderr)


if __name__ == "__main__":
    trio.run(lambda: main(**json.loads(sys.argv[1])))
