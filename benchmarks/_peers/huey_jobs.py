"""A no-op job in huey on SQLite, with fsync on and no results; see `_jobs.py`.

One worker thread is the cheapest for such jobs. It polls every `TENURE_BENCH_POLL` seconds while the queue is empty.
"""

import os
from collections.abc import Callable
from importlib.metadata import version

from _jobs import TYPES, Tally, main, produce_in_threads
from huey import SqliteHuey

POLL_INTERVAL = float(os.environ.get("TENURE_BENCH_POLL", "0.05"))


def connect(url: str) -> SqliteHuey:
    return SqliteHuey(filename=url.removeprefix("sqlite:"), results=False, fsync=True, timeout=60)


def register(huey: SqliteHuey, tally: Tally) -> Callable[[str, str], object]:
    def noop(text: str) -> None:
        tally.record(text)

    tasks = {name: huey.task(name=name)(noop) for name in TYPES}
    return lambda name, text: tasks[name](text)


def work(url: str, tally: Tally) -> None:
    register(huey := connect(url), tally)
    options = {"periodic": False, "check_worker_health": False, "scheduler_interval": 60}
    huey.create_consumer(workers=1, initial_delay=POLL_INTERVAL, max_delay=POLL_INTERVAL, **options).run()


if __name__ == "__main__":
    main(
        version("huey"),
        produce=lambda url, orders: produce_in_threads(orders, register(connect(url), Tally())),
        work=work,
        count_unfinished=lambda url: connect(url).pending_count(),
        install=lambda url: connect(url).storage.close(),
    )
