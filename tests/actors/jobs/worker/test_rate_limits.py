"""`rate_limit=`. The rules of the stores are in `tests/actors/jobs/table/test_rates.py`."""

import json
import secrets
import sqlite3
import threading
import time
from contextlib import AsyncExitStack, closing
from itertools import pairwise
from types import SimpleNamespace

import pytest
import trio

from actors import InvalidSetting, aio
from actors._jobs.table._sqlite._store import _Session
from actors._jobs.table._values import RateWait
from actors._jobs.worker._rate_waits import RateWaits
from actors._jobs.worker._slots import Slots
from actors.app import App, Retry, current_job
from tests._polling import wait_for
from tests._postgres import sql
from tests._subprocess import ROOT, Child
from tests.actors.aio.test_admin_access import client_of, no_cooldowns  # noqa: F401 (a fixture)
from tests.actors.aio.test_admin_jobs import watch
from tests.actors.app._support import SIMULATED, start, tenure, until
from tests.actors.page.test_panels import rows

from .test_call_counts import count_calls

simulated = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400, check_replay=False)


def limited(store, rate_limit, **options):
    """Return an app, its job, and the time and number of each call that starts."""
    app, starts = App("shop", store=store), []

    @app.job(rate_limit=rate_limit, **options)
    async def send(number: int, seconds: float = 0.0):
        starts.append((trio.current_time(), number))
        await trio.sleep(seconds)

    return app, send, starts


def shortest_span(starts, count):
    """Return the least time from a start to the one `count` later."""
    return min(later[0] - earlier[0] for earlier, later in zip(starts, starts[count:], strict=False))


@pytest.mark.parametrize(
    ("spellings", "gap"),
    [
        (["10/s", "10/sec", "10/S", " 10/second ", "10 per second", "20/2s", "20 per 2 seconds"], 0.1),
        (["10/m", "10/min", "10 / minute", "10 Per Minute", "150/15m", "150 / 15 mins", "1/6s"], 6),
        (["100/h", "100/hr", "100/hour", "100/H", "200 per 2 hours"], 36),
        (["24/d", "24/day", "168 per 7 days"], 3600),
    ],
)
def test_ordinary_spellings(spellings, gap):
    for spelling in spellings:
        app = App("shop", "embedded:")
        work = app.job(name="work", rate_limit=spelling)(lambda: None)
        with app.testing() as jobs:
            app.enqueue_many_sync([work.prepare()] * 5)
            assert (jobs.run(during=1.9 * gap), jobs.run(during=0.2 * gap)) == (2, 1), spelling


def test_an_invalid_limit_is_refused_with_examples():
    for value in 10, 0.5, True, "", "10", "10/M", "10/ms", "10/month", "0/s", "1/0s", "-1/s", "0.5/s", "1,000/h":
        with pytest.raises(InvalidSetting, match=r'rate_limit of job send must be .*"14/s", "1/2s"') as error:
            limited("embedded:", value)
        assert repr(value) in str(error.value)


def test_a_plain_run_of_a_test_ignores_the_limit():
    app, send, _ = limited("embedded:", "1/h")
    with app.testing() as jobs:
        app.enqueue_many_sync([send.prepare(number) for number in range(3)])
        assert jobs.run() == 3


@simulated
async def test_etcd_refuses_a_limit(simulation):
    with pytest.raises(InvalidSetting, match="rate_limit= of job send needs the job table"):
        async with limited("etcd://store:2379", "1/s")[0].open():
            pass


async def test_starts_are_spaced_and_in_order_also_after_idle_time(autojump_clock):
    app, send, starts = limited("embedded:", "10/m")
    async with app.open():
        await send.enqueue(0)
        await trio.sleep(3599)
        await app.enqueue_many([send.prepare(number, 20) for number in range(1, 31)])
        await trio.sleep(180)
    assert [number for _, number in starts] == list(range(31))
    assert shortest_span(starts, 10) >= 60 - 1e-4
    assert shortest_span(starts, 1) > 5.9


async def test_retries_and_snoozes_count(autojump_clock):
    app, starts = App("shop", "embedded:"), []

    @app.job(rate_limit="1/m")
    async def send():
        starts.append((trio.current_time(), current_job().attempt))
        if len(starts) < 3:
            raise Retry(after=1, counts=len(starts) == 1)

    async with app.open():
        await send.enqueue()
        await trio.sleep(125)
    assert [attempt for _, attempt in starts] == [1, 2, 2]
    assert shortest_span(starts, 1) >= 60 - 1e-4


@simulated
@pytest.mark.system
@pytest.mark.parametrize(("seconds", "least_used"), [(0, 0.95), (0.3, 0.95), (2, 0.85)])
async def test_ten_workers_use_the_limit_with_few_calls(simulation, monkeypatch, seconds, least_used):
    app, send, starts = limited(SIMULATED, "14/s")
    for number in range(10):
        await start(simulation, f"worker-{number}", app)
    window, calls = 10, {"exchange": 0}
    async with app.open(jobs="none"):
        await app.enqueue_many([send.prepare(number, seconds) for number in range(14 * (window + 5))])
    await trio.sleep(3)
    count_calls(monkeypatch, calls, _Session, "exchange", lambda *_: "exchange")
    before = len(starts)
    await trio.sleep(window)
    count = len(starts) - before
    assert least_used * 14 * window <= count <= 14 * window
    assert count <= calls["exchange"] <= 3 * count


@simulated
@pytest.mark.parametrize(
    ("workers", "concurrency", "seconds"), [(2, 1, 1.6), (3, 1, 2.5), (4, 2, 6)], ids=["two", "three", "four"]
)
async def test_workers_that_are_often_full_use_the_limit(simulation, workers, concurrency, seconds):
    app, send, starts = limited(SIMULATED, "1/s", concurrency=concurrency)
    for number in range(workers):
        await start(simulation, f"worker-{number}", app)
    async with app.open(jobs="none"):
        await app.enqueue_many([send.prepare(number, seconds) for number in range(70)])
    await trio.sleep(20)
    before, window = len(starts), 40
    await trio.sleep(window)
    assert len(starts) - before >= 0.9 * window


@pytest.mark.parametrize(("running", "competes"), [(1, False), (4, True)])
def test_only_a_busy_worker_leaves_its_standby_when_a_slow_call_ends(running, competes):
    slots = Slots(limited("embedded:", "14/s")[1]._definition)
    slots.measured(2)
    waits = RateWaits(SimpleNamespace(randint=max))
    for now in 0, 1:
        waits.follow(slots, RateWait(0.05, rivals=9), now)
    slots.used = running
    waits.note_ended_call(slots)
    assert waits.take_due(2) == [slots]
    waits.follow(slots, RateWait(0.05, rivals=9), 2)
    assert bool(waits.take_due(2.1)) == competes


@simulated
async def test_another_worker_takes_over_and_the_limit_outlasts_a_crash(simulation):
    app, send, starts = limited(SIMULATED, "1/s")
    first = await start(simulation, "first", app)
    async with app.open(jobs="none"):
        await app.enqueue_many([send.prepare(number) for number in range(20)])
    await start(simulation, "second", app)
    await until(lambda: len(starts) >= 10, 60)
    await trio.sleep(0.5)
    first.crash()
    await until(lambda: len(starts) == 20, 60)
    assert all(0.95 < later[0] - earlier[0] < 9.5 for earlier, later in pairwise(starts))


@pytest.fixture(params=["sqlite", "postgresql", "restricted_role", "pgbouncer"])
def store_url(request, tmp_path):
    """A new store, in each way that a deployment can reach it."""
    if request.param == "sqlite":
        yield f"sqlite:{tmp_path}/app.db"
        return
    server = request.getfixturevalue("postgres")
    url = server.create_database()
    if request.param == "pgbouncer":
        with server.pooler() as endpoint:
            yield url.replace(server.endpoint, endpoint)
    elif request.param == "restricted_role":
        trio.run(create_tables, url)
        role = f"role_{secrets.token_hex(4)}"
        sql(url, f"CREATE ROLE {role} LOGIN PASSWORD 'test'; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
        sql(url, f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {role}")
        yield url.replace("tenure@", f"{role}:test@")
    else:
        yield url


async def create_tables(url):
    async with limited(url, None)[0].open(jobs="none"):
        pass


def versioned(url, events, *, is_newer=False):
    """Return an app with a limited job, whose newer version has another parameter, and a job without a limit."""
    app = App("shop", url)
    if is_newer:

        async def send(number: int, language: str = "en"): ...
    else:

        async def send(number: int):
            events.append(number)

    async def ping():
        events.append("ping")

    return app, app.job(rate_limit="1/h")(send), app.job(ping)


async def test_a_limit_outlasts_its_workers_and_a_call_for_newer_code_uses_no_start(store_url):
    events = []
    newer, send, ping = versioned(store_url, events, is_newer=True)
    async with newer.open(jobs="none"):
        await send.enqueue(0, language="de")
        ids = [await send.enqueue(number) for number in (1, 2, 3)]
        async with versioned(store_url, events)[0].open():
            await until(lambda: events)
        async with AsyncExitStack() as workers:
            for _ in range(2):
                await workers.enter_async_context(versioned(store_url, events)[0].open())
            await ping.enqueue()
            await until(lambda: "ping" in events)
        assert events == [1, "ping"]
        assert [(info.state, info.attempts) for info in [await send.get(id) for id in ids[1:]]] == [("waiting", ())] * 2


async def test_workers_together_finish_a_backlog_no_faster_than_the_limit(store_url):
    deployed = [limited(store_url, "50/s") for _ in range(3)]
    app, send, _ = deployed[0]
    async with AsyncExitStack() as workers:
        for each, _, _ in deployed:
            await workers.enter_async_context(each.open())
        began = trio.current_time()
        await app.enqueue_many([send.prepare(number) for number in range(12)])
        await until(lambda: sum(len(starts) for _, _, starts in deployed) == 12)
    starts = sorted(each for _, _, starts in deployed for each in starts)
    assert sorted(number for _, number in starts) == list(range(12))
    assert all(at >= began + (place - 1) / 50 for place, (at, _) in enumerate(starts))


async def test_slow_jobs_do_not_take_the_thread_of_a_limited_job():
    app, starts, gate = App("shop", "embedded:", threads=2), [], threading.Event()

    @app.job(rate_limit="20/s")
    def send():
        starts.append("send")

    @app.job
    def report():
        starts.append("report")
        gate.wait()

    async with app.open():
        try:
            await app.enqueue_many([send.prepare()] * 8)
            await until(lambda: starts)
            await app.enqueue_many([report.prepare()] * 4)
            await until(lambda: starts.count("send") == 8 and "report" in starts)
        finally:
            gate.set()


SLOW_CHILDREN = """
import time
from pathlib import Path
from actors.app import App

app = App("shop", "sqlite:shop.db")

def wait_for_gate():
    while not Path("gate").exists():
        time.sleep(0.02)

if Path("started").exists():  # Every child but the first has a slow import.
    Path("importing").touch()
    wait_for_gate()

@app.job(rate_limit="20/s", process=True)
def render(page: int) -> None:
    Path("started").touch()
    wait_for_gate()
"""


@pytest.mark.system
def test_no_call_is_taken_while_one_waits_for_a_child_process(tmp_path):
    def states():
        return json.loads(run("-m", "actors.cli", "jobs", "shop:app", "--json"))[0]["states"]

    def run(*arguments):
        with Child(*arguments, cwd=tmp_path) as child:
            status, output, errors = child.finish()
        assert status == 0, errors
        return output

    (tmp_path / "shop.py").write_text(SLOW_CHILDREN)
    enqueue = "from shop import *; app.enqueue_many_sync([render.prepare(page) for page in range({})])"
    run("-c", enqueue.format(1))
    with Child("-m", "actors.cli", "run", "shop:app", cwd=tmp_path):
        try:
            wait_for((tmp_path / "started").exists)
            (tmp_path / "started").rename(tmp_path / "hidden")  # The producer imports the module too.
            run("-c", "import shop, pathlib; pathlib.Path('started').touch(); " + enqueue.format(7))
            wait_for((tmp_path / "importing").exists)
            time.sleep(1)  # The limit alone would allow all of them by now.
            [(running,)] = sqlite_rows(tmp_path / "shop.db", "SELECT running FROM tenure_job_queues")
        finally:
            (tmp_path / "gate").touch()
        assert running < 5
        wait_for(lambda: states()["succeeded"] == 8)


def sqlite_rows(path, query):
    with closing(sqlite3.connect(path)) as connection:
        return connection.execute(query).fetchall()


async def nothing():
    pass


async def test_the_dashboard_shows_the_limit(autojump_clock):
    async with AsyncExitStack() as stack:
        app = App("shop", "embedded:", admin=aio.AdminApp(authorize=lambda _: True))
        send = app.job(name="send", rate_limit="1 per hour")(nothing)
        app.job(name="other")(nothing)
        await stack.enter_async_context(app.open())
        client = await stack.enter_async_context(client_of(app.admin))
        await app.enqueue_many([send.prepare()] * 3)
        update = await watch(client)
    found = [(row["Job"], row["Waiting"], row["Rate limit"]) for row in rows(update["part"])]
    assert found == [("other", 0, ""), ("send", 2, "1 per hour")]


@pytest.mark.system
async def test_tenure_jobs_shows_the_limit_and_why_a_call_waits(url, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    source = f"from {__name__} import limited\napp = limited({url!r}, '1/h')[0]"
    await trio.Path("shop.py").write_text(f"import sys\nsys.path.append({str(ROOT)!r})\n{source}")
    app, send, starts = limited(url, "1/h")
    async with app.open():
        await app.enqueue_many([send.prepare(number) for number in range(4)])
        await until(lambda: starts)
        assert "send has a rate limit of 1/h, so its waiting jobs need at least 2" in await tenure("jobs", "shop:app")
        assert json.loads(await tenure("jobs", "shop:app", "--json"))[0]["rate_limit"] == "1/h"
        assert "rate_limit allows 1/h" in await tenure("jobs", "shop:app", "--list", "waiting")
