"""One of three nodes: the owner of two workers, a registry that passes their refs on, or its client.

The arguments are the addresses of the earlier ones. It uses only the public API of the last release.
"""

import json
import os
import sys
from dataclasses import dataclass

import trio

import actors
from actors import Actor, ActorError, AnyRef, Ref, Request, handles, open_system
from actors.node import Node, NodeActor, NodeSettings
from actors.testing import open_probe


@dataclass
class Number:
    value: int


@dataclass
class Numbers(Request[list[int]]):
    pass


@dataclass
class Job:
    reply_to: Ref[Number]


@dataclass
class Fail(Request[None]):
    ends_process: bool


@dataclass
class IsSelf(Request[bool]):
    ref: AnyRef


@dataclass
class Lookup(Request[list[Ref[Number | Numbers | Fail]]]):
    pass


class Worker(Actor[Number | Numbers | Job | Fail | IsSelf]):
    def __init__(self):
        self.received = []

    @handles(Number)
    def number(self, msg):
        self.received.append(msg.value)

    @handles(Numbers)
    def numbers(self, msg):
        return self.received

    @handles(Job)
    def job(self, msg):
        msg.reply_to.tell(Number(7))

    @handles(Fail)
    def fail(self, msg):
        if msg.ends_process:
            os._exit(1)
        raise RuntimeError("deliberate failure")

    @handles(IsSelf)
    def is_self(self, msg):
        return msg.ref is self.context.ref


class Registry(Actor[Lookup | Job]):
    def __init__(self, workers):
        self.workers = workers

    @handles(Lookup)
    def lookup(self, msg):
        return self.workers

    @handles(Job)
    async def dispatch(self, msg):
        await self.workers[0].send(msg)


async def outcome(call):
    try:
        return await call
    except ActorError as error:
        return type(error).__name__


async def call(system, node):
    registry = await node.find("registry", Registry, at="registry")
    workers = await outcome(registry.ask(Lookup()))
    if isinstance(workers, str):
        return {"lookup": workers}
    one, two = workers
    for number in range(3000):
        await one.send(Number(number))
    probe = await open_probe(system, Number)
    registry.tell(Job(probe.ref))
    direct = await node.find("one", Worker, at="owner")
    return {
        "in order": await one.ask(Numbers()) == list(range(3000)),
        "reply_to": (await probe.expect(Number, within=60)).value,
        "is local at home": await outcome(direct.ask(IsSelf(one))),
        "errors": [await outcome(one.ask(IsSelf(one))), await outcome(one.stop()), await outcome(one.ask(Fail(False)))],
        "exit after the crash": (await one.wait_stopped()).kind,
        "owner dies": await outcome(two.ask(Fail(True))),
        "exit without the owner": (await two.wait_stopped()).kind,
    }


async def main(*seeds):
    role = ("owner", "registry", "client")[len(seeds)]
    token, grants = b"the token of this test", {"*": ["stop"]}
    node = Node(NodeSettings(role, listen=["tcp://127.0.0.1:0"], seeds=seeds, token=token, grants=grants))
    async with open_system() as system:
        await system.spawn(NodeActor, node)
        if role == "client":
            print(json.dumps({"source": actors.__file__, **await call(system, node)}))
            return
        if role == "owner":
            supervisor = await system.supervise(actors.one_for_one())
            for name in "one", "two":
                node.export(await supervisor.start(actors.Child(Worker, restart="temporary")), name)
        else:
            workers = [await node.find(name, Worker, at="owner") for name in ("one", "two")]
            node.export(await system.spawn(Registry, workers), "registry")
        print(json.dumps({"source": actors.__file__, "address": str(node.addresses[0])}), flush=True)
        await trio.lowlevel.wait_readable(sys.stdin)


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
