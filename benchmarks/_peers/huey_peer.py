"""huey's SQLite storage with fsync on, driven by the commands in `_flow.py`.

Producers are threads that share one storage object, as in a threaded web server. The consumer polls every millisecond,
which is much more often than huey's own consumer does.
"""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

from _flow import FlowStats, Job, serve_blocking
from huey.storage import SqliteStorage

POLL_SECONDS = 0.001


class Endpoint:
    """The producers or the consumer of one queue."""

    def __init__(self, job: Job) -> None:
        self.stats = FlowStats(job.members)
        self._job = job
        self._storage = SqliteStorage(job.channel, filename=job.urls[0], fsync=True, timeout=60)
        self._stopping = threading.Event()
        self._consumer = threading.Thread(target=self._consume, daemon=True)
        if job.role == "consumer":
            self._consumer.start()

    def _consume(self) -> None:
        while not self._stopping.is_set():
            body = self._storage.dequeue()
            if body is None:
                time.sleep(POLL_SECONDS)
            else:
                self.stats.got(0, [body], stamped=self._job.is_stamped)

    def put(self, command: dict[str, float]) -> None:
        """Enqueue jobs one at a time from each producer."""
        job = self._job
        self.stats = FlowStats(job.members)

        def produce(member: int) -> None:
            for _ in job.batches(command):
                if job.pause:
                    time.sleep(job.pause)
                started = time.monotonic()
                self._storage.enqueue(job.bodies(1)[0])
                self.stats.put(member, 1, started)

        with ThreadPoolExecutor(job.members) as threads:
            list(threads.map(produce, range(job.members)))

    def close(self) -> None:
        """Stop consuming and close the file."""
        self._stopping.set()
        if self._consumer.is_alive():
            self._consumer.join()
        self._storage.close()


if __name__ == "__main__":
    serve_blocking(Endpoint)
