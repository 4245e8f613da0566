"""Node metrics accumulate across reconnects."""

import trio
from prometheus_client import generate_latest
from trio.testing import MockClock

from actors.node import NodeMetrics
from tests._prometheus import Numbers, numbers_of

from ._pair import Ask, Recorder, Slowly, open_pair


def parsed(metrics: NodeMetrics) -> Numbers:
    text = metrics.page()[2]
    assert text == generate_latest(metrics)  # type: ignore[arg-type]  # it only calls `collect`
    return numbers_of(text, "tenure_", node="a")


async def test_link_counters_survive_reconnect(autojump_clock: MockClock) -> None:
    async with open_pair() as pair:
        metrics = NodeMetrics(pair.a)
        pair.b.export(await pair.there.spawn(Recorder, []), "recorder")
        ref = await pair.find("recorder", Recorder)
        for n in range(10):
            assert await ref.ask(Ask(n)) == n
        await trio.sleep(10)  # some heartbeats
        found = parsed(metrics)
        assert (found["links_up", "b"], found["links_opened_total", "b"], found["nodes_running",]) == (1, 1, 1)
        assert found["nodes_refs", "b"] == 1
        assert found["links_frames_total", "sent", "b"] >= 10
        assert found["links_bytes_total", "received", "b"] > 200
        assert found["links_round_trip_seconds", "b"] >= 0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ref.ask, Slowly(1))
            await trio.sleep(0.5)
            assert parsed(metrics)["nodes_requests", "sent", "b"] == 1
        before = parsed(metrics)
        pair.cable.cut()
        await trio.sleep(0.1)
        while_cut = parsed(metrics)
        assert while_cut["links_up", "b"] == 0
        pair.cable.plug()
        await pair.a.wait_for("b")
        found = parsed(metrics)
        assert (found["links_up", "b"], found["links_opened_total", "b"]) == (1, 2)
        for numbers, earlier in ((while_cut, before), (found, while_cut)):
            assert all(numbers[series] >= value for series, value in earlier.items() if series[0].endswith("_total"))
        assert found["links_bytes_total", "sent", "b"] > before["links_bytes_total", "sent", "b"]
