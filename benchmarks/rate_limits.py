"""`python -m benchmarks.rate_limits [--quick] [--json FILE]`: how well ten workers use a `rate_limit`, at what cost.

See `README.md` for the method.
"""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any, Final

import trio

from actors.app import App, Job
from benchmarks._common import _command
from benchmarks._common._processes import ROOT
from leases._sql.postgres._pool import ConnectionPool
from leases.sqlite._client import WorkerClient
from tests._postgres import PostgresServer

WORKERS: Final = 10
CASES: Final = {"14": (14, 0.0), "200": (200, 0.0), "14_slow": (14, 2.0)}
"""The limit of each job in starts per second, and the seconds that its calls take."""
WINDOW: Final = 20.0
WARM_UP: Final = 3.0
"""Each measurement lasts `WINDOW` seconds, and begins `WARM_UP` seconds after the enqueue."""


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results."""
    parser = _command.parser("rate_limits", "Measure how well ten workers use a rate limit.", "windows of 5 s")
    options = parser.parse_args(argv)
    window = WINDOW / 4 if options.quick else WINDOW
    figures: dict[str, dict[str, float]] = {}
    with tempfile.TemporaryDirectory(prefix="tenure-") as folder, PostgresServer() as server:
        for store, url in {"sqlite": f"sqlite:{folder}/jobs.db", "postgres": server.create_database()}.items():
            _command.progress(store)
            figures |= {f"{store}_{case}": found for case, found in _measure(url, window).items()}
    print(f"{'':18}{'% of the limit':>16}{'calls per start':>18}{'with idle polls':>18}")
    for name, found in figures.items():
        print(f"{name:18}{found['percent']:16.1f}{found['calls']:18.2f}{found['all_calls']:18.2f}")
    if options.json is not None:
        _command.write(figures, options.json)
    return 0


def _app(url: str, starts: list[float]) -> tuple[App, dict[str, Job[[float], Any]]]:
    app = App("bench", url)

    async def work(seconds: float) -> None:
        starts.append(time.monotonic())
        await trio.sleep(seconds)

    return app, {case: app.job(name=case, rate_limit=f"{rate}/s")(work) for case, (rate, _) in CASES.items()}


def _measure(url: str, window: float) -> dict[str, dict[str, float]]:
    """Give the same workers no work, and then a backlog of each job in turn."""
    app, jobs = _app(url, [])
    began: dict[str, float] = {}
    with ExitStack() as stack:
        command = [sys.executable, "-c", f"import trio, {__spec__.name} as it; trio.run(it.serve, {url!r})"]
        workers = [
            stack.enter_context(subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            for _ in range(WORKERS)
        ]
        for worker in workers:
            assert worker.stdout is not None
            worker.stdout.readline()
        for case in "idle", *CASES:
            if case in CASES:
                rate, seconds = CASES[case]
                count = int(rate * (WARM_UP + window + 2))
                app.enqueue_many_sync([jobs[case].prepare(seconds) for _ in range(count)])
            began[case] = time.monotonic() + WARM_UP
            time.sleep(WARM_UP + window)
            # The backlog must run out. Pausing it would add a claim to each poll during the next measurement.
            while case in CASES and jobs[case].list_sync("waiting", limit=1):
                time.sleep(0.5)
        reports = [json.loads(worker.communicate()[0]) for worker in workers]

    def count_in(kind: str, case: str) -> int:
        return sum(began[case] <= at < began[case] + window for report in reports for at in report[kind])

    figures: dict[str, dict[str, float]] = {}
    for case, (rate, _) in CASES.items():
        starts, calls = count_in("starts", case), count_in("calls", case)
        figures[case] = {
            "percent": 100 * starts / (rate * window),
            "calls": (calls - count_in("calls", "idle")) / starts,
            "all_calls": calls / starts,
        }
    return figures


async def serve(url: str) -> None:
    """Be a worker until standard input ends, and then print the times of its starts and of its store calls."""
    starts: list[float] = []
    calls: list[float] = []
    _record_calls(ConnectionPool, "run", calls)
    _record_calls(WorkerClient, "submit", calls)
    async with _app(url, starts)[0].open():
        print("ready", flush=True)
        await trio.to_thread.run_sync(sys.stdin.read)
    print(json.dumps({"starts": starts, "calls": calls}))


def _record_calls(owner: type, method: str, times: list[float]) -> None:
    original = getattr(owner, method)

    def recording(*args: object, **kwargs: object) -> object:
        times.append(time.monotonic())
        return original(*args, **kwargs)

    setattr(owner, method, recording)


if __name__ == "__main__":
    sys.exit(main())
