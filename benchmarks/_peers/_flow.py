"""The control protocol and statistics of channel benchmark workers.

Peers import this module, so it uses only the standard library. Each command and each reply is one line of JSON:

    {"do": "open", ...}            join a channel; the fields are those of `Job`
    {"do": "put", "n": 1000}       put n messages, or for {"seconds": 5}; reply when done
    {"do": "got"}                  reply with the statistics so far
    {"do": "close"}                close gracefully; reply with the time at which closing started
    {"do": "who"}                  reply with the process id
"""

import json
import struct
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from math import ceil
from typing import Any

_STAMP = struct.Struct("d")


@dataclass
class Job:
    """The configuration of one worker process.

    It hosts `members` producers or consumers. Each producer keeps `calls` puts of `batch` messages in flight, and
    sleeps `pause` seconds before each put.
    """

    role: str
    channel: str
    size: int
    batch: int = 1
    members: int = 1
    calls: int = 8
    most: int = 0
    """Maximum messages per fetch. 0 means eight batches."""
    pause: float = 0.0
    arrays: bool = False
    keep: bool = False
    """Whether consumers leave messages unacknowledged."""
    flush: bool = False
    """Whether Tenure's consumers wait for their acks to be durable before the next fetch."""
    ttl: int = 60
    capacity: int = 65_536
    engine: str = ""
    urls: list[str] = field(default_factory=list)

    @property
    def fetch_size(self) -> int:
        """The number of messages that a consumer requests per fetch."""
        return self.most or 8 * self.batch

    @property
    def is_stamped(self) -> bool:
        """Whether messages carry a timestamp. Under full load, latency would only reflect the queue length."""
        return self.pause > 0

    def bodies(self, batch: int) -> list[bytes]:
        """Build the message bodies for one put."""
        if not self.is_stamped:
            return [b"x" * self.size] * batch
        return [_STAMP.pack(time.monotonic()).ljust(self.size, b"x") for _ in range(batch)]

    def batches(self, order: dict[str, float]) -> Iterator[int]:
        """Yield one producer's batch sizes, for its share of `n` messages or until `seconds` have elapsed."""
        if "seconds" in order:
            end = time.monotonic() + order["seconds"]
            while time.monotonic() < end:
                yield self.batch
        else:
            left = int(order["n"]) // self.members
            while left > 0:
                yield min(self.batch, left)
                left -= self.batch


class FlowStats:
    """Message counts per member, and latencies, for one process."""

    def __init__(self, members: int) -> None:
        self.counts = [0] * members
        self.seconds: list[float] = []
        self.failures: list[str] = []
        self.first = time.monotonic()
        self.last = self.first
        self._cpu = time.process_time()

    def put(self, member: int, count: int, since: float) -> None:
        """Record a completed put of `count` messages that started at `since`."""
        self.last = time.monotonic()
        self.counts[member] += count
        self.seconds.append(self.last - since)

    def got(self, member: int, bodies: list[bytes], *, stamped: bool) -> None:
        """Record received messages."""
        self.counts[member] += len(bodies)
        self.last = time.monotonic()
        if stamped:
            self.seconds += [self.last - _STAMP.unpack_from(body)[0] for body in bodies]

    def answer(self) -> dict[str, object]:
        """Return the statistics as a reply to the controller."""
        return {
            "n": sum(self.counts),
            "silent": self.counts.count(0),
            "failures": self.failures[:3],
            "failed": len(self.failures),
            "first": self.first,
            "last": self.last,
            "cpu": time.process_time() - self._cpu,
            "p50": quantile(self.seconds, 0.5),
            "p99": quantile(self.seconds, 0.99),
        }


def quantile(seconds: list[float], share: float) -> float:
    """Return the given quantile of `seconds`, or 0 if the list is empty."""
    return sorted(seconds)[ceil(share * len(seconds)) - 1] if seconds else 0.0


def serve_blocking(open_endpoint: Callable[[Job], Any]) -> None:
    """Serve commands with a blocking endpoint that has `put`, `close` and `stats`. An error is the last reply."""
    endpoint = None
    try:
        for line in sys.stdin:
            command = json.loads(line)
            action = command.pop("do")
            if action == "open":
                endpoint = open_endpoint(Job(**command))
            elif endpoint is None:
                raise ValueError(f"Command {action!r} must follow 'open'")
            elif action == "put":
                endpoint.put(command)
            elif action == "close":
                endpoint.close()
            print(json.dumps(endpoint.stats.answer()), flush=True)
    except Exception as error:
        print(json.dumps({"error": f"{type(error).__name__}: {error}"}), flush=True)
