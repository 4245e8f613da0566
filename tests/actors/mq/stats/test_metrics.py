"""Channel metrics: valid output, bounded labels, monotonic counters and correct values."""

import sys

import pytest
import trio
import trio.testing
from prometheus_client import CollectorRegistry, generate_latest

from actors._queue_metrics import EVENTS, METRICS
from actors.mq import ChannelClient, ChannelMetrics, Producer, open_channels
from actors.mq._payload._codec import pack
from leases import MemoryPayloads, MemoryStore
from lifecycle import MetricsUnavailable
from lifecycle._metrics._label_limit import MAX_NAMES, REST
from tests._prometheus import Numbers, numbers_of


def parsed(metrics: ChannelMetrics) -> Numbers:
    return numbers_of(metrics.render()[1], "tenure_channels_")


@pytest.mark.row("channels:A111")
async def test_metrics_match_reference_counts(
    autojump_clock: trio.testing.MockClock,
) -> None:
    size = pack(b"12345", None).size
    async with (
        open_channels("embedded:") as kv,
        kv.producer("jobs", max_deliveries=1) as jobs,
        kv.consumer("jobs") as reader,
    ):
        metrics = ChannelMetrics(kv)
        for _ in range(100):
            await jobs.put(b"12345")
        await trio.sleep(20)
        messages = [await reader.get() for _ in range(60)]
        for message in messages[:50]:
            await message.ack()
        await messages[50].nack()
        await reader.flush()
        await trio.sleep(10)
        found = parsed(metrics)
        events = {event: found["messages_total", "jobs", event] for event in EVENTS}
        assert events == {"put": 100, "got": 60, "done": 50, "failed": 1, "expired": 0, "dead": 1}
        assert found["put_bytes_total", "jobs"] == 100 * size
        assert found["waiting", "jobs"] == 0
        metrics.show(await kv.channels())
        found = parsed(metrics)
        for view in ("client", "store"):
            assert found["backlog", "jobs", view] == 49
            assert found["backlog_bytes", "jobs", view] == 49 * size
            assert found["oldest_seconds", "jobs", view] == pytest.approx(30, abs=1)
            assert found["in_hand", "jobs", view] == 9
            assert found["members", "jobs", "producer", view] == 1
            assert found["members", "jobs", "consumer", view] == 1
        assert found["dead_letters", "jobs"] == 1
        async with kv.consumer("jobs", dead_letters=True) as dead:
            await (await dead.get()).ack()
            assert parsed(metrics)["messages_total", "jobs", "got"] == 60  # the earlier count is kept


async def test_counters_survive_endpoint_close(autojump_clock: trio.testing.MockClock) -> None:
    async with open_channels("embedded:") as kv:
        metrics = ChannelMetrics(kv)
        for turn in range(1, 4):
            async with kv.producer("jobs") as jobs, kv.consumer("jobs") as reader:
                await jobs.put(b"x")
                await (await reader.get()).ack()
                assert parsed(metrics)["members", "jobs", "producer", "client"] == 1
            found = parsed(metrics)
            assert [found["messages_total", "jobs", event] for event in ("put", "got", "done")] == [turn] * 3
            assert found["members", "jobs", "producer", "client"] == 0
            assert found["members", "jobs", "consumer", "client"] == 0


async def test_garbage_collected_producer_keeps_its_counts(autojump_clock: trio.testing.MockClock) -> None:
    async def put_and_forget(kv: ChannelClient) -> None:
        producer: Producer = await kv.open_producer("jobs")
        await producer.put(b"x")

    async with open_channels("embedded:") as kv:
        await put_and_forget(kv)
        await trio.sleep(5)
        found = parsed(ChannelMetrics(kv))
    assert found["messages_total", "jobs", "put"] == 1
    assert found["members", "jobs", "producer", "client"] == 0


@pytest.mark.system
async def test_channel_label_cardinality_is_bounded(autojump_clock: trio.testing.MockClock) -> None:
    store, payloads = MemoryStore(), MemoryPayloads()
    more = 5
    async with open_channels(store, payload=payloads) as kv:
        metrics = ChannelMetrics(kv)
        for number in range(MAX_NAMES + more):
            async with kv.producer(f"channel {number}") as producer:
                await producer.put(b"x")
        metrics.show(await kv.channels())
        found = parsed(metrics)
    assert {labels[0] for _, *labels in found} == {f"channel {n}" for n in range(MAX_NAMES)} | {REST}
    assert found["messages_total", "channel 7", "put"] == 1
    assert found["messages_total", REST, "put"] == more
    assert found["backlog", REST, "store"] == more


async def test_show_replaces_the_previous_snapshots(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_channels("embedded:") as kv, kv.producer("jobs") as jobs:
        metrics = ChannelMetrics(kv)
        for count in (1, 2):
            await jobs.put(b"x")
            metrics.show(await kv.channels())
            assert parsed(metrics)["backlog", "jobs", "store"] == count
        metrics.show([])
        assert ("backlog", "jobs", "store") not in parsed(metrics)


async def test_metrics_can_be_collected_from_another_thread() -> None:
    registry = CollectorRegistry(auto_describe=True)
    async with open_channels("embedded:") as kv, kv.producer("jobs") as jobs:
        metrics = ChannelMetrics(kv)
        registry.register(metrics)
        await jobs.put(b"x")
        text = await trio.to_thread.run_sync(generate_latest, registry)
        assert b'tenure_channels_messages_total{channel="jobs",event="put"} 1.0' in text
        assert metrics.page()[0] == 200
    assert {family.name for family in metrics.describe()} == {metric.name for metric in METRICS}


def test_metrics_are_empty_after_the_run() -> None:
    async def main() -> ChannelMetrics:
        async with open_channels("embedded:") as kv:
            return ChannelMetrics(kv)

    assert list(trio.run(main).collect()) == []


async def test_without_prometheus_the_error_names_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "prometheus_client", None)
    async with open_channels("embedded:") as kv:
        with pytest.raises(MetricsUnavailable):
            ChannelMetrics(kv)


@pytest.mark.parametrize("is_batch", [False, True])
@pytest.mark.parametrize("delayed", [1, 1500])
async def test_a_message_ages_a_channel_only_once_it_is_due(autojump_clock, is_batch, delayed):
    async def ages():
        await reader.flush()
        found = (await kv.channel("jobs")).oldest, *(feed.oldest for feed in reader.snapshot().feeds)
        return [age and round(age) for age in found]

    async with open_channels("embedded:") as kv, kv.producer("jobs") as jobs, kv.consumer("jobs") as reader:
        async with trio.open_nursery() as nursery:
            for delay in [1000] * delayed + [0]:
                nursery.start_soon(lambda delay=delay: jobs.put(b"x", delay=delay))
                if not is_batch:
                    await trio.sleep(0.0001)
        await trio.sleep(100)
        assert await ages() == [100, 100]
        await (await reader.get()).nack(500)
        await trio.sleep(100)
        assert await ages() == [None, None]
        await trio.sleep(420)
        assert await ages() == [20, 20]
        await (await reader.get()).ack()
        await trio.sleep(410)
        assert await ages() == [30, 30]
