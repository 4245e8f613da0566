"""A no-op job in Dramatiq on Redis, with hiredis and no middleware; see `_jobs.py`.

One worker thread is the cheapest for such jobs. It prefetches 1,000, and polls at least every 50 ms.
"""

from __future__ import annotations

import os
import threading
from importlib.metadata import version

os.environ["dramatiq_queue_prefetch"] = "1000"  # noqa: SIM112 (Dramatiq reads this name when it is imported)

import dramatiq
import redis
from _jobs import Tally, main, produce_in_threads
from dramatiq.brokers.redis import RedisBroker


def register(url: str, tally: Tally) -> dramatiq.Actor:
    return dramatiq.actor(tally.record, actor_name="noop", broker=RedisBroker(url=url, middleware=[]))


def work(url: str, tally: Tally) -> None:
    dramatiq.Worker(register(url, tally).broker, worker_threads=1, worker_timeout=50).start()
    threading.Event().wait()


if __name__ == "__main__":
    main(
        version("dramatiq"),
        produce=lambda url, orders: produce_in_threads(orders, register(url, Tally()).send),
        work=work,
        count_unfinished=lambda url: redis.from_url(url).hlen("dramatiq:default.msgs"),
        install=lambda url: redis.from_url(url).flushall(),
    )
