"""Processes on one store never repeat each other's turns, with or without links between them."""

from collections import Counter

import pytest
import trio

from actors import open_system
from actors.entities import open_entities
from actors.entities._hosts._gateway import Gateway
from actors.entities._partition_map import partition_of
from tests._scale import scaled

from ._journal import Journal, Read, Script, Write, in_order
from ._servers import KEYS, REBALANCING, TTL, Server, counting, each, start

pytestmark = pytest.mark.tenure_simulation(seeds=scaled(1, 2, soak=5), check_replay=False)

with_and_without_links = pytest.mark.parametrize("links", [True, False], ids=["links", "no-links"])


@with_and_without_links
async def test_every_process_serves_every_key_and_repeats_no_turn(simulation, links, log):
    runs = []
    servers = await start(simulation, "abc", counting(runs), links=links)
    results = await in_order(*(server.ask_all(Script(write="x", sleep=0.3)) for server in servers * 2))
    assert [sorted(map(len, replies)) for replies in zip(*results, strict=True)] == each([1, 2, 3, 4, 5, 6])
    await servers[0].ask_all(Script(remind="r", after=1))
    await trio.sleep(3)
    assert await servers[1].ask_all(Read()) == each([*"xxxxxxr"])
    assert sorted(runs) == sorted(KEYS * 7)
    assert ("asks it for the partitions" in log.text) != links
    assert not any(server.entities.snapshot().fenced for server in servers)


@with_and_without_links
async def test_handover_never_overlaps_turns(simulation, links):
    """A process joins during long turns, and the owner then stops. Queued turns move; running ones finish."""
    runs = []
    cls = counting(runs)
    (a,) = await start(simulation, "a", cls, links=links)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Script(write="x", sleep=25))
        b = await Server("b", [cls], links=links).start(simulation)
        await trio.sleep(REBALANCING)
        assert (b.partitions > 0) == links, "partitions without long turns are shared"
        nursery.start_soon(b.ask_all, Script(write="y"))
        await a.stop()
    assert await b.ask_all(Read()) == each(["x", "y"])
    assert sorted(runs) == sorted(KEYS * 2)
    assert b.partitions == 64


@pytest.mark.parametrize("ask", [(), ("callee",)], ids=["request", "nested"])
async def test_stopping_process_without_links_gets_the_partitions_that_it_needs(simulation, ask):
    runs, replies = [], []
    cls = counting(runs)
    (a,) = await start(simulation, "a", cls, links=False)

    async def main():
        async with (
            open_system() as system,
            trio.open_nursery() as nursery,
            open_entities(system, cls, store="postgresql://store/app") as entities,
        ):

            async def request():
                replies.append(await entities.ref(cls, "key").ask(Script(write="x", sleep=1, ask=ask)))

            nursery.start_soon(request)
            await trio.sleep(0.001)

    simulation.set_latency(0.01)
    b = await simulation.start_host("b", main)
    await trio.sleep(4)
    assert (b.state, len(replies), runs) == ("down", 1, ["key", *ask])
    assert await a.ask_all(Read(), ["key"]) == [["x"]]


async def test_long_turn_postpones_rebalancing_instead_of_stalling_its_partition(simulation):
    (a,) = await start(simulation, "a")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Script(sleep=25), map(str, range(400)))
        b = await Server("b").start(simulation)
        await trio.sleep(REBALANCING)
        assert (await b.ask_all(Write("x"), timeout=0.5), b.partitions) == (each(1), 0)
    await trio.sleep(2)
    assert 16 < b.partitions < 48


async def test_owner_resumes_when_a_request_for_its_partition_is_withdrawn(simulation):
    a, b = await start(simulation, "ab", links=False, partitions=1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Script(sleep=20), ["slow"])
        await trio.sleep(1)
        assert {type(error) for error in await b.ask_all(Read(), timeout=2)} == {trio.TooSlowError}
        assert await a.ask_all(Write("x"), timeout=2) == each(1)


async def test_handover_starts_no_queued_turn_on_the_old_owner(simulation):
    a, b = await start(simulation, "ab", links=False, partitions=1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Script(sleep=4), ["slow"] * 5)
        await trio.sleep(1)
        assert await b.ask_all(Write("x"), timeout=5) == each(1)


async def test_turns_that_need_each_others_partitions_do_not_deadlock(simulation):
    a, b = await start(simulation, "ab", links=False)
    keys = [*map(str, range(300))]
    ours, theirs = ([key for key in keys if partition_of("", key.encode(), 64) == name] for name in ("/0", "/1"))
    await b.ask_all(Read(), theirs)
    replies_to_a, replies_to_b = await in_order(
        a.ask_all(Script(write="x", sleep=1, ask=(theirs[1],)), ours[:1], timeout=6),
        b.ask_all(Script(write="x", sleep=1, ask=(ours[1],)), theirs[:1], timeout=6),
    )
    empty_journal = []  # Each turn replies with the lines of the entity that it has asked.
    assert replies_to_a == [empty_journal]
    assert replies_to_b == [empty_journal]
    assert await a.ask_all(Read(), [ours[0], theirs[0]]) == [["x"], ["x"]]


@with_and_without_links
async def test_host_that_loses_the_store_loses_its_partitions_and_starts_no_turn(simulation, links):
    runs = []
    a, b = await start(simulation, "ab", counting(runs), links=links)
    await a.ask_all(Read())
    async with trio.open_nursery() as nursery:
        simulation.partition(["a"], ["store:postgresql"])
        assert await b.ask_all(Write("x"), timeout=TTL + 2) == each(1)
        nursery.start_soon(a.ask_all, Script(write="y"))
        await trio.sleep(3)
        assert not runs or links, "a stale owner started a turn"
        simulation.heal()
    assert await b.ask_all(Read()) == each(["x", "y"])
    assert sorted(runs) == sorted(KEYS)


@pytest.mark.parametrize("fault", ["outage", "pause"])
async def test_turns_continue_after_the_ttl_if_nobody_has_taken_over(simulation, fault):
    runs = []
    servers = await start(simulation, "ab" if fault == "outage" else "a", counting(runs))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(servers[0].ask_all, Script(write="x", sleep=3))
        await trio.sleep(1)
        simulation.partition(["a", "b"], ["store:postgresql"]) if fault == "outage" else servers[0].host.pause()
        await trio.sleep(2 * TTL)
        simulation.heal() if fault == "outage" else servers[0].host.resume()
    assert await servers[0].ask_all(Read()) == each(["x"])
    assert sorted(runs) == sorted(KEYS)


async def test_ttl_starts_again_after_an_outage(simulation):
    runs = []
    _, b = await start(simulation, "ab", counting(runs), links=False)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(b.ask_all, Script(sleep=25))
        await trio.sleep(1)
        simulation.stop_store()
        await trio.sleep(2 * TTL)
        b.host.pause()
        simulation.start_store()
        await trio.sleep(TTL - 1)
        b.host.resume()
    assert sorted(runs) == sorted(KEYS)


async def test_paused_owner_starts_no_queued_turn_after_a_takeover(simulation):
    runs = []
    a, b = await start(simulation, "ab", counting(runs), links=False, partitions=1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Script(write="x", sleep=2), ["key"] * 2)
        await trio.sleep(1)
        a.host.pause()
        await b.ask_all(Write("x"), ["other"])
        simulation.set_latency(0.2)
        a.host.resume()
    assert runs == ["key"] * 3, "only the interrupted turn runs again"


@pytest.mark.parametrize("delay", [0, 4, 60])
async def test_replacement_waits_only_for_the_rest_of_the_ttl(simulation, delay):
    (a,) = await start(simulation, "a", links=False)
    await a.ask_all(Write("x"))
    a.host.crash()
    await trio.sleep(delay)
    b = await Server("b", links=False).start(simulation)
    assert await b.ask_all(Write("x"), timeout=max(TTL - delay, 0.5)) == each(2)


async def test_lost_replies_of_the_store_repeat_no_turn(simulation):
    runs = []
    (a,) = await start(simulation, "a", counting(runs), links=False, timeout=600)
    simulation.lose_store_replies(0.3)
    for count in range(1, 6):
        assert await a.ask_all(Script(write="x", tell=(("sink", "y"),))) == each(["x"] * count)
    simulation.lose_store_replies(0)
    await trio.sleep(20)
    assert await a.ask_all(Read(), ["sink"]) == [each("y") * 5]
    assert sorted(runs) == sorted(KEYS * 5)


async def test_outbox_message_of_a_repeated_commit_is_delivered_once(simulation):
    """The recipient's owner consumes the message before the sender learns that its commit was applied."""
    a, b = await start(simulation, "ab", links=False)
    await b.ask_all(Read(), ["sink"])
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Script(tell=(("sink", "x"),), sleep=1), ["sender"])
        await trio.sleep(0.9)
        simulation.partition(["store:postgresql"], ["a"], one_way=True)
        await trio.sleep(0.4)
        simulation.heal()
    await trio.sleep(3)
    assert await b.ask_all(Read(), ["sink"]) == [["x"]]


async def test_a_request_that_waits_for_a_failover_stays_ahead_of_a_reminder(simulation):
    a, b, _ = await start(simulation, "abc")
    await a.ask_all(Script(remind="r", after=2))
    b.host.pause()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Write("punctual"))
        await trio.sleep(TTL - 1.5)
        a.host.pause()  # The third host takes over first.
        await trio.sleep(2)
        a.host.resume()
    assert await a.ask_all(Read()) == each(["punctual", "r"])


async def test_a_request_that_waits_for_a_handover_stays_ahead_of_a_reminder(simulation):
    a, b, _ = await start(simulation, "abc")
    await a.ask_all(Script(remind="r", after=3))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.ask_all, Script(sleep=4), map(str, range(200)))
        await trio.sleep(0.3)
        nursery.start_soon(b.stop)
        await trio.sleep(1)
        nursery.start_soon(a.ask_all, Write("punctual"))
        await trio.sleep(2.6)
        a.host.pause()  # The third host gets its partitions first.
        await trio.sleep(0.5)
        a.host.resume()
    assert await a.ask_all(Read()) == each(["punctual", "r"])


async def test_a_forwarded_request_does_not_overtake_one_that_is_on_its_way_back(simulation, monkeypatch):
    """The owner returns the first request but keeps the second, as if that had moved ahead of a reminder."""
    a, _ = await start(simulation, "ab")
    submit, first_calls, counts = Gateway._submit, {}, Counter()

    def hold_and_return_the_first(gateway, call, after):
        counts[call.entity] += 1
        if counts[call.entity] == 1:
            first_calls[call.entity] = call
            return None
        if counts[call.entity] == 3:
            gateway.retry(first_calls[call.entity], "the partition is moving")
        return submit(gateway, call, after)

    async def write_three(entities, key):
        await in_order(*(entities.ref(Journal, key).ask(Write(text)) for text in "123"))

    monkeypatch.setattr(Gateway, "_submit", hold_and_return_the_first)
    await a.run(lambda entities: in_order(*(write_three(entities, key) for key in KEYS)))
    forwarded = [key.decode() for _, key in first_calls]
    assert forwarded
    assert await a.ask_all(Read(), forwarded) == [["2", "1", "3"]] * len(forwarded)
