"""One table of the ways in which an attempt can end, for each kind of job, on each engine and in `app.testing()`."""

import os
import re
import runpy
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import pytest
import trio

from tests._polling import wait_for
from tests._subprocess import ROOT, Child, environment
from tests.actors.app._support import failed_jobs, notes
from tests.leases._etcd import EtcdServer

from . import _endings


class Result(NamedTuple):
    state: str
    attempts: list[int]
    """The number of each attempt that has started."""
    hooks: list[str]
    """The exceptions that the hooks have seen, with a "!" if `is_last` was true."""


ENDINGS = {
    "return": Result("succeeded", [1], []),
    "error": Result("failed", [1, 2], ["ValueError", "ValueError!"]),
    "retry": Result("failed", [1, 1, 2], ["Retry", "Retry", "Retry!"]),
    "timeout": Result("failed", [1, 2], ["TimeoutError", "TimeoutError!"]),
    "cancellation": Result("cancelled", [1], []),
    "stop signal": Result("succeeded", [1, 1], ["RuntimeError"]),
    "second signal": Result("succeeded", [1, 1], []),
    "death": Result("failed", [1, 1, 1], ["RuntimeError!"]),
}
LOGGED = {
    "return": ["1: succeeded"],
    "error": ["1: retrying", "2: failed"],
    "retry": ["1: snoozed", "1: retrying", "2: failed"],
    "timeout": ["1: retrying", "2: failed"],
    "cancellation": ["1: cancelled"],
    "death": ["1: retrying", "2: failed"],
}
DIFFERENCES = {
    ("cancellation", "in_thread"): Result("cancelled", [1], ["TimeoutError"]),  # It raises that itself.
    ("death", "in_child"): Result("failed", [1, 2], ["ChildProcessError", "ChildProcessError!"]),
}


def expected(ending, jobs):
    return {job.name: DIFFERENCES.get((ending, job.name), ENDINGS[ending]) for job in jobs}


def noted(kind, job):
    return [line[2:] for line in notes() if line[:2] == [kind, job.name]]


def results(jobs, state_of):
    return {
        job.name: Result(state_of(job), [int(n) for n, _ in noted("start", job)], [e for [e] in noted("hook", job)])
        for job in jobs
    }


@pytest.fixture
def load(tmp_path, monkeypatch):
    """A function that returns a new copy of `_endings`, on a store."""

    def load(ending, url):
        monkeypatch.setenv("TENURE_STORE", url)
        monkeypatch.setenv("ENDING_TIMEOUT", "0.5" if ending == "timeout" else "600")
        shop = SimpleNamespace(**runpy.run_path(_endings.__file__, run_name=_endings.__name__))
        stack.callback(shop.app.disconnect)
        return shop

    monkeypatch.chdir(tmp_path)
    with ExitStack() as stack:
        yield load


@pytest.fixture(params=["sqlite", "postgresql", "etcd"])
def store(request):
    if request.param == "etcd":
        with EtcdServer() as server:
            yield server.url()
    else:
        yield "sqlite:app.db" if request.param == "sqlite" else request.getfixturevalue("postgres").create_database()


@contextmanager
def worker(*options):
    command = ["-W", "default", "-m", "actors.cli", "run", f"{_endings.__name__}:app", *options]
    with Child(
        *command, cwd=Path.cwd(), env=environment() | {"PYTHONPATH": str(ROOT)}, start_new_session=True
    ) as child:
        yield child


def finish(process, ending, jobs, ids, url):
    """Wait for the jobs to end, stop their worker, and compare the results with the table."""

    def state_of(job):
        if not url.startswith("etcd"):
            return job.get_sync(ids[job]).state
        return "succeeded" if noted("end", job) else "failed" if trio.run(failed_jobs, url, job.name) else "running"

    wait_for(lambda: all(state_of(job) in ("succeeded", "failed", "cancelled") for job in jobs))
    process.signal(signal.SIGTERM)
    process.finish()
    assert results(jobs, state_of) == expected(ending, jobs)


@pytest.mark.system
@pytest.mark.parametrize("ending", ["return", "error", "retry", "timeout", "cancellation", "death"])
def test_an_attempt_ends_alike_in_each_kind_of_job(load, store, ending):
    if ending == "cancellation" and store.startswith("etcd"):
        store = "sqlite:app.db"  # etcd refuses `cancel`.
    shop = load(ending, store)
    jobs = [shop.in_child] if ending == "death" else shop.JOBS
    ids = {job: job.enqueue_sync(ending) for job in jobs}
    with worker("--log-level", "debug") as process:
        if ending == "cancellation":
            wait_for(lambda: all(noted("start", job) for job in jobs))
            assert all(job.cancel_sync(ids[job]) for job in jobs)
        finish(process, ending, jobs, ids, store)
    for job, id in ids.items():
        line = rf"(?m) DEBUG tenure\.app: Job {job.name} {id}, attempt (\d: \w+) after \d+\.\d{{3}} s$"
        assert re.findall(line, "".join(process.errors)) == LOGGED[ending]


@pytest.mark.system
@pytest.mark.parametrize("ending", ["stop signal", "second signal"])
def test_a_stop_uses_no_attempt(load, store, ending):
    jobs = load(ending, store).JOBS
    ids = {job: job.enqueue_sync(ending) for job in jobs}
    with worker() as process:
        wait_for(lambda: all(noted("start", job) for job in jobs))
        for group in {int(noted("start", job)[0][1]) for job in jobs}:
            os.killpg(group, signal.SIGTERM)
        if ending == "second signal":
            wait_for(lambda: "shutdown requested" in "".join(process.errors))
            process.signal(signal.SIGINT)
        process.finish()
    if ending == "stop signal" and not store.startswith("etcd"):  # A loaded machine can miss the other's time limit.
        found = [job.get_sync(ids[job]) for job in jobs]
        assert [(each.state, each.attempts) for each in found] == [("waiting", ())] * len(jobs)
    with worker() as process:
        finish(process, ending, jobs, ids, store)


@pytest.mark.system
@pytest.mark.parametrize("name", ["in_thread", "on_trio", "on_asyncio"])
def test_a_job_that_kills_its_workers_is_announced_once(load, name):
    job = getattr(load("death", "sqlite:app.db"), name)
    ids = {job: job.enqueue_sync("death")}
    for _ in range(3):
        with worker("--jobs", name) as process:
            assert process.finish()[0] == -signal.SIGKILL
    with worker("--jobs", name) as process:
        finish(process, "death", [job], ids, "sqlite:app.db")


@pytest.mark.parametrize("ending", ["return", "error", "retry", "timeout"])
def test_an_attempt_ends_alike_in_the_tester(load, ending):
    shop = load(ending, "embedded:")
    jobs = shop.JOBS
    with shop.app.testing() as tester:
        ids = {job: job.enqueue_sync(ending) for job in jobs}
        for _ in range(3):
            tester.run(advance=1, raises=False)
        assert results(jobs, lambda job: job.get_sync(ids[job]).state) == expected(ending, jobs)


def test_a_cancelled_attempt_ends_alike_in_the_tester(load):
    shop = load("cancellation", "embedded:")

    def cancel_each():
        for job, id in ids.items():
            wait_for(partial(noted, "start", job))
            assert job.cancel_sync(id)

    with shop.app.testing() as tester, ThreadPoolExecutor() as threads:
        ids = {job: job.enqueue_sync("cancellation") for job in shop.JOBS}
        cancelling = threads.submit(cancel_each)
        tester.run()
        cancelling.result()
        assert results(shop.JOBS, lambda job: job.get_sync(ids[job]).state) == expected("cancellation", shop.JOBS)
