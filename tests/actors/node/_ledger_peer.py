"""The two nodes of the ledger test. A released version runs this file too, as a process that `main` starts."""

import json
import logging
import random
import sys
from collections.abc import AsyncIterator

import trio

from actors import Actor, ActorError, Call, Ref, method, open_system
from actors.node import Node, NodeActor, NodeSettings, NotDelivered

TOKEN = b"the secret of the ledger"
BOOKS = ("left", "right")
MESSAGES = 200


class Book(Actor[Call["Book"]]):
    def __init__(self, handled: list) -> None:
        self.handled = handled

    @method
    def add(self, number: int, padding: bytes) -> int:
        self.handled.append(number)
        return number

    if hasattr(Ref, "stream"):

        @method
        async def count_to_three(self, number: int) -> AsyncIterator[int]:
            self.handled.append(number)
            for item in range(3):
                yield item


async def receive(patience, announce, wait_for_stop):
    """Serve the books until `wait_for_stop` returns. Return what each has handled, and the number of dead letters."""
    handled = {name: [] for name in BOOKS}
    async with open_system() as system:
        node = Node(NodeSettings("receiver", listen=["tcp://127.0.0.1:0"], token=TOKEN, patience=patience))
        for name in BOOKS:
            node.export(await system.spawn(Book, handled[name], name=name), name)
        await system.spawn(NodeActor, node)
        announce(node.addresses[0].port)
        await wait_for_stop()
    return {"handled": handled, "dead letters": system.dead_letters.count}


async def send(system, port, seed, patience, kinds):
    """Send random messages. Return the kind and the outcome of each, which is "ok" unless it raised."""
    chance, outcomes = random.Random(seed), [None] * MESSAGES
    node = Node(NodeSettings("sender", seeds=[f"tcp://127.0.0.1:{port}"], token=TOKEN, patience=patience))
    await system.spawn(NodeActor, node)
    books = [await node.find(name, Book, at="receiver") for name in BOOKS]

    async def attempt(book, kind, number, padding):
        outcomes[number] = kind, "ok"
        try:
            if kind == "tell":
                book.tell(Book.add(number, padding))
            elif kind == "send":
                await book.send(Book.add(number, padding))
            elif kind == "ask":
                assert await book.ask(Book.add(number, padding)) == number
            else:
                async with book.stream(Book.count_to_three(number)) as items:
                    assert [item async for item in items] == [0, 1, 2]
        except ActorError as error:
            outcomes[number] = kind, "not delivered" if isinstance(error, NotDelivered) else "failed"

    async with trio.open_nursery() as requests:
        for number in range(MESSAGES):
            kind, padding = chance.choice(kinds), bytes(chance.choice([0] * 7 + [20_000]))
            if kind in ("tell", "send"):
                await attempt(chance.choice(books), kind, number, padding)
            else:
                requests.start_soon(attempt, chance.choice(books), kind, number, padding)
            if chance.random() < 0.2:
                await trio.sleep(0.002)
            # Otherwise most messages would wait for the same reconnect.
            while number % 30 == 0 and books[0].alive and not node.others:
                await node.change.wait()
    return outcomes


def main(role, *arguments):
    """Run one node, and print its result with its log."""
    log = []
    handler = logging.Handler(logging.WARNING)
    handler.emit = lambda record: log.append(record.getMessage())
    logging.getLogger().addHandler(handler)

    async def run():
        if role == "receiver":
            return await receive(
                *arguments, lambda port: print(port, flush=True), lambda: trio.to_thread.run_sync(sys.stdin.read)
            )
        async with open_system() as system:
            return {"outcomes": await send(system, *arguments)}

    print(json.dumps(trio.run(run) | {"log": log}))
