"""One node of the test of streams, calls and batches across releases. It runs like `_upgrade_peer.py`.

The class is the one that a program has before and after it adopts these methods.
"""

import json
import sys
from collections.abc import AsyncIterator

import trio

import actors
from actors import Actor, ActorError, Call, Child, Mailbox, method, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings

TOKEN = b"the token of this test"
IS_CURRENT = hasattr(actors, "batched")
CALLS = 1500


class Model(Actor[Call["Model"]]):
    mailbox = Mailbox(limit=10)

    if IS_CURRENT:

        @method
        async def say(self, text: str) -> AsyncIterator[str]:
            yield text

        @method(concurrent=2)
        async def fetch(self, number: int) -> int:
            await trio.sleep(0.2 if number == 0 else 0)
            return number

        @method(exclusive=True)
        def reset(self) -> None:
            pass

        @actors.batched(10)
        async def double(self, number: list[int]) -> list[int | KeyError]:
            return [KeyError(each) if each < 0 else 2 * each for each in number]

    else:

        @method
        async def say(self, text: str) -> str:
            return text

        @method
        async def fetch(self, number: int) -> int:
            return number

        @method
        def reset(self) -> None:
            pass

        @method(raises=KeyError)
        async def double(self, number: int) -> int:
            if number < 0:
                raise KeyError(number)
            return 2 * number


async def serve(system):
    node = Node(NodeSettings("server", listen=["tcp://127.0.0.1:0"], token=TOKEN, grants={"*": ["spawn"]}))
    node.export(await system.spawn(Model), "model")
    node.allow(Model)
    await system.supervise(one_for_one(), Child(NodeActor, node))
    print(json.dumps({"source": actors.__file__, "address": str(node.addresses[0])}), flush=True)
    await trio.lowlevel.wait_readable(sys.stdin)


async def say(ref):
    try:
        if IS_CURRENT:
            async with ref.stream(Model.say("hi")) as items:
                return [item async for item in items]
        ref.tell(Model.say("hi"))
        return await ref.ask(Model.say("hi"))
    except (ActorError, TypeError) as error:
        return str(error)


async def use(ref):
    said, replies = await say(ref), []

    async def ask(message):
        try:
            replies.append(await ref.ask(message))
        except KeyError:
            replies.append(-1)

    async with trio.open_nursery() as nursery:
        for message in (Model.fetch(0), Model.reset(), *map(Model.fetch, range(1, CALLS))):
            nursery.start_soon(ask, message)
        for number in (-1, CALLS):
            nursery.start_soon(ask, Model.double(number))
    is_complete = set(replies) == {None, -1, *range(CALLS), 2 * CALLS}
    return {"said": said, "is complete": is_complete, "generation": ref.generation}


async def call(system, address):
    node = Node(NodeSettings("client", seeds=[address], token=TOKEN))
    supervisor = await system.supervise(one_for_one(), Child(NodeActor, node))
    found = await node.find("model", Model, at="server")
    proxy = await supervisor.start(Child(node.remote(Model, at="server")))
    report = {"source": actors.__file__, "found": await use(found), "proxy": await use(proxy)}
    print(json.dumps(report | {"dead letters": [each.reason for each in system.dead_letters.recent]}))


async def main():
    async with open_system() as system:
        await (call(system, sys.argv[1]) if sys.argv[1:] else serve(system))


if __name__ == "__main__":
    trio.run(main)
