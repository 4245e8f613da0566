"""One node of the rolling-upgrade test. It uses only the public API, so it runs on any Tenure version.

Without arguments it is the server, and prints its address. Given that address it is the client, and prints a report.
"""

import json
import sys

import attrs
import trio
from opentelemetry import baggage, context
from opentelemetry.sdk.trace import TracerProvider

import actors
from actors import Actor, ActorError, Backoff, Child, Request, handles, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings
from actors.tracing import OpenTelemetryTracer
from actors.tubes import GetAddresses

TOKEN = b"the token of this test"


@attrs.frozen
class Credit:
    amount: int


@attrs.frozen
class Debit:
    amount: int


@attrs.frozen
class Refund:
    amount: int


@attrs.frozen
class Echo(Request[list[Credit | Refund]]):
    """Its union is written in one order everywhere."""

    entries: list[Credit | Refund]
    data: bytes = b""


@attrs.frozen
class Journal:
    """Registered by the client only, before `Book`, which has the same union in the other order."""

    entry: Credit | Debit


@attrs.frozen
class Book(Request[str]):
    entry: Debit | Credit


class Ledger(Actor[Echo | Book | GetAddresses | Backoff]):
    def __init__(self, opening: Credit | Refund):
        self.entries = [opening]

    @handles(Echo)
    def echo(self, msg: Echo) -> list[Credit | Refund]:
        self.entries += msg.entries
        return self.entries

    @handles(Book)
    def book(self, msg: Book) -> str:
        return repr(msg.entry)

    @handles(GetAddresses)
    def addresses(self, msg: GetAddresses) -> tuple[str, ...]:
        return ("somewhere",)

    @handles(Backoff)
    def back_off(self, msg: Backoff) -> None:
        self.entries.append(Refund(int(msg.max)))


async def outcome(call):
    try:
        return str(await call)
    except ActorError as error:
        return type(error).__name__


async def serve(system):
    node = Node(NodeSettings("server", listen=["tcp://127.0.0.1:0"], token=TOKEN, grants={"*": ["spawn"]}))
    node.export(await system.spawn(Ledger, Credit(0)), "ledger")
    node.allow(Ledger)
    await system.supervise(one_for_one(), Child(NodeActor, node))
    print(json.dumps({"source": actors.__file__, "address": str(node.addresses[0])}), flush=True)
    await trio.lowlevel.wait_readable(sys.stdin)


async def call(system, address):
    node = Node(NodeSettings("client", seeds=[address], token=TOKEN))
    node.messages.add(Journal)
    await system.supervise(one_for_one(), Child(NodeActor, node))
    context.attach(baggage.set_baggage("tenant", "a"))
    ledger = await node.find("ledger", Ledger, at="server")
    ledger.tell(Echo([Refund(1)], bytes(100_000)))
    spawned = await node.spawn_on("server", Ledger, Refund(7))
    spawned.tell(Backoff(1, max=8))  # Its module differs between the versions.
    report = {
        "source": actors.__file__,
        "echo": await outcome(ledger.ask(Echo([Credit(2)]))),
        "credit": await outcome(ledger.ask(Book(Credit(100)))),
        "debit": await outcome(ledger.ask(Book(Debit(100)))),
        "tenure message": await outcome(ledger.ask(GetAddresses())),
        "spawned": await outcome(spawned.ask(Echo([]))),
        "exit": (await spawned.stop()).kind,
        "errors": [await outcome(ledger.stop()), await outcome(node.find("missing", Ledger, at="server"))],
    }
    print(json.dumps(report))


async def main():
    async with open_system(tracer=OpenTelemetryTracer(TracerProvider())) as system:
        await (call(system, sys.argv[1]) if sys.argv[1:] else serve(system))


if __name__ == "__main__":
    trio.run(main)
