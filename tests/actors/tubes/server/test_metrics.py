"""`TubeMetrics` against running and unavailable servers."""

from pathlib import Path

import pytest
import trio
from prometheus_client import generate_latest

from actors import ActorError, Ref, System
from actors.testing import eventually
from actors.tubes import GetAddresses, TubeClient, TubeMetrics, TubeServer, TubeSettings, TubeSettingsInvalid, _metrics
from lifecycle._metrics._label_limit import REST
from tests._prometheus import Numbers, numbers_of


def parsed(metrics: TubeMetrics) -> Numbers:
    text = metrics.page()[2]
    assert text == generate_latest(metrics)  # type: ignore[arg-type]  # it only calls `collect`
    return numbers_of(text, "tenure_tubes_", server=metrics._server)


async def put(address: str, *tubes: str) -> TubeClient:
    """Put a job into each tube and return the client."""
    client = TubeClient(await trio.open_unix_socket(address.removeprefix("unix:")))
    for tube in tubes:
        await client.use(tube)
        await client.put(b"x")
    return client


async def test_metrics_match_server_stats(
    actor_system: System, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_metrics, "MAX_NAMES", 3)
    server: Ref[GetAddresses] = await actor_system.spawn(
        lambda: TubeServer(TubeSettings(directory=None), listen=[(f"unix:{tmp_path}/tubes", 0)])
    )
    (address,) = await server.ask(GetAddresses())
    metrics = TubeMetrics(address)
    assert parsed(metrics) == {("up",): 0}
    async with trio.open_nursery() as nursery, await put(address, "a", "b", "a", "c", "d") as client:
        await client.watch("a")
        await client.reserve()
        nursery.start_soon(metrics.run, 0.05)
        await eventually(lambda: parsed(metrics).get(("up",)) == 1)
        found = parsed(metrics)
        ready = {labels[0]: count for (name, *labels), count in found.items() if name == "jobs" and "ready" in labels}
        assert {tube: found["jobs", "ready", tube] for tube in ("default", "a", "b", REST)} == {
            "default": 0, "a": 1, "b": 1, REST: 2,
        }  # fmt: skip
        assert ready
        assert found["jobs", "reserved", "a"] == 1
        assert [found["put_jobs_total", tube] for tube in ("a", "b", REST)] == [2, 1, 2]
        assert found["commands_total", "put"] == 5
        assert found["connections",] == 2
        assert found["clients", "worker"] == 1
        await server.stop()
        await eventually(lambda: parsed(metrics) == {("up",): 0})
        server = await actor_system.spawn(lambda: TubeServer(TubeSettings(directory=None), listen=[(address, 0)]))
        await eventually(lambda: parsed(metrics).get(("up",)) == 1)
        assert parsed(metrics)["commands_total", "put"] == 5  # a counter never goes down
        nursery.cancel_scope.cancel()


async def test_server_with_invalid_replies_counts_as_down() -> None:
    async def answer(stream: trio.SocketStream) -> None:
        async with stream:
            asked.append(await stream.receive_some(100))
            await stream.send_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    asked: list[bytes | bytearray] = []
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.serve_listeners, answer, [listener])
        metrics = TubeMetrics(f"127.0.0.1:{listener.socket.getsockname()[1]}")
        nursery.start_soon(metrics.run, 0.02)
        await eventually(lambda: len(asked) > 2)  # it is asked again
        assert parsed(metrics) == {("up",): 0}
        nursery.cancel_scope.cancel()


async def test_invalid_arguments_are_refused() -> None:
    for server in ("", "localhost", "localhost:", ":1", "localhost:x"):
        with pytest.raises(TubeSettingsInvalid, match="server must be"):
            TubeMetrics(server)
    with pytest.raises(TubeSettingsInvalid, match="every"):
        await TubeMetrics("[::1]:1").run(0)
    assert not issubclass(TubeSettingsInvalid, ActorError)
