"""The cost of look-ups, pages, searches, actions, an open dashboard and scrapes in a large store."""

import json
import logging
import os
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

import trio

from benchmarks._common._harness import CaseFailed, Sample
from benchmarks._peers._worker import Stopwatch, free_port
from benchmarks.jobs import _operated_app
from benchmarks.jobs._deployment import Library, Store
from benchmarks.jobs._operated_app import app, charge, sync
from benchmarks.page._viewer import TOKEN, poll
from tests._postgres import sql

SHARES: Final = {"failed": 0.1, "succeeded": 0.1, "retrying": 0.05, "scheduled": 0.15, "waiting": 0.6}
_TEXT: Final = "x" * 100
_MAX_CALLS: Final = 100
_SCRAPE_INTERVAL: Final = 15
_LIST_INTERVAL: Final = 2

_COPIED: Final = "app, queue, state, rank, enqueued_at, scheduled_at, started_at, failures, secret, attempts, arguments"
_COPY: Final = f"""
    WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {{count}})
    INSERT INTO tenure_jobs (id, at, {{extra}}{_COPIED})
    SELECT id || '-' || n, at - n * 1e-4, {{extra}}{_COPIED} FROM tenure_jobs, numbers WHERE id = '{{id}}'"""


def operate(is_watched: bool, library: Library, jobs: int) -> Sample:
    """Measure requests to a dashboard on a store with that many jobs, in CPU microseconds of it and the database.

    With `is_watched`, also measure the database while the dashboard is open and its metrics are scraped.
    """
    with library.open_store() as store:
        ids = _fill(store, jobs)
        with _dashboard(library, store) as (port, pid):
            watch, numbers = Stopwatch(), range(1, min(_MAX_CALLS, jobs // 20) + 1)
            watch.others, watch.server = [pid], store.server

            def cost(request: Callable[[int], object]) -> float:
                request(numbers[-1] + 1)  # It prepares the statements.
                with watch:
                    for number in numbers:
                        request(number)
                return watch.cpu / len(numbers) * 1e6

            def act(action: str, state: str) -> Callable[[int], object]:
                return lambda n: _call(port, f"jobs/{action}", {"job": "charge", "id": f"{ids[state]}-{n}"})

            def page(query: str) -> Callable[[int], object]:
                return lambda _: _call(port, f"jobs/list.json?{query}")

            costs = {
                "lookup_us": cost(lambda n: _call(port, f"jobs/job.json?id={ids['failed']}-{n}")),
                **{f"page_{state}_us": cost(page(f"state={state}")) for state in SHARES},
                "page_all_us": cost(page("job=charge")),
                "retry_us": cost(act("retry", "failed")),
                "cancel_us": cost(act("cancel", "waiting")),
            }
            if is_watched:
                costs["percent"] = _watched(store, port, pid, max(1.0, jobs / 16_000))
    return Sample(1, watch.wall, None, costs)


def search(library: Library, jobs: int) -> Sample:
    """Measure a search that matches none of that many failed jobs, in CPU seconds of the dashboard and the database."""
    with library.open_store() as store:
        _fill(store, jobs, {"failed": 1.0})
        with _dashboard(library, store) as (port, pid):
            watch, searched, after = Stopwatch(), 0, ""
            watch.others, watch.server = [pid], store.server
            with watch:
                while after is not None:
                    part = json.loads(_call(port, f"jobs/list.json?{urlencode({'match': '4711', 'after': after})}"))
                    searched, after = searched + part["searched"], part["after"]
    if searched < jobs:
        raise CaseFailed(f"the search read {searched:,} of {jobs:,} jobs")
    return Sample(jobs, watch.wall, None, {"seconds": watch.cpu})


def _fill(store: Store, jobs: int, shares: dict[str, float] = SHARES) -> dict[str, str]:
    """Run one real job into each state, copy its row, and return the ids by state."""

    async def run() -> dict[str, str]:
        async with app.open(store=store.url):
            ids = {
                "failed": await charge.enqueue(_TEXT, fails=True),
                "succeeded": await charge.enqueue(_TEXT),
                "retrying": await sync.enqueue(_TEXT),
                "scheduled": await charge.options(delay=86_400).enqueue(_TEXT),
            }
            while not (await charge.list("failed") and await charge.list("succeeded") and await sync.list("retrying")):  # noqa: ASYNC110
                await trio.sleep(0.01)
        async with app.open(store=store.url, jobs="none"):
            return ids | {"waiting": await charge.enqueue(_TEXT)}

    logging.disable(logging.ERROR)
    try:
        ids = trio.run(run)
    finally:
        logging.disable(logging.NOTSET)
    extra = "" if store.is_postgres else "worker, "
    copies = [
        _COPY.format(id=ids[state], count=round(jobs * share) + 1, extra=extra) for state, share in shares.items()
    ]
    if store.is_postgres:
        for statement in *copies, "VACUUM ANALYZE tenure_jobs":
            sql(store.url, statement)
    else:
        with closing(sqlite3.connect(store.url.removeprefix("sqlite:"))) as file:
            file.executescript(";".join(["PRAGMA cache_size = -500000", *copies]))
    return ids


@contextmanager
def _dashboard(library: Library, store: Store) -> Iterator[tuple[int, int]]:
    """Run the app without workers, and yield the port and the id of its process."""
    with tempfile.NamedTemporaryFile("w") as token:
        Path(token.name).write_text(TOKEN)
        port, target = free_port(), f"{_operated_app.__name__}:app"
        options: Sequence[str] = ["--jobs", "none", "--page", str(port), "--admin-token-file", token.name]
        command = [sys.executable, "-m", "actors.cli", "run", target, *options]
        env = {**os.environ, **library.variables, "TENURE_STORE": store.url}
        with subprocess.Popen(command, env=env, stderr=subprocess.DEVNULL) as process:
            try:
                for _ in range(600):
                    with suppress(OSError):
                        _call(port, "readyz")
                        break
                    time.sleep(0.1)
                else:
                    raise CaseFailed("the dashboard did not start")
                yield port, process.pid
            finally:
                process.kill()


def _call(port: int, path: str, body: Any = None) -> bytes:
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    request = Request(f"http://127.0.0.1:{port}/{path}", body and json.dumps(body).encode(), headers)
    with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
        return bytes(response.read())


def _watched(store: Store, port: int, pid: int, seconds: float) -> float:
    """Return the percent of a core that the server uses, or on SQLite the whole process."""

    async def repeat(path: str, interval: float) -> None:
        while True:
            await trio.to_thread.run_sync(_call, port, path)
            await trio.sleep(interval)

    async def view() -> None:
        async with trio.open_nursery() as nursery:
            nursery.cancel_scope.relative_deadline = seconds
            nursery.start_soon(repeat, "metrics", _SCRAPE_INTERVAL)
            nursery.start_soon(repeat, "jobs/list.json?state=failed", _LIST_INTERVAL)
            await poll(f"http://127.0.0.1:{port}", {"tab": "jobs"}, lambda update: None)

    watch, own = Stopwatch(), time.process_time()
    watch.others, watch.server = [] if store.is_postgres else [pid], store.server
    with watch:
        trio.run(view)
    return max(0.0, watch.cpu - (time.process_time() - own)) / watch.wall * 100
