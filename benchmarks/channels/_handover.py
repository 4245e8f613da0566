"""Measure consumer failover.

Two consumer processes share a channel on etcd. One never acknowledges and is then killed or closed. The result is the
time until its last unacknowledged message reaches the other.
"""

import os
import signal
import time
from collections.abc import Callable
from typing import Final

from benchmarks._common._harness import CaseFailed
from benchmarks._common._processes import Worker
from benchmarks.channels._servers import Servers
from benchmarks.channels._traffic import TIMEOUT, WorkerPool, new_channel, send_command
from benchmarks.leases._distribution import Distribution

TTL: Final = 3
"""Seconds."""
_BATCH: Final = 20
"""Messages put per attempt, until the departing consumer holds some."""
_POLL_INTERVAL: Final = 0.005


def killed(servers: Servers, pool: WorkerPool, times: int) -> Distribution:
    """Measure failover after SIGKILL."""

    def kill(consumer: Worker) -> float:
        process = int(send_command(consumer, "who")["pid"])
        since = time.monotonic()
        os.kill(process, signal.SIGKILL)
        consumer.close()  # the next command starts a new process
        return since

    return _handed_over(servers, pool, times, kill)


def closed(servers: Servers, pool: WorkerPool, times: int) -> Distribution:
    """Measure failover from the start of a graceful close."""
    return _handed_over(servers, pool, times, lambda consumer: float(send_command(consumer, "close")["began"]))


def _handed_over(servers: Servers, pool: WorkerPool, times: int, leave: Callable[[Worker], float]) -> Distribution:
    return Distribution(TTL, tuple(_once(servers, pool, leave) for _ in range(times)))


def _once(servers: Servers, pool: WorkerPool, leave: Callable[[Worker], float]) -> float:
    job = {"engine": "channels", "urls": [servers.etcd.url, servers.redis.url], "channel": new_channel(), "size": 100}
    job |= {"ttl": TTL, "calls": 1}
    leaving, successor = pool.workers("consumer", 2)
    (producer,) = pool.workers("producer", 1)
    send_command(successor, "open", role="consumer", **job)
    send_command(leaving, "open", role="consumer", keep=True, **job)
    send_command(producer, "open", role="producer", **job)
    put = _put_until(lambda: _count(leaving) > 0, producer)
    _wait_until(lambda: _count(leaving) + _count(successor) >= put)
    since = leave(leaving)
    _wait_until(lambda: _count(successor) >= put)
    last = float(send_command(successor, "got")["last"])
    for worker in (successor, producer):
        send_command(worker, "close")
    return last - since


def _put_until(reached: Callable[[], bool], producer: Worker) -> int:
    put = 0
    while not reached():
        put += int(send_command(producer, "put", n=_BATCH)["n"])
        time.sleep(_POLL_INTERVAL)
    return put


def _wait_until(reached: Callable[[], bool]) -> None:
    end = time.monotonic() + TIMEOUT
    while not reached():
        if time.monotonic() > end:
            raise CaseFailed(f"the stopped consumer's messages were not redelivered within {TIMEOUT:g} s")
        time.sleep(_POLL_INTERVAL)


def _count(consumer: Worker) -> int:
    return int(send_command(consumer, "got")["n"])
