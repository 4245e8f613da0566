"""A request that blocks or kills two owners fails, and the requests in flight with it do not."""

import time
from collections import Counter
from functools import partial

import attrs
import outcome
import pytest
import trio

from actors import ActorCrashed, Request, handles
from actors.entities import Entity
from actors.entities._stores._memory import MemoryEntityClient
from tests._scale import sample, scaled

from ._journal import in_order
from ._servers import KEYS, TTL, start
from .conftest import fence

pytestmark = pytest.mark.tenure_simulation(seeds=scaled(1, 2, soak=5), check_replay=False)


@attrs.frozen
class Work(Request[int]):
    name: str
    seconds: float = 0
    blocks: float = 0


@attrs.frozen
class Locate(Request[str]):
    pass


class Worker(Entity[Work | Locate, int]):
    def __init__(self, starts, host):
        self.starts, self.host = starts, host

    @handles(Locate)
    def locate(self, msg):
        return self.host

    @handles(Work)
    async def work(self, msg):
        self.starts.append((msg.name, self.host))
        await trio.sleep(msg.seconds)
        if msg.blocks:
            time.sleep(msg.blocks)  # noqa: ASYNC251
        self.state += 1
        return self.state


async def start_servers(simulation, names, starts, **options):
    servers = {}
    for name in names:
        (servers[name],) = await start(simulation, name, partial(Worker, starts, name), **options)
    await trio.sleep(12)
    return servers


async def ask(server, key, msg):
    return await outcome.acapture(server.run, lambda entities: entities.ref(Worker, key).ask(msg, timeout=120))


async def keys_that_move_from_a_to_b(servers):
    """Return keys that belong to host a, and would belong to b without it."""
    keys = [f"key{number}" for number in range(64)]

    def locate():
        return servers["c"].run(lambda entities: in_order(*(entities.ref(Worker, key).ask(Locate()) for key in keys)))

    await servers["a"].stop()
    without_a = await locate()
    await servers["a"].host.restart()
    await trio.sleep(14)
    return [key for key, *hosts in zip(keys, await locate(), without_a, strict=True) if hosts == ["a", "b"]]


async def kill_owners(servers, starts, name):
    """Crash each host on which the request `name` starts."""
    while True:
        await trio.sleep(0.05)
        for each, host in starts:
            if each == name and servers[host].host.state != "down":
                servers[host].host.crash()


async def pause(servers, after, seconds=3):
    """Keep senders from taking over the partition that they wait for, so that it goes to its heir."""
    await trio.sleep(after)
    for server in servers:
        server.host.pause()
    await trio.sleep(seconds)
    for server in servers:
        server.host.resume()


def check_failed(result):
    with pytest.raises(ActorCrashed, match="two owners died or were blocked past their TTL while Work was in flight"):
        result.unwrap()


@pytest.mark.parametrize(("fault", "position"), sample([("kills", 0), ("kills", 2), ("blocks", 0), ("blocks", 2)], 2))
@pytest.mark.system
async def test_faulty_request_fails_alone_after_two_owners(simulation, fault, position, log):
    starts = []
    servers = await start_servers(simulation, "abcd", starts)
    key, *others = await keys_that_move_from_a_to_b(servers)
    faulty = Work("faulty", 0.5, blocks=30 if fault == "blocks" else 0)
    requests = [ask(servers["cd"[n % 2]], other, Work(other, 2)) for n, other in enumerate(others[:3])]
    requests[position:position] = [ask(servers["c"], key, faulty), ask(servers["c"], key, Work("behind"))]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(pause, [servers["c"], servers["d"]], TTL - 0.8)
        if fault == "kills":
            nursery.start_soon(kill_owners, servers, starts, "faulty")
        results = await in_order(*requests)
        nursery.cancel_scope.cancel()
    check_failed(results.pop(position))
    assert [result.unwrap() for result in results] == [1, 1, 1, 1]
    assert [host for name, host in starts if name == "faulty"] == ["a", "b"]
    assert "did not apply the request" in log.text


@pytest.mark.parametrize("links", [True, False], ids=["links", "no-links"])
@pytest.mark.parametrize("key", sample(KEYS[:3], 1))
async def test_request_that_blocks_its_own_process_fails(simulation, links, key):
    starts = []
    servers = await start_servers(simulation, "ab", starts, links=links)
    check_failed(await ask(servers["a"], key, Work("faulty", blocks=2 * TTL)))
    assert len(starts) == 2
    await trio.sleep(2 * TTL)
    assert (await ask(servers["b"], key, Work("next"))).unwrap() == 1


@pytest.mark.system
async def test_handovers_and_shutdown_deadlines_do_not_count(simulation):
    starts = []
    servers = await start_servers(simulation, "abc", starts)
    key, *_ = await keys_that_move_from_a_to_b(servers)

    async def deploy():
        await trio.sleep(1)
        await in_order(servers["a"].stop(), pause([servers["c"]], 29, 1.5))
        await trio.sleep(2)
        await servers["b"].stop()

    result, _ = await in_order(ask(servers["c"], key, Work("long", 34)), deploy())
    assert result.unwrap() == 1
    assert [host for _, host in starts] == ["a", "b", "c"]


@pytest.mark.system
async def test_isolation_delays_the_recovery_from_a_crash_only_briefly(simulation):
    starts = []
    servers = await start_servers(simulation, "abc", starts)
    keys = await keys_that_move_from_a_to_b(servers)

    async def crash():
        await trio.sleep(1)
        servers["a"].host.crash()

    began = trio.current_time()
    *results, _ = await in_order(*(ask(servers["c"], key, Work(key, 8)) for key in keys), crash())
    assert [result.unwrap() for result in results] == [1] * len(keys)
    assert Counter(name for name, _ in starts) == dict.fromkeys(keys, 2)
    assert trio.current_time() - began < 1 + TTL + 2 + 3 + 8 < 8 * len(keys)


@pytest.mark.system
# With some other seeds, c gets the partitions after its pause, so that no request runs on b.
@pytest.mark.tenure_simulation(seeds=scaled([2], [2, 3]))
async def test_two_unrelated_crashes_fail_none_of_the_running_requests(simulation):
    starts = []
    servers = await start_servers(simulation, "abc", starts)
    keys = await keys_that_move_from_a_to_b(servers)

    async def crash():
        await trio.sleep(1)
        servers["a"].host.crash()
        await pause([servers["c"]], TTL - 1.2)
        await trio.sleep(5)
        servers["b"].host.crash()

    *results, _ = await in_order(*(ask(servers["c"], key, Work(key, 20)) for key in keys), crash())
    assert [result.unwrap() for result in results] == [1] * len(keys)
    assert Counter(host for _, host in starts) == dict.fromkeys("abc", len(keys))


@pytest.mark.system
@pytest.mark.parametrize(("strikes_after", "owners"), [(0, 2), (5, 3)])
async def test_faulty_request_among_many_slow_ones(simulation, strikes_after, owners):
    """One that strikes only when all are running again cannot be told from them by the second owner."""
    starts = []
    servers = await start_servers(simulation, "abcd", starts)
    key, *others = await keys_that_move_from_a_to_b(servers)

    async def ask_last():
        await trio.sleep(0.3)
        return await ask(servers["c"], key, Work("faulty", strikes_after, blocks=30))

    async def keep_partitions_from_the_sender():
        for number in 1, 2, 3:
            while sum(name == "faulty" for name, _ in starts) < number:  # noqa: ASYNC110
                await trio.sleep(0.05)
            await pause([servers["c"]], strikes_after + TTL - 1.2, 2.5)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_partitions_from_the_sender)
        *results, faulty = await in_order(*(ask(servers["c"], each, Work(each, 12)) for each in others), ask_last())
        nursery.cancel_scope.cancel()
    check_failed(faulty)
    assert sum(name == "faulty" for name, _ in starts) == owners
    if owners == 2:
        assert [result.unwrap() for result in results] == [1] * len(others)


OUTAGES = [
    (fault, seconds, sender)
    for fault in ("entity store cut off", "all stores cut off", "store down")
    for seconds in (10, 6.5)
    for sender in ("other", "owner")
]


@pytest.mark.system
@pytest.mark.tenure_simulation(seeds=scaled(1, 1, soak=5), check_replay=False)
@pytest.mark.parametrize(("fault", "seconds", "sender"), sample([("link reset", 5, "other"), *OUTAGES], 4))
async def test_link_resets_and_store_outages_do_not_count(simulation, fault, seconds, sender):
    """The fault strikes each owner on which the request runs. Two counted losses would fail the request."""
    starts = []
    servers = await start_servers(simulation, "abcd", starts)
    key, *_ = await keys_that_move_from_a_to_b(servers)

    async def disturb():
        for _ in range(3):
            await trio.sleep(3)
            _, owner = starts[-1]
            if fault == "link reset":
                servers[owner].host.reset_connections()
            elif fault == "store down":
                simulation.stop_store()
            else:
                simulation.partition([owner], ["store:postgresql" if fault.startswith("entity") else "store"])
            await trio.sleep(seconds)
            simulation.heal()
            simulation.start_store()
            await trio.sleep(3)

    result, _ = await in_order(ask(servers["a" if sender == "owner" else "c"], key, Work("long", 40)), disturb())
    assert result.unwrap() == 1


async def test_slow_renewals_do_not_count(autojump_clock, serve, monkeypatch):
    starts, renew, answers_at = [], MemoryEntityClient.renew, 0

    async def renew_slowly(client, renewal):
        await trio.sleep_until(answers_at)
        return await renew(client, renewal)

    async def stall():
        nonlocal answers_at
        for _ in range(3):
            await trio.sleep(1)
            answers_at = trio.current_time() + TTL + 2
            fence(serve.store)
            await trio.sleep_until(answers_at)

    monkeypatch.setattr(MemoryEntityClient, "renew", renew_slowly)
    async with serve(partial(Worker, starts, "a")) as entities:
        result, _ = await in_order(entities.ref(Worker, "key").ask(Work("long", 20), timeout=120), stall())
    assert (result, len(starts)) == (1, 4)
