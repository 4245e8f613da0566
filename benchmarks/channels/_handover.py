"""A consumer goes with messages in its hands: how long until another one has them all.

Two consumers, in processes of their own, share a channel on an etcd. One of them settles nothing. It is killed, or
closed; the seconds count until the last message that it left has come to the other.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable
from typing import Final

from benchmarks._common._harness import CaseFailed
from benchmarks._common._processes import Worker
from benchmarks.channels._servers import Servers
from benchmarks.channels._traffic import WITHIN, Crew, new_channel, order
from benchmarks.leases._distribution import Spread

TTL: Final = 3
"""Seconds."""
_SOME: Final = 20
"""Messages that are put until both have some."""
_POLL: Final = 0.005


def killed(servers: Servers, crew: Crew, times: int) -> Spread:
    """Of consumers that are killed, as by `kill -9`."""

    def kill(consumer: Worker) -> float:
        process = int(order(consumer, "who")["pid"])
        since = time.monotonic()
        os.kill(process, signal.SIGKILL)
        consumer.close()  # the next order starts another one
        return since

    return _handed_over(servers, crew, times, kill)


def closed(servers: Servers, crew: Crew, times: int) -> Spread:
    """Of consumers that leave in order; the time begins when they begin to."""
    return _handed_over(servers, crew, times, lambda consumer: float(order(consumer, "close")["began"]))


def _handed_over(servers: Servers, crew: Crew, times: int, leave: Callable[[Worker], float]) -> Spread:
    return Spread(TTL, tuple(_once(servers, crew, leave) for _ in range(times)))


def _once(servers: Servers, crew: Crew, leave: Callable[[Worker], float]) -> float:
    job = {"engine": "channels", "urls": [servers.etcd.url, servers.redis.url], "channel": new_channel(), "size": 100}
    job |= {"ttl": TTL, "calls": 1}
    leaving, heir = crew.workers("consumer", 2)
    (producer,) = crew.workers("producer", 1)
    order(heir, "open", role="consumer", **job)
    order(leaving, "open", role="consumer", keep=True, **job)
    order(producer, "open", role="producer", **job)
    put = _put_until(lambda: _count(leaving) > 0, producer)
    _wait_until(lambda: _count(leaving) + _count(heir) >= put)
    since = leave(leaving)
    _wait_until(lambda: _count(heir) >= put)
    last = float(order(heir, "got")["last"])
    for worker in (heir, producer):
        order(worker, "close")
    return last - since


def _put_until(reached: Callable[[], bool], producer: Worker) -> int:
    put = 0
    while not reached():
        put += int(order(producer, "put", n=_SOME)["n"])
        time.sleep(_POLL)
    return put


def _wait_until(reached: Callable[[], bool]) -> None:
    end = time.monotonic() + WITHIN
    while not reached():
        if time.monotonic() > end:
            raise CaseFailed(f"the messages of a consumer that has gone were not handed over within {WITHIN:g} s")
        time.sleep(_POLL)


def _count(consumer: Worker) -> int:
    return int(order(consumer, "got")["n"])
