"""The benchmark of multi-megabyte frames between processes."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import pytest

from actors.mq import open_channels
from benchmarks._common._harness import CaseFailed, interleave
from benchmarks._peers._flow import Job
from benchmarks.channels import _cases
from benchmarks.channels._engines import Channel
from benchmarks.channels._servers import Servers, servers
from benchmarks.channels._tables import flow_lines, flows
from benchmarks.channels._traffic import WorkerPool
from leases import MemoryStore
from tests._missing import skip_or_fail

CONSUMERS: Final = (1, 2, 4, 8)
SMALL: Final = 256 * 1024
"""The frame size in bytes: small enough to be fast, but on the same code path as large frames."""


@pytest.fixture
def running_servers() -> Iterator[Servers]:
    """Start one etcd and two Redis servers, or skip the test."""
    try:
        with servers() as found:
            yield found
    except CaseFailed as missing:
        skip_or_fail(str(missing))


@pytest.mark.slow
@pytest.mark.row("channels:A118")
def test_benchmark_records_each_consumer_count_and_payload_kind(
    running_servers: Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert (_cases.FRAMES, _cases.VIDEO) == (7 * 1024**2, 4_816_896)
    monkeypatch.setattr(_cases, "FRAMES", SMALL)
    monkeypatch.setattr(_cases, "VIDEO", SMALL)
    with WorkerPool() as crew:
        cases = _cases.large_cases(running_servers, crew, quick=False, scale=0.125)
        results = interleave(cases, 1)
    assert results.failed == {}

    numbers = {f"memory.7M.{consumers}": 8 for consumers in CONSUMERS} | {"memory.4.8MB": 32}
    wanted = {f"{name}.{kind}": n for name, n in numbers.items() for kind in ("bytes", "arrays")}
    assert {name: sample.n for name, (sample,) in results.samples.items()} == wanted
    for name, (sample,) in results.samples.items():  # no loss, no duplicates, and no idle producer
        assert {key: sample.extra[key] for key in ("failed", "twice")} == {"failed": 0, "twice": 0}, name

    recorded = flows(results, _cases.sizes_of(list(results.samples)))
    assert set(recorded) == set(wanted)
    said = "\n".join(flow_lines(recorded))
    for name, flow in recorded.items():
        assert flow["megabytes"] == pytest.approx(flow["messages"] * SMALL / 1e6)
        assert flow["messages"] > 0
        assert name in said


async def test_benchmark_array_is_delivered_as_an_array() -> None:
    body = bytes(range(256)) * 1024
    job = Job("producer", "frames", size=len(body))
    async with (
        open_channels("embedded:") as client,
        client.consumer("frames", ttl=job.ttl, capacity=job.capacity) as frames,
    ):
        for arrays in (False, True):
            async with Channel(client, replace(job, arrays=arrays)).producer() as put:
                await put([body])
            message = await frames.get()
            if not arrays:
                assert message.payload == body
                continue
            assert isinstance(message.payload, dict)
            found = message.payload["frames"]
            assert isinstance(found, memoryview)
            assert (found.format, found.shape, found.tobytes()) == ("H", (len(body) // 1024, 512), body)


async def test_batched_large_frames_share_a_transaction(autojump_clock: object) -> None:
    store = MemoryStore()
    async with open_channels(store) as client, client.producer("frames") as producer:
        await producer.put_many([bytes(1024**2)] * 10)
        page = await store.range("", limit=1000)
        assert sum("/log/" in item.key for item in page.items) == 1
