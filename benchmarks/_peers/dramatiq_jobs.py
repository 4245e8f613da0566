"""A no-op job in Dramatiq on Redis, with hiredis and no middleware; see `_jobs.py`.

One worker thread is the cheapest for such jobs. It prefetches 1,000, and polls at least every 50 ms.
"""

import os
import threading
from collections.abc import Iterator
from importlib.metadata import version

os.environ["dramatiq_queue_prefetch"] = "1000"  # noqa: SIM112 (Dramatiq reads this name when it is imported)

import dramatiq
import redis
from _jobs import TYPES, Order, Tally, main, produce_in_threads
from dramatiq.brokers.redis import RedisBroker


def register(url: str, tally: Tally) -> RedisBroker:
    broker = RedisBroker(url=url, middleware=[])
    for name in TYPES:
        dramatiq.actor(tally.record, actor_name=name, broker=broker)
    return broker


def produce(url: str, orders: Iterator[Order]) -> None:
    broker = register(url, Tally())
    produce_in_threads(orders, lambda name, text: broker.get_actor(name).send(text))


def work(url: str, tally: Tally) -> None:
    dramatiq.Worker(register(url, tally), worker_threads=1, worker_timeout=50).start()
    threading.Event().wait()


if __name__ == "__main__":
    main(
        version("dramatiq"),
        produce=produce,
        work=work,
        count_unfinished=lambda url: redis.from_url(url).hlen("dramatiq:default.msgs"),
        install=lambda url: redis.from_url(url).flushall(),
    )
