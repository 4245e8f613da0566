"""NATS JetStream through `nats-py`: a file-backed stream with one durable consumer. Protocol: see `_flow.py`."""

import asyncio
import json
import sys
import time
from typing import Any

import nats
from _flow import FlowStats, Job
from nats.errors import TimeoutError as FetchTimeout
from nats.js.api import AckPolicy, ConsumerConfig, StorageType, StreamConfig


class JetStreamEndpoint:
    """One producer or one consumer."""

    def __init__(self, job: Job, client: Any) -> None:
        self.job = job
        self.stats = FlowStats(1)
        self._client = client
        self._stream = client.jetstream(publish_async_max_pending=1_000_000)
        self._taking: asyncio.Task[None] | None = None

    async def open(self) -> None:
        """Create the stream and start fetching, if this is the consumer."""
        if self.job.role == "consumer":
            name = self.job.channel
            await self._stream.add_stream(StreamConfig(name=name, subjects=[name], storage=StorageType.FILE))
            config = ConsumerConfig(ack_policy=AckPolicy.EXPLICIT, max_ack_pending=100_000)
            reader = await self._stream.pull_subscribe(name, durable="readers", stream=name, config=config)
            self._taking = asyncio.create_task(self._take(reader))

    async def _take(self, reader: Any) -> None:
        while True:
            try:
                found = await reader.fetch(self.job.fetch_size, timeout=1)
            except FetchTimeout:
                continue
            for message in found:
                await message.ack()
            self.stats.got(0, [message.data for message in found], stamped=self.job.is_stamped)

    async def put(self, order: dict[str, float]) -> None:
        """Publish batches concurrently, waiting for all acknowledgments of each."""
        self.stats = FlowStats(1)
        batches = self.job.batches(order)

        async def produce() -> None:
            for batch in batches:
                await asyncio.sleep(self.job.pause)
                since = time.monotonic()
                sent = [await self._stream.publish_async(self.job.channel, body) for body in self.job.bodies(batch)]
                await asyncio.gather(*sent)
                self.stats.put(0, batch, since)

        await asyncio.gather(*(produce() for _ in range(self.job.calls)))

    async def close(self) -> None:
        """Disconnect. The consumer also deletes the stream."""
        if self._taking is not None:
            self._taking.cancel()
            await self._stream.delete_stream(self.job.channel)
        await self._client.close()


async def _serve_commands() -> None:
    side: JetStreamEndpoint | None = None
    while line := await asyncio.to_thread(sys.stdin.readline):
        order = json.loads(line)
        answer: dict[str, object] = {}
        do = order.pop("do")
        if do == "open":
            job = Job(**order)
            side = JetStreamEndpoint(job, await nats.connect(job.urls[0], pending_size=1 << 28))
            await side.open()
        elif side is None:
            answer["error"] = f"unexpected command {do!r}"
        elif do == "put":
            await side.put(order)
            answer = side.stats.answer()
        elif do == "got":
            answer = side.stats.answer()
        else:
            await side.close()
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    try:
        asyncio.run(_serve_commands())
    except Exception as error:
        print(json.dumps({"error": f"{type(error).__name__}: {error}"}), flush=True)
