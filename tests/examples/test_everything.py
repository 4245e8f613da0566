"""`examples.everything`: each of its six components crashes under load, and its checks detect a loss."""

from __future__ import annotations

import json
import re
import signal
import socket
from http.client import HTTPConnection
from pathlib import Path

import pytest
import trio
from trio.testing import memory_stream_pair

from actors import StartFailed, open_system
from actors.mq import open_channels
from actors.testing import open_test_system
from actors.tubes import Connect, GetAddresses, TubeClient, TubeServer, TubeSettings
from examples import everything
from leases import MemoryPayloads
from lifecycle import LocalFiles, RuntimeConfig, leaves, open_runtime, read_envelope
from tests._subprocess import TIMEOUT, Child
from tests.examples.programs import python

CRASHED = [
    "/shop/keepalive",
    "/shop/writer",
    "/shop/tubes",
    "/kv producing/ProducerActor-1",
    "/kv consuming/ConsumerActor-1",
    "/shop/intake",
]


def test_no_order_is_lost_when_each_of_six_components_crashes() -> None:
    status, output, errors = python("-m", "examples.everything", "--seconds", "1.5")
    assert (status, errors) == (0, "")
    assert re.findall(r"crashed and recovered: (.+?), \w+: Injected crash", output) == CRASHED
    assert "the restarted keepalive renewed the lease\n" in output
    ((accepted, stored),) = re.findall(r"^(\d+) orders accepted, (\d+) on disk, 0 lost$", output, re.MULTILINE)
    assert int(accepted) == int(stored) > 30
    assert "shutdown of shop: healthy, completed in " in output


@pytest.mark.system
async def test_check_fails_if_the_tube_server_has_no_log(tmp_path, monkeypatch, capsys) -> None:
    crash_and_recover = everything.crash_and_recover

    async def then_be_impatient(shop, crashes, body):
        await crash_and_recover(shop, crashes, "TubeServer")
        actor = await crash_and_recover(shop, crashes, body)
        monkeypatch.setattr(everything, "PATIENCE", everything.TTL)  # enough for a renewal
        return actor

    monkeypatch.setattr(everything, "TubeSettings", lambda directory: TubeSettings())
    monkeypatch.setattr(everything, "COMPONENTS", {"lease keepalive": "LeaseKeepalive"})
    monkeypatch.setattr(everything, "crash_and_recover", then_be_impatient)
    with pytest.raises((AssertionError, ExceptionGroup)) as caught:
        async with open_runtime(RuntimeConfig(signals=False)) as context:
            await everything.open_shop(context, 0, None, tmp_path)
    assert "These orders were lost" in str(leaves(caught.value))
    assert re.search(r" on disk, [1-9]\d* lost", capsys.readouterr().out)


@pytest.mark.system
async def test_shutdown_under_load_leaves_each_order_on_disk_or_queued(tmp_path, monkeypatch) -> None:
    shops, payloads, record = [], MemoryPayloads(), everything.Shop.record

    async def record_slowly(shop, message):  # slower than the intake, so that the channel has a backlog
        shops.append(shop)
        await trio.sleep_until((trio.current_time() // 0.5 + 1) * 0.5)  # The handlers then write at the same time.
        await record(shop, message)

    monkeypatch.setattr(everything.Shop, "record", record_slowly)
    monkeypatch.setattr(everything, "MemoryPayloads", lambda: payloads)
    async with open_runtime(RuntimeConfig(signals=False)) as context:
        await everything.open_shop(context, 0, None, tmp_path)
    shop = shops[0]
    assert shop.system.report.is_healthy()

    async with open_test_system() as system:
        server = await system.spawn(lambda: TubeServer(TubeSettings(directory=tmp_path / "tubes")))
        ours, theirs = memory_stream_pair()
        await server.ask(Connect(theirs))
        async with TubeClient(ours) as tubes:
            await tubes.kick(10_000)
            stats = await tubes.stats()
            in_tube = {int((await tubes.reserve(timeout=5)).body) for _ in range(stats["current-jobs-ready"])}
    in_channel = set()
    missing = set(range(1, shop.accepted + 1)) - in_tube
    recorded = everything.Done.from_json(read_envelope(LocalFiles(), tmp_path / "done")[1])
    assert recorded == shop.done
    missing = {order for order in missing if order not in recorded}
    async with open_channels(shop.store, payload=payloads) as client, client.consumer("orders") as orders:
        with trio.fail_after(TIMEOUT):
            while missing - in_channel:
                message = await orders.get()
                in_channel.add(message.decode(int))
                await message.ack()
    assert in_tube or in_channel, "expected a backlog at shutdown"


@pytest.mark.system
@pytest.mark.parametrize("recoveries", [0, 2, 3])
def test_sigint_during_the_crashes_ends_healthy(recoveries) -> None:
    with Child("-m", "examples.everything", "--seconds", "1000") as process:
        for _ in range(1 + recoveries):
            process.read_line()
        process.signal(signal.SIGINT)
        status, output, errors = process.finish()
    assert (status, errors) == (0, "")
    assert "shutdown of shop: healthy" in output


def test_dashboard_shows_the_actors_until_sigint() -> None:
    with Child("-m", "examples.everything", "--dashboard") as process:
        assert "the shop is open" in process.read_line()
        port = int(process.read_line().removeprefix("the dashboard is at http://127.0.0.1:"))
        assert "lease keepalive crashed and recovered" in process.read_line()
        connection = HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
        connection.request("GET", "/actor.json?path=/shop/keepalive")
        actor = json.load(connection.getresponse())
        connection.close()
        assert "InjectedCrash" in str(actor)
        process.signal(signal.SIGINT)
        status, output, errors = process.finish()
    assert (status, errors) == (0, "")
    assert sorted(re.findall(r"── ([\w ]+)  drained, ", output)) == [
        "dashboard",
        "kv consuming",
        "kv producing",
        "shop",
    ]


# ---------------------------------------------------------------- server restarts


async def test_failed_or_cancelled_start_releases_the_data_directory(tmp_path: Path) -> None:
    def server(*addresses: tuple[str, int]) -> TubeServer:
        return TubeServer(TubeSettings(slots=4, directory=tmp_path), listen=[("127.0.0.1", 0), *addresses])

    async with open_system() as system:
        with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(StartFailed, match="in use"):
            await system.spawn(lambda: server(taken.getsockname()))
        for milliseconds in range(0, 40, 2):  # cancel at different stages of startup
            with trio.move_on_after(milliseconds / 1000):
                started = await system.spawn(server)
                with trio.CancelScope(shield=True):  # A cancelled stop() returns while the server is still stopping.
                    await started.stop()
        assert await (await system.spawn(server)).ask(GetAddresses())
    assert system.report.is_healthy()
