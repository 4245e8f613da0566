"""Frames of several megabytes between processes: what the benchmark of them records, and what they cost."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

import pytest

from actors.mq import open_kv_client
from benchmarks._common._harness import CaseFailed, interleave
from benchmarks._peers._flow import Job
from benchmarks.channels import _cases
from benchmarks.channels._engines import Channel
from benchmarks.channels._servers import servers
from benchmarks.channels._tables import flow_lines, flows
from benchmarks.channels._traffic import WorkerPool
from leases import MemoryStore

if TYPE_CHECKING:
    from collections.abc import Iterator

    from benchmarks.channels._servers import Servers

CONSUMERS: Final = (1, 2, 4, 8)
SMALL: Final = 256 * 1024
"""Bytes of a frame here: they are stored and fetched as the large ones are, in less time."""


@pytest.fixture
def running_servers() -> Iterator[Servers]:
    """An etcd, and two Redis; skips the test where there are none."""
    try:
        with servers() as found:
            yield found
    except CaseFailed as missing:
        pytest.skip(str(missing))


@pytest.mark.slow
@pytest.mark.row("channels:A118")
def test_throughput_is_recorded_for_each_number_of_consumers_as_bytes_and_as_arrays(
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
    for name, (sample,) in results.samples.items():  # each came, once, and every producer has put its part
        assert {key: sample.extra[key] for key in ("failed", "twice")} == {"failed": 0, "twice": 0}, name

    recorded = flows(results, _cases.sizes_of(list(results.samples)))
    assert set(recorded) == set(wanted)
    said = "\n".join(flow_lines(recorded))
    for name, flow in recorded.items():
        assert flow["megabytes"] == pytest.approx(flow["messages"] * SMALL / 1e6)
        assert flow["messages"] > 0
        assert name in said


async def test_an_array_of_the_benchmark_travels_as_one() -> None:
    body = bytes(range(256)) * 1024
    job = Job("producer", "frames", size=len(body))
    async with open_kv_client() as client, client.consumer("frames", ttl=job.ttl, capacity=job.capacity) as frames:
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


async def test_large_frames_that_are_put_together_share_a_transaction(autojump_clock: object) -> None:
    store = MemoryStore()
    async with open_kv_client(store) as client, client.producer("frames") as producer:
        await producer.put_many([bytes(1024**2)] * 10)
        page = await store.range("", limit=1000)
        assert sum("/log/" in item.key for item in page.items) == 1
