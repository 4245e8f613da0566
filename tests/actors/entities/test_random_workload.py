"""Joins, stops, short pauses, link resets, store errors and passivation change no order, answer or handler start."""

import random
from collections import Counter, defaultdict
from functools import partial

import attrs
import pytest
import trio

from actors import Request, handles
from actors.entities import Entity
from tests._scale import scaled

from ._servers import TTL, Server

KEYS = [f"key{number}" for number in range(8)]


@attrs.frozen
class Append(Request[int]):
    caller: str
    number: int
    seconds: float
    asks: bool


@attrs.frozen
class Copy:
    source: str
    position: int


@attrs.frozen
class Entries(Request[list[tuple[str, int]]]):
    pass


class Log(Entity[Append | Copy | Entries, list[tuple[str, int]]]):
    def __init__(self, starts):
        self.starts = starts

    @handles(Append)
    async def append(self, msg):
        self.starts[msg.caller, msg.number] += 1
        self.state.append((msg.caller, msg.number))
        self.tell(Log, "copies", Copy(self.key, len(self.state)))
        await trio.sleep(msg.seconds)
        if msg.asks:
            await self.entities.ref(Log, f"near {self.key}").ask(Entries())
        return len(self.state)

    @handles(Copy)
    def copy(self, msg):
        self.starts[msg.source, msg.position] += 1
        self.state.append((msg.source, msg.position))

    @handles(Entries)
    def entries(self, msg):
        return self.state


@pytest.mark.tenure_simulation(seeds=scaled(2, 6, soak=20), check_replay=False)
async def test_requests_apply_once_and_in_order_without_a_takeover(simulation):
    starts, answers, links = Counter(), defaultdict(dict), simulation.seed % 2 == 0
    options = {"links": links, "partitions": 4, "idle_timeout": 0.5, "max_active": 6, "timeout": 120}
    servers = [await Server(name, [partial(Log, starts)], **options).start(simulation) for name in "abc"]
    simulation.set_latency(0.001, 0.02)

    async def ask(ref, msg, task_status):
        task_status.started()
        answers[ref.key][msg.caller, msg.number] = await ref.ask(msg)

    async def call(name, entities):
        async with trio.open_nursery() as nursery:
            for number in range(60):
                # Without links, turns that ask each other's partitions can be rolled back.
                msg = Append(name, number, random.choice([0, 0, 0, 0.1, 2]), links and random.random() < 0.2)
                await nursery.start(ask, entities.ref(Log, random.choice(KEYS[: number % 8 + 1])), msg)
                await trio.sleep(random.choice([0, 0, 0.01, 1.5]))

    async def disturb():
        for _ in range(8):
            server, fault = random.choice(servers), random.choice(["restart", "pause", "reset", "outage"])
            simulation.log(f"{fault} of {server.name}")
            if fault == "restart":
                await servers[-1].restart()
            elif fault == "reset":
                server.host.reset_connections()
            else:
                server.host.pause() if fault == "pause" else simulation.stop_store()
                await trio.sleep(random.uniform(0, TTL / 5))
                server.host.resume() if fault == "pause" else simulation.start_store()
            await trio.sleep(random.uniform(1, 4))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(disturb)
        for server in servers[:-1]:
            nursery.start_soon(server.run, partial(call, server.name))
    await trio.sleep(5)
    copies = await servers[0].run(lambda entities: entities.ref(Log, "copies").ask(Entries()))
    for key, positions in answers.items():
        entries = await servers[0].run(lambda entities, key=key: entities.ref(Log, key).ask(Entries()))
        assert positions == {entry: position for position, entry in enumerate(entries, 1)}
        assert [position for source, position in copies if source == key] == [*range(1, len(entries) + 1)]
        assert sorted(entries, key=lambda entry: entry[0]) == sorted(entries), "a request overtook an earlier one"
    assert (len(starts), [each for each, count in starts.items() if count > 1]) == (240, [])
