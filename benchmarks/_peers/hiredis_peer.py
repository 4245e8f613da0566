"""Redis Streams through redis-py with hiredis, driven by the commands in `_flow.py`.

It uses the blocking client and sends all batches in flight as one pipeline, as Tenure's group commit does. That takes
less CPU time than a pipeline per batch, whether sequential, in threads or on asyncio. Entries are never deleted.
"""

import threading
import time
from itertools import islice

import redis
from _flow import FlowStats, Job, serve_blocking
from redis.utils import HIREDIS_AVAILABLE

GROUP = b"readers"


class Endpoint:
    """The producer or the consumer of one stream."""

    def __init__(self, job: Job) -> None:
        if not HIREDIS_AVAILABLE:
            raise RuntimeError("redis-py cannot use the installed hiredis")
        self._job = job
        self._client = redis.Redis.from_url(job.urls[0], protocol=2, single_connection_client=True)
        self._stopping = threading.Event()
        self._consumer = threading.Thread(target=self._consume, daemon=True)
        self.stats = FlowStats(1)
        if job.role == "consumer":
            self._client.xgroup_create(job.channel, GROUP, id="0", mkstream=True)
            self._consumer.start()

    def _consume(self) -> None:
        client, job = self._client, self._job
        while not self._stopping.is_set():
            for _, entries in client.xreadgroup(GROUP, b"1", {job.channel: b">"}, count=job.fetch_size, block=200):
                client.xack(job.channel, GROUP, *[entry_id for entry_id, _ in entries])
                self.stats.got(0, [fields[b"body"] for _, fields in entries], stamped=job.is_stamped)

    def put(self, command: dict[str, float]) -> None:
        """Add entries, with `calls` batches in flight."""
        job, pipeline = self._job, self._client.pipeline(transaction=False)
        batches = job.batches(command)
        self.stats = FlowStats(1)
        while count := sum(islice(batches, job.calls)):
            started = time.monotonic()
            for body in job.bodies(count):
                pipeline.xadd(job.channel, {b"body": body})
            pipeline.execute()
            self.stats.put(0, count, started)

    def close(self) -> None:
        """Disconnect. The consumer also deletes the stream."""
        self._stopping.set()
        if self._consumer.is_alive():
            self._consumer.join()
            self._client.delete(self._job.channel)
        self._client.close()


if __name__ == "__main__":
    serve_blocking(Endpoint)
