"""Each scripted fault, as application code sees it."""

from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest
import trio

from actors import InvalidSetting
from actors.testing import SimulationFailed, run_simulation
from leases import NO_LEASE, OutcomeUnknown, StoreUnavailable, ValueTooLarge, open_payloads, open_store
from lifecycle import Cron, LocalFiles, RuntimeConfig, Schedule, open_runtime, persist

pytestmark = pytest.mark.tenure_simulation(seeds=2)


async def echo(received):
    async def handle(stream):
        async for data in stream:
            received.append(data)
            await stream.send_all(data)

    await trio.serve_tcp(handle, 7)


async def connect(simulation):
    received = []
    host = await simulation.start_host("a", echo, received, restart_on=trio.BrokenResourceError)
    return host, await trio.open_tcp_stream("a", 7), received


async def assert_silent(stream):
    with pytest.raises(trio.TooSlowError), trio.fail_after(60):
        await stream.receive_some()


@pytest.mark.parametrize("one_way", [False, True])
async def test_a_partition_delays_data_until_it_heals(simulation, one_way):
    host, stream, received = await connect(simulation)
    simulation.partition([host], ["test"], one_way=one_way)
    await stream.send_all(b"x")
    await assert_silent(stream)
    assert received == ([b"x"] if one_way else [])
    simulation.heal()
    assert await stream.receive_some() == b"x"


async def test_latency_applies_in_each_direction(simulation):
    _, stream, _ = await connect(simulation)
    simulation.set_latency(timedelta(seconds=2))
    await stream.send_all(b"x")
    await stream.receive_some()
    assert trio.current_time() == pytest.approx(4, abs=0.01)


async def test_a_paused_host_applies_backpressure_and_then_continues(simulation):
    host, stream, received = await connect(simulation)
    host.pause()
    with pytest.raises(trio.TooSlowError), trio.fail_after(60):
        await stream.send_all(bytes(2**20))
    assert not received
    host.resume()
    assert await stream.receive_some(1) == b"\0"


async def test_a_reset_breaks_both_ends(simulation):
    host, stream, _ = await connect(simulation)
    host.reset_connections()
    with pytest.raises(trio.BrokenResourceError):
        await stream.receive_some()
    await trio.sleep(0.5)
    assert host.state == "down"
    await trio.sleep(1)
    assert host.state == "running"


async def test_a_power_loss_is_silent_until_the_restart(simulation):
    host, stream, _ = await connect(simulation)
    host.crash()
    await stream.send_all(b"x")
    await assert_silent(stream)
    await host.restart()
    with pytest.raises(trio.BrokenResourceError):
        await stream.receive_some()


async def test_a_connect_retries_after_a_power_loss_in_the_handshake(simulation):
    host = await simulation.start_host("a", echo, [])
    simulation.set_latency(1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.open_tcp_stream, "a", 7)
        await trio.sleep(1.5)
        host.crash()
        await host.restart()
    assert trio.current_time() == pytest.approx(3.5)


async def test_a_kill_closes_sockets(simulation):
    host, stream, _ = await connect(simulation)
    host.crash(power_loss=False)
    assert await stream.receive_some() == b""
    with pytest.raises(OSError, match="failed"):
        await trio.open_tcp_stream("a", 7)


@pytest.mark.parametrize("power_loss", [False, True])
def test_a_crash_skips_cleanup_and_loses_only_unsynced_writes(power_loss):
    survived = set()

    async def test(simulation):
        cleaned = []

        async def main():
            async with open_runtime() as context:
                await context.lanes.storage_io.run(persist, LocalFiles(), Path("/data/synced"), b"kept")
                LocalFiles().create(Path("/data/unsynced"))
                try:
                    await trio.sleep(2)
                finally:
                    cleaned.append(True)

        host = await simulation.start_host("a", main)
        await trio.sleep(1)
        host.crash(power_loss=power_loss)
        await trio.sleep(60)
        assert not cleaned
        assert host.files.open(Path("/data/synced")).read(9, 0) == b"kept"
        survived.add("unsynced" in host.files.names(Path("/data")))

    run_simulation(test)
    assert survived == {True, not power_loss}


async def test_stop_signals_only_the_simulated_runtime(simulation):
    reasons = []

    async def main():
        async with open_runtime(RuntimeConfig()) as context:
            await trio.sleep_forever()
        reasons.append(context.runtime.report.reason)

    a, b = [await simulation.start_host(name, main) for name in "ab"]
    await a.stop()
    assert (reasons, a.state, b.state) == (["signal"], "down", "running")


async def test_cron_follows_the_wall_clock_of_each_host(simulation):
    fired = {}

    async def main(name):
        async def job():
            fired[name] = round(trio.current_time())

        await trio.sleep(1)
        await Schedule("job", job, Cron("30 0 * * *", "UTC")).run()

    _, fast = [await simulation.start_host(name, main, name) for name in ("exact", "fast")]
    fast.set_clock_skew(300)
    await trio.sleep(2000)
    assert fired == {"exact": 1800, "fast": 1500}


async def test_a_write_takes_effect_if_only_its_reply_is_lost(simulation):
    async with open_store("etcd://store:2379") as store:
        simulation.lose_store_replies(1)
        with pytest.raises(OutcomeUnknown):
            await store.put("applied", b"", lease=NO_LEASE)
        simulation.lose_store_replies(0)
        simulation.partition(["test"], ["store"])
        with pytest.raises(OutcomeUnknown):
            await store.put("dropped", b"", lease=NO_LEASE)
        simulation.heal()
        assert (await store.count("applied"), await store.count("dropped")) == (1, 0)


@pytest.mark.parametrize("url", ["etcd://store:2379", "postgresql://store/shop"])
async def test_a_store_outage_spares_sqlite(simulation, tmp_path, url):
    async with open_store(url) as remote, open_store(f"sqlite:{tmp_path}/state.db") as sqlite:
        simulation.stop_store()
        await sqlite.put("key", b"", lease=NO_LEASE)
        with pytest.raises(StoreUnavailable):
            await remote.get("key")
        simulation.start_store()
        assert await remote.get("key") is None
    assert not list(tmp_path.iterdir())


async def test_cancellation_repairs_random_faults(simulation):
    host = await simulation.start_host("a", echo, [])
    with trio.move_on_after(20):
        await simulation.inject_faults(100, interval=0.2)
    assert host.state == "running"
    await trio.sleep(1)
    await trio.open_tcp_stream("a", 7)


async def test_invalid_arguments_are_rejected(simulation):
    host = await simulation.start_host("a", trio.sleep_forever)
    with pytest.raises(InvalidSetting, match="already in use"):
        await simulation.start_host("a", trio.sleep_forever)
    with pytest.raises(InvalidSetting, match="Unknown hosts"):
        simulation.partition([host], ["typo"])
    with pytest.raises(InvalidSetting, match="two nonempty groups"):
        simulation.partition([host])
    with pytest.raises(InvalidSetting, match="kinds"):
        await simulation.inject_faults(1, kinds=["typo"])


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda simulation: simulation.inject_faults(1, hosts=["typo"]), r"Unknown hosts .*'typo'.* \['a'\]"),
        (lambda simulation: simulation.inject_faults(1, hosts=["store"]), "Unknown hosts"),
        (lambda simulation: simulation.inject_faults(1, hosts=[1]), r"hosts must be .*\(got \[1\]\)"),
        (lambda simulation: simulation.inject_faults(1, hosts=[]), "at least one host"),
        (lambda simulation: simulation.inject_faults(1, kinds=["kill", None]), "kinds must be"),
        (lambda simulation: simulation.inject_faults(1, kinds=3), "kinds must be"),
        (lambda simulation: simulation.inject_faults("1"), r"duration must be .*\(got '1'\)"),
        (lambda simulation: simulation.inject_faults(1, interval=None), "interval must be"),
        (lambda simulation: simulation.partition(["a"], [None]), "partition group must be"),
        (lambda simulation: simulation.partition("a", 1), "partition group must be"),
        (lambda simulation: simulation.set_latency("1"), "Latency must be"),
        (lambda simulation: simulation.lose_store_replies(None), "probability must be"),
        (lambda simulation: simulation.start_host(echo, []), "must be a host name"),
        (lambda simulation: simulation.start_host("b", echo, [], restart_on=[OSError]), "restart_on must be"),
    ],
)
async def test_an_argument_of_the_wrong_type_is_named(simulation, call, message):
    await simulation.start_host("a", trio.sleep_forever)
    with pytest.raises(InvalidSetting, match=message):
        await call(simulation)


def test_hosts_can_be_given_by_name_and_without_a_list():
    def faults(choose, kinds):
        async def test(simulation):
            await simulation.start_host("spared", trio.sleep_forever)
            target = await simulation.start_host("target", trio.sleep_forever)
            await simulation.inject_faults(60, hosts=choose(target), kinds=kinds, interval=2)

        return list(run_simulation(test, seeds=1, check_replay=False)[0].faults.values())

    expected = faults(lambda host: [host], ["kill"])
    assert expected
    assert all("kill target" in fault for fault in expected)
    for choose in (lambda host: [host.name], lambda host: host.name, lambda host: host):
        assert faults(choose, "kill") == expected


async def test_a_host_can_lose_one_store(simulation):
    async with open_store("etcd://store") as etcd, open_payloads("redis://store") as redis:
        simulation.partition("test", "store:redis")
        assert await etcd.get("key") is None
        with pytest.raises(StoreUnavailable):
            await redis.get(1, ["key"])


@pytest.mark.parametrize("url", ["sqlite:shop.db", "postgresql://store/shop"])
async def test_built_in_payload_store_shares_leases_and_takes_larger_values(simulation, url):
    value = bytes(2 * 1024**2)
    async with open_store(url) as store, open_payloads(store) as built_in, open_payloads(url) as by_url:
        lease = await store.grant(60)
        with pytest.raises(ValueTooLarge):
            await store.put("key", value, lease=lease.id)
        await built_in.put(lease.id, {"name": (value,)})
        assert by_url.uid == built_in.uid
        assert b"".join((await by_url.get(lease.id, ["name"]))["name"]) == value


async def write_to_a_store(observe):
    async with open_store("sqlite:shop.db") as store:
        observe(*[getattr(await store.get(key), "value", None) for key in "ab"])
        while True:
            value = b"%f" % trio.current_time()
            for key in "ab":
                await store.put(key, value, lease=NO_LEASE)
            await trio.sleep(1)


def append_to_two_files(observe):
    files = LocalFiles()
    opened = [(files.create if files.status(path) is None else partial(files.open, write=True))(path) for path in PATHS]
    observe(*[file.status().size for file in opened])
    for file in opened:
        file.append(b"x")


async def write_to_disk(observe):
    while True:
        append_to_two_files(observe)
        await trio.sleep(1)


async def write_to_disk_in_a_thread(observe):
    while True:
        await trio.to_thread.run_sync(append_to_two_files, observe)
        await trio.sleep(1)


async def write_to_a_socket(observe):
    async with await trio.open_tcp_stream("test", 7) as stream:
        while True:
            await stream.send_all(b"a")
            await stream.send_all(b"b")
            await trio.sleep(1)


PATHS = Path("/data/a"), Path("/data/b")


@pytest.mark.parametrize("main", [write_to_a_store, write_to_disk, write_to_disk_in_a_thread, write_to_a_socket])
def test_random_kills_strike_between_two_writes(main):
    async def test(simulation):
        torn = []

        def observe(first, second):
            if first != second:
                torn.append(first)

        async def receive(stream):
            data = b"".join([chunk async for chunk in stream])
            observe(data.count(b"a"), data.count(b"b"))

        async with trio.open_nursery() as nursery:
            await nursery.start(trio.serve_tcp, receive, 7)
            await simulation.start_host("a", main, observe)
            await simulation.inject_faults(60, kinds=["kill"])
            await trio.sleep(2)
            nursery.cancel_scope.cancel()
        assert not torn, "only one write took effect"

    with pytest.raises(SimulationFailed, match=r"(?s)only one write took effect.*kill a during I/O"):
        run_simulation(test, seeds=20)
