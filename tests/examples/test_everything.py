"""`examples.everything`: each of its six components crashes under load, and its checks detect a loss."""

import json
import re
import signal
import socket
from http.client import HTTPConnection
from pathlib import Path

import pytest
import trio

from actors import ActorStopped, StartFailed, open_system
from actors.mq import ChannelClosed
from actors.testing import eventually
from actors.tubes import GetAddresses, TubeServer, TubeSettings
from examples import everything
from lifecycle import RuntimeConfig, leaves, open_runtime
from tests._subprocess import TIMEOUT, Child
from tests.examples.programs import example

CRASHED = [
    "/shop/keepalive",
    "/shop/writer",
    "/shop/tubes",
    "/kv producing/ProducerActor-1",
    "/kv consuming/ConsumerActor-1",
    "/shop/intake",
]


def final_counts(output):
    pattern = r"(\d+) orders accepted: (\d+) in the file, (\d+) still queued, (\d+) lost"
    return map(int, re.fullmatch(pattern, output.splitlines()[-1]).groups())


def test_no_order_is_lost_when_each_of_six_components_crashes() -> None:
    status, output, errors = example("-m", "examples.everything", "--seconds", "1.5")
    assert (status, errors) == (0, "")
    assert re.findall(r"crashed and recovered: (.+?), \w+: Injected crash", output) == CRASHED
    assert "the restarted keepalive renewed the lease\n" in output
    assert "\n0 orders were lost in the crashes\n" in output
    accepted, stored, queued, lost = final_counts(output)
    assert (stored + queued, lost) == (accepted, 0)
    assert stored > 30
    assert "shutdown of shop: healthy, completed in " in output


@pytest.mark.actor_system(unread_failures=ChannelClosed)  # The failed check closes the producer under running jobs.
@pytest.mark.system
async def test_check_fails_if_the_tube_server_has_no_log(tmp_path, monkeypatch, capsys) -> None:
    crash_and_recover = everything.crash_and_recover

    async def then_be_impatient(shop, crashes, body):
        await crash_and_recover(shop, crashes, "TubeServer")
        actor = await crash_and_recover(shop, crashes, body)
        monkeypatch.setattr(everything, "PATIENCE", everything.TTL)  # enough for a renewal
        return actor

    monkeypatch.setattr(everything, "TubeSettings", lambda directory: TubeSettings(directory=None))
    monkeypatch.setattr(everything, "COMPONENTS", {"lease keepalive": "LeaseKeepalive"})
    monkeypatch.setattr(everything, "crash_and_recover", then_be_impatient)
    with pytest.raises((AssertionError, ExceptionGroup)) as caught:
        async with open_runtime(RuntimeConfig(signals=False)) as context:
            await everything.open_shop(context, 0, None, tmp_path)
    assert "These orders were lost" in str(leaves(caught.value))
    assert re.search(r"[1-9]\d* orders were lost in the crashes", capsys.readouterr().out)


@pytest.mark.actor_system(unread_failures=RuntimeError)
@pytest.mark.system
async def test_shutdown_under_load_leaves_each_order_on_disk_or_queued(tmp_path, monkeypatch, capsys) -> None:
    shops, record = [], everything.Shop.record

    async def record_slowly(shop, message):  # slower than the intake, so that the channel has a backlog
        shops.append(shop)
        await trio.sleep_until((trio.current_time() // 0.5 + 1) * 0.5)  # The handlers then write at the same time.
        await record(shop, message)

    monkeypatch.setattr(everything.Shop, "record", record_slowly)
    async with open_runtime(RuntimeConfig(signals=False)) as context:
        await everything.open_shop(context, 0, None, tmp_path)
    shop = shops[0]
    assert shop.system.report.is_healthy()
    assert await shop.recorded() == shop.done
    _, _, queued, lost = final_counts(capsys.readouterr().out)
    assert queued > lost == 0


@pytest.mark.system
@pytest.mark.parametrize("share_of_timeout", [0.6, 100])
def test_sigterm_with_a_slow_consumer_loses_no_order(share_of_timeout) -> None:
    longest_delay = str(share_of_timeout * everything.SHUTDOWN_TIMEOUT)
    _, output, errors = example("-m", "tests.examples._slow_shop", longest_delay)
    assert errors == ""
    accepted, stored, queued, lost = final_counts(output)
    assert (stored + queued, lost) == (accepted, 0)
    assert queued > 8 - output.count("wrote in-flight order")


async def test_final_check_fails_if_the_consumer_drops_orders(tmp_path, monkeypatch, capsys) -> None:
    dropped = []

    async def drop(shop, message):
        dropped.append(message.decode(int))

    monkeypatch.setattr(everything.Shop, "record", drop)
    monkeypatch.setattr(everything, "crash_all", lambda *_: eventually(lambda: dropped, within=TIMEOUT))
    with pytest.raises(AssertionError, match=r"These orders were lost: \[1"):
        async with open_runtime(RuntimeConfig(signals=False)) as context:
            await everything.open_shop(context, 0, None, tmp_path)
    _, stored, _, lost = final_counts(capsys.readouterr().out)
    assert (stored, lost) == (0, len(dropped))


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


@pytest.mark.system
def test_dashboard_shows_the_actors_until_sigint() -> None:
    with Child("-m", "examples.everything", "--dashboard") as process:
        assert "the shop is open" in process.read_line()
        port, token = process.read_line().removeprefix("the dashboard is at http://127.0.0.1:").split("/#token=")
        assert "lease keepalive crashed and recovered" in process.read_line()
        connection = HTTPConnection("127.0.0.1", int(port), timeout=TIMEOUT)
        connection.request("GET", "/actor.json?path=/shop/keepalive", headers={"Tenure-Token": token.strip()})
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


# -- server restarts


@pytest.mark.actor_system(unread_failures=ActorStopped)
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
