"""Placement, handover and failover, on simulated hosts."""

import pytest
import trio

from actors import ActorCrashed, open_system
from actors.entities import InvalidState, open_entities
from actors.entities._runtime._activations import ActivationTable
from actors.node import RemoteFailure
from tests._scale import scaled

from ._journal import Journal, Read, Script, Write, in_order, read
from ._servers import KEYS, REBALANCING, TTL, Server, counting, each, start

pytestmark = pytest.mark.tenure_simulation(seeds=scaled(1, 2, soak=3), check_replay=False)

SUBMIT = ActivationTable.submit  # A simulation repeats its test without undoing patches in between.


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
    assert len({str(error).replace(error.path, "") for error in errors}) == 1  # wherever the entity ran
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
            await trio.sleep(0.3)
            (b if victim == "old" else c).host.crash()

        c = await Server("c").start(simulation)
        await trio.sleep(8.9)
        nursery.start_soon(join_and_crash)
        assert await a.ask_all(Script(write="x", sleep=4)) == each(["x"])
    assert await a.ask_all(Write("y")) == each(2)


async def test_request_without_id_applies_once_when_the_link_breaks(simulation):
    runs = []
    a, b = await start(simulation, "ab", counting(runs))
    simulation.set_latency(0.01, 0.05)

    async def reset():
        for _ in range(10):
            await trio.sleep(0.77)
            b.host.reset_connections()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(reset)
        for count in range(1, 21):
            assert await a.ask_all(Script(write="x", sleep=0.3)) == each(["x"] * count)
    assert sorted(runs) == sorted(KEYS * 20), "a link reset cancelled a turn"
    assert b.entities.snapshot().types[0].duplicates


async def test_turn_without_effects_is_not_repeated_if_the_link_breaks_while_it_runs(simulation):
    runs = []
    a, b = await start(simulation, "ab", counting(runs))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Script(sleep=3))
        await trio.sleep(1)
        b.host.reset_connections()
    assert sorted(runs) == sorted(KEYS)


async def test_forwarded_request_does_not_overtake_a_refused_one(simulation, monkeypatch):
    """An owner refuses a request and accepts the next one if, for example, a handover is called off in between."""
    refused = set()

    def refuse_once(table, call):
        if call.has_generated_id and call.entity not in refused:
            refused.add(call.entity)
            return "the partition is moving"
        return SUBMIT(table, call)

    monkeypatch.setattr(ActivationTable, "submit", refuse_once)
    a, _ = await start(simulation, "ab")
    assert await a.ask_all(Write("x"), KEYS * 3) == each(1) + each(2) + each(3)
    assert refused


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
    await trio.sleep(REBALANCING)
    assert b.partitions == 64
    assert await b.ask_all(Write("x")) == each(1)


async def test_node_with_another_store_is_refused(simulation):
    a, b = [await Server(name, store="sqlite:/data/app.db").start(simulation) for name in "ab"]
    assert "must share one store" in str(b.error)
    assert await a.ask_all(Write("x")) == each(1)


async def test_processes_that_share_a_sqlite_file_connect_without_a_cluster(simulation):
    async with open_system() as one, open_entities(one, Journal) as first:
        async with open_system() as two, open_entities(two, Journal) as second:
            await trio.sleep(REBALANCING)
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
@pytest.mark.system
async def test_handover_does_not_stall_turns_that_ask_other_entities(simulation, change):
    async def ask_nested(entities):
        requests = (
            entities.ref(Journal, f"k{n}").ask(Script(write="x", sleep=1, ask=(f"callee{n}",)), timeout=4.9)
            for n in range(200)
        )
        assert await in_order(*requests) == [[]] * 200
        assert await in_order(*(read(entities, f"k{n}") for n in range(200))) == [["x"]] * 200

    a, b = await start(simulation, "ab")
    if change == "join":
        await Server("c").start(simulation)
        await trio.sleep(8.8)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.run, ask_nested)
        await trio.sleep(0.5)
        if change == "leave":
            await b.restart()
