"""Placement, handover and failover, on simulated hosts."""

from __future__ import annotations

import outcome
import pytest
import trio

from actors import ActorCrashed, InvalidSetting, one_for_one, open_system
from actors.entities import InvalidState, open_entities
from actors.node import Cluster, Node, NodeSettings, RemoteFailure
from leases import Leases, open_store
from tests._scale import scaled

from ._journal import Journal, Read, Script, Write, in_order, read

pytestmark = pytest.mark.tenure_simulation(seeds=scaled(1, 3), check_replay=False)

TTL = 6
KEYS = [f"key{number}" for number in range(24)]


class Server:
    """A simulated node that runs the test's functions on its own host."""

    def __init__(self, name, types=(Journal,), store="postgresql://store/app"):
        self.name, self.types, self.store = name, types, store
        self.jobs, self.entities, self.error, self.is_stopping = [], None, None, False

    async def start(self, simulation):
        self.host = await simulation.start_host(self.name, self._main)
        await trio.sleep(2)
        return self

    async def _main(self):
        settings = NodeSettings(self.name, listen=[f"tcp://{self.name}:7000"], token="x" * 16, insecure=True)
        async with open_store("etcd://store:2379") as coordination, open_system() as system:
            cluster = Cluster(Node(settings), Leases(coordination), ttl=TTL)
            await system.supervise(one_for_one(), *cluster.children())
            try:
                async with (
                    open_entities(system, *self.types, store=self.store, cluster=cluster) as self.entities,
                    trio.open_nursery() as nursery,
                ):
                    while not self.is_stopping:
                        while self.jobs:
                            nursery.start_soon(self.jobs.pop(0))
                        await trio.sleep(0.05)
            except InvalidSetting as error:
                self.error = error
        assert system.report.is_healthy(), system.report.render()

    async def run(self, function):
        results = []

        async def job():
            results.append(await outcome.acapture(function, self.entities))

        self.jobs.append(job)
        while not results:  # noqa: ASYNC110 (hosts cannot share Trio primitives)
            await trio.sleep(0.05)
        return results[0].unwrap()

    async def ask_all(self, message, cls=Journal, **options):
        return await self.run(
            lambda entities: in_order(*(entities.ref(cls, key).ask(message, **options) for key in KEYS))
        )

    async def restart(self):
        self.is_stopping = True
        while self.host.state != "down":  # noqa: ASYNC110
            await trio.sleep(0.05)
        self.is_stopping = False
        await self.host.restart()
        await trio.sleep(1)

    @property
    def partitions(self):
        return self.entities.snapshot().types[-1].partitions


async def start(simulation, names):
    return [await Server(name).start(simulation) for name in names]


def each(value):
    return [value] * len(KEYS)


async def test_partitions_are_spread_and_refs_work_everywhere(simulation):
    servers = await start(simulation, "abc")
    assert sum(server.partitions for server in servers) == 64
    for count, server in enumerate(servers, 1):
        assert server.partitions >= 12
        assert await server.ask_all(Write("x")) == each(count)
    assert sum(server.entities.snapshot().types[0].activations for server in servers) == len(KEYS)
    await servers[0].ask_all(Script(tell=(("sink", "x"),)))
    assert await servers[1].run(lambda entities: read(entities, "sink")) == each("x")


async def test_errors_and_cancellation_cross_nodes(simulation):
    async def cancel_all(entities):
        with trio.move_on_after(1):
            await in_order(*(entities.ref(Journal, key).ask(Script(write="x", sleep=2)) for key in KEYS))

    a, _ = await start(simulation, "ab")
    errors = await a.ask_all(Script(write="x", fail=True))
    assert all(isinstance(error, ActorCrashed) and "scripted failure" in str(error) for error in errors)
    assert {type(error.cause) for error in errors} == {LookupError, RemoteFailure}
    assert all("Deadlock" in str(error) for error in await a.ask_all(Script(ask=("loop", "loop"))))
    assert {type(error) for error in await a.ask_all(Write("x" * 999_988))} == {InvalidState}
    await a.run(cancel_all)
    assert await a.ask_all(Read(), request_id="id") == each([])
    assert {type(error) for error in await a.ask_all(Write("x"), request_id="id")} == {ValueError}


async def test_rolling_restart_fails_no_request_and_keeps_order(simulation):
    async def stream(entities):
        async def write(key, number):
            assert await entities.ref(Journal, key).ask(Write("")) == number

        async with trio.open_nursery() as nursery:
            for number in range(1, 200):
                for key in KEYS[:6]:
                    nursery.start_soon(write, key, number)
                await trio.sleep(0.03)

    a, b, c = await start(simulation, "abc")
    simulation.set_latency(0.002, 0.04)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.run, stream)
        await trio.sleep(0.5)
        await b.restart()
        await c.restart()
    await a.restart()
    assert (await a.ask_all(Read()))[:6] == [[""] * 199] * 6


@pytest.mark.parametrize("seconds", [4, 12])
async def test_handover_never_overlaps_turns(simulation, seconds):
    running, runs = set(), []

    class Exclusive(Journal):
        async def script(self, msg):
            assert self.key not in running
            running.add(self.key)
            runs.append(self.key)
            try:
                return await super().script(msg)
            finally:
                running.remove(self.key)

    a = await Server("a", [Exclusive]).start(simulation)
    async with trio.open_nursery() as nursery:

        async def join():
            await trio.sleep(1)
            await Server("b", [Exclusive]).start(simulation)

        nursery.start_soon(join)
        assert await a.ask_all(Script(write="x", sleep=seconds), Exclusive) == each(["x"])
    assert a.partitions < 64
    assert (len(runs) > len(KEYS)) == (seconds > 5), "only a turn that exceeds the handover timeout runs again"


@pytest.mark.parametrize("fault", ["crash", "kill", "pause"])
async def test_failover_takes_at_most_ttl_plus_two_seconds(simulation, fault):
    a, b, _ = await start(simulation, "abc")
    await a.ask_all(Script(remind="r", after=1))
    b.host.pause() if fault == "pause" else b.host.crash(power_loss=fault == "crash")
    assert set(await a.ask_all(Write("x"), timeout=TTL + 2)) <= {1, 2}
    b.host.resume() if fault == "pause" else await b.host.restart()
    assert [sorted(lines) for lines in await b.ask_all(Read())] == each(["r", "x"])


@pytest.mark.parametrize("victim", ["old", "new"])
async def test_handover_completes_whichever_node_dies(simulation, victim):
    a, b = await start(simulation, "ab")
    async with trio.open_nursery() as nursery:

        async def join_and_crash():
            await trio.sleep(0.2)
            c = await Server("c").start(simulation)
            (b if victim == "old" else c).host.crash()

        nursery.start_soon(join_and_crash)
        assert await a.ask_all(Script(write="x", sleep=4)) == each(["x"])
    assert await a.ask_all(Write("y")) == each(2)


async def test_request_without_id_applies_once_when_the_link_breaks(simulation):
    a, b = await start(simulation, "ab")
    simulation.set_latency(0.01, 0.05)

    async def reset():
        for _ in range(10):
            await trio.sleep(0.77)
            b.host.reset_connections()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(reset)
        for count in range(1, 21):
            assert await a.ask_all(Write("x")) == each(count)
    assert b.entities.snapshot().types[0].duplicates


async def test_requests_wait_out_a_store_outage_longer_than_the_ttl(simulation):
    a, b = await start(simulation, "ab")
    simulation.stop_store()

    async def repair():
        await trio.sleep(2 * TTL)
        simulation.start_store()

    assert await in_order(a.ask_all(Write("x")), repair()) == [each(1), None]
    await trio.sleep(2 * TTL)
    assert 0 < a.partitions == 64 - b.partitions < 64


async def test_type_runs_only_on_nodes_that_have_it(simulation):
    class Newer(Journal): ...

    await start(simulation, "a")
    b = await Server("b", [Journal, Newer]).start(simulation)
    assert b.partitions == 64
    assert await b.ask_all(Write("x"), Newer) == each(1)


async def test_node_with_another_store_is_refused(simulation):
    a, b = [await Server(name, store="sqlite:/data/app.db").start(simulation) for name in "ab"]
    assert "must share one store" in str(b.error)
    assert await a.ask_all(Write("x")) == each(1)


async def test_processes_that_share_a_sqlite_file_form_a_cluster(simulation):
    async with open_system() as one, open_entities(one, Journal) as first:
        async with open_system() as two, open_entities(two, Journal) as second:
            for key in KEYS:
                assert [await entities.ref(Journal, key).ask(Write("x")) for entities in (first, second)] == [1, 2]
            assert 0 < first.snapshot().types[0].partitions < 64
        assert [await first.ref(Journal, key).ask(Write("x"), timeout=1) for key in KEYS] == each(3)
        assert first.snapshot().fenced == second.snapshot().fenced == 0


@pytest.mark.tenure_simulation(seeds=1)
async def test_cancelled_burst_beyond_the_link_window_leaves_nothing(simulation):
    async def burst(entities):
        async with trio.open_nursery() as nursery:
            for key in KEYS * 120:
                nursery.start_soon(entities.ref(Journal, key).ask, Script(write="x", sleep=5))
            await trio.sleep(0.1)
            nursery.cancel_scope.cancel()

    a, b = await start(simulation, "ab")
    b.host.pause()
    await a.run(burst)
    b.host.resume()
    await trio.sleep(1)
    assert [server.entities.snapshot().in_flight for server in (a, b)] == [0, 0]
    assert await a.ask_all(Read(), timeout=1) == each([])


@pytest.mark.tenure_simulation(seeds=1)
@pytest.mark.parametrize("change", ["leave", "join"])
async def test_handover_does_not_stall_turns_that_ask_other_entities(simulation, change):
    async def ask_nested(entities):
        requests = (
            entities.ref(Journal, f"k{n}").ask(Script(write="x", sleep=1, ask=(f"callee{n}",)), timeout=4.9)
            for n in range(200)
        )
        assert await in_order(*requests) == [[]] * 200
        assert await in_order(*(read(entities, f"k{n}") for n in range(200))) == [["x"]] * 200

    a, b = await start(simulation, "ab")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.run, ask_nested)
        await trio.sleep(0.5)
        await (b.restart() if change == "leave" else Server("c").start(simulation))
