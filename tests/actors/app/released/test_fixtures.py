"""The stores that an `App` of release 0.2.0 wrote open whole. Each test sets the clock, so no date matters."""

import json
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pytest
import time_machine
import trio

from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import State, StoredJob
from actors.app import JobAttempt, current_job
from actors.cli import main
from actors.mq import open_channels
from actors.testing import eventually
from leases import open_store
from tests._subprocess import TIMEOUT
from tests.actors.app._support import until
from tests.leases._etcd import EtcdServer

from . import _shop
from ._shop import DUE, FAILED_TICK, JOBS, TICK_ERROR, WAITING_TICK, WRITTEN, GetCheckouts, Shop
from ._stores import FIXTURES, STORES, enqueued_jobs, load_etcd, load_postgres, load_sqlite


class Run(NamedTuple):
    label: str | None
    args: tuple
    kwargs: dict
    job: JobAttempt


class Restored:
    """A store that holds a fixture. `runs` has the attempts of the apps that `shop` returns."""

    def __init__(self, store, url, capsys):
        self.url, self._capsys = url, capsys
        self.has_entities = store != "etcd"
        self.enqueued = enqueued_jobs(store)
        self.runs = []
        self.failing = set()

    def shop(self, *, schedules=False):
        return Shop(self.url, self._run, entities=self.has_entities, schedules=schedules)

    async def _run(self, label, args, kwargs):
        self.runs.append(Run(label, args, kwargs, current_job()))
        if label in self.failing:
            raise ValueError("it fails again")

    def labels(self, *states, name=None):
        return [label for label in self.enqueued if JOBS[label].state in states and name in (None, JOBS[label].name)]

    async def command(self, *arguments):
        """Run `tenure jobs`, and return its parsed output."""
        self._capsys.readouterr()
        arguments = ["jobs", f"{_shop.__name__}:app", *arguments, "--store", self.url, "--json"]
        status = await trio.to_thread.run_sync(main, arguments)
        output, errors = self._capsys.readouterr()
        assert status == 0, errors
        return json.loads(output)

    async def counts(self, column):
        """Return a column of `tenure jobs` by name, without zeros."""
        return {job["name"]: job[column] for job in await self.command() if job[column]}

    async def failed(self):
        return {job["id"]: job for job in (await self.command("--failed"))["failed"]}

    def assert_ran_once(self, labels, attempt=None):
        """Assert that exactly these jobs ran, each with its stored id, arguments, attempt number and time."""
        assert sorted(run.label for run in self.runs) == sorted(labels)
        for label, args, kwargs, job in self.runs:
            stored, enqueued = JOBS[label], self.enqueued[label]
            assert (args, kwargs) == (stored.args, stored.kwargs)
            assert (job.id, job.name, job.attempt) == (enqueued["id"], stored.name, attempt or stored.failures + 1)
            assert job.scheduled_at.timestamp() == pytest.approx(enqueued["scheduled_at"], abs=1)


@pytest.fixture(params=[pytest.param(store, marks=() if store == "sqlite" else pytest.mark.system) for store in STORES])
def restored(request, tmp_path, capsys):
    if request.param == "sqlite":
        yield Restored("sqlite", load_sqlite(tmp_path), capsys)
    elif request.param == "postgres":
        yield Restored("postgres", load_postgres(request.getfixturevalue("postgres_url")), capsys)
    else:
        with EtcdServer() as server:
            yield Restored("etcd", load_etcd(server), capsys)


def clock_at(when):
    """Set this process's wall clock for a block. A Trio run reads it once, so enter it before opening a store."""
    return time_machine.travel(when.timestamp())


def tick_id(tick):
    return f"report-{tick:%Y%m%dT%H%M%SZ}"


async def test_listing_shows_every_queue_schedule_and_failed_job(restored):
    with clock_at(WRITTEN):
        listed, failed = {job["name"]: job for job in await restored.command()}, await restored.failed()
    assert {name: (job["backlog"], job["failed"]) for name, job in listed.items()} == {
        "attach": (2, 0),
        "audit.values": (1, 0),
        "backup": (1, 0),
        "charge": (2, 1),
        "cleanup": (0, 0),
        "email": (0, 1),
        "index": (2, 0),
        "notify": (3, 0),
        "report": (1, 1),
        "resize": (1, 1),
        "ship": (5, 0),
        "sync": (1, 0),
    }
    assert {(job["running"], job["processes"], job["is_defined"]) for job in listed.values()} == {(0, 0, True)}
    age = WRITTEN.timestamp() - restored.enqueued["first worker"]["enqueued_at"]
    assert listed["index"]["age"] == pytest.approx(age, abs=TIMEOUT)
    assert listed["sync"]["age"] is None  # Its retry is not due.
    assert listed["report"]["schedule"]["last_tick"] == WAITING_TICK.timestamp()
    assert (listed["cleanup"]["schedule"]["last_tick"], listed["report"]["schedule"]["last_run"]) == (None, None)

    assert failed.pop(tick_id(FAILED_TICK))["error"] == TICK_ERROR
    assert failed[restored.enqueued["not retried"]["id"]]["arguments"] == {"label": "not retried", "cents": 300}
    for label in restored.labels("failed"):
        stored, enqueued = JOBS[label], restored.enqueued[label]
        job = failed.pop(enqueued["id"])
        assert (job["job"], job["attempts"], job["error"]) == (stored.name, stored.failures, stored.error)
        assert job["enqueued_at"] == pytest.approx(enqueued["enqueued_at"], abs=1)
    assert failed == {}

    async with open_channels(restored.url, cluster="shop") as client:
        assert (await client.channel("charge")).settings.max_dead_letters == 50


async def test_waiting_and_outbox_jobs_run_once_and_delayed_ones_stay(restored):
    shop, waiting = restored.shop(), restored.labels("waiting")
    # The delayed job from the outbox has then reached its queue. The tick waits because no schedule is defined.
    backlog = {"ship": 1, "sync": 1, "report": 1} | ({"notify": 1} if restored.has_entities else {})

    async def is_idle():
        return await restored.counts("backlog") == backlog

    with clock_at(DUE - timedelta(hours=1)):
        async with shop.app.open():
            await until(lambda: len(restored.runs) >= len(waiting))
            await eventually(is_idle, TIMEOUT, poll=0.2)
            if restored.has_entities:
                assert await shop.app.ref(shop.cart, "cart-1").ask(GetCheckouts()) == 3
        failed = await restored.failed()
    restored.assert_ran_once(waiting)
    shipped = [run.label for run in restored.runs if run.job.name == "ship"]
    assert shipped == ["high priority", "delay elapsed", "default priority", "low priority"]
    # Its crashes were kept, so it has failed without another run.
    assert failed[restored.enqueued["crashed three times"]["id"]]["error"] == JOBS["crashed three times"].error


async def test_delayed_jobs_run_when_they_are_due(restored):
    labels = [label for name in ("ship", "notify") for label in restored.labels("waiting", "delayed", name=name)]
    with clock_at(DUE + timedelta(seconds=1)):
        async with restored.shop().app.open(jobs="ship, notify, sync"):
            await until(lambda: len(restored.runs) >= len(labels))
        assert (await restored.counts("backlog"))["sync"] == 1
    restored.assert_ran_once(labels)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_retries_continue_their_count(restored):
    restored.failing = {"retrying"}
    labels = ["retrying", "retried by an operator", "in backoff"]
    with clock_at(DUE + timedelta(days=365)):
        async with restored.shop().app.open(jobs="charge, sync"):
            await until(lambda: len(restored.runs) >= len(labels))
        job = (await restored.failed())[restored.enqueued["retrying"]["id"]]
    restored.assert_ran_once(labels)
    assert (job["attempts"], job["error"]) == (3, "ValueError: it fails again")


async def test_failed_jobs_can_be_retried(restored):
    labels = restored.labels("failed")
    with clock_at(WRITTEN):
        for label in labels:
            name, job_id = JOBS[label].name, restored.enqueued[label]["id"]
            assert await restored.command(name, "--retry", job_id) == {"retried": 1}
        async with restored.shop().app.open(jobs=[JOBS[label].name for label in labels]):
            await until(lambda: {run.label for run in restored.runs} >= {*labels})
        assert not (await restored.failed()).keys() & {restored.enqueued[label]["id"] for label in labels}
    restored.runs = [run for run in restored.runs if run.label not in restored.labels("waiting", name="charge")]
    restored.assert_ran_once(labels, attempt=1)


@pytest.mark.parametrize(
    ("now", "missed"),
    [(WRITTEN, []), (datetime(2030, 1, 15, 12, tzinfo=UTC), [datetime(2030, 1, 15, 2, tzinfo=UTC)])],
    ids=["same day", "years later"],
)
async def test_schedules_continue_from_their_records(restored, now, missed):
    """Without its record, `report` would start as in a first deploy, which runs no missed tick."""
    ticks = [FAILED_TICK, WAITING_TICK, *missed]
    with clock_at(now):
        assert await restored.command("report", "--retry", tick_id(FAILED_TICK)) == {"retried": 1}
        async with restored.shop(schedules=True).app.open(jobs="report"):
            await until(lambda: len(restored.runs) >= len(ticks))
        listed = {job["name"]: job for job in await restored.command()}
    ran = sorted((run.job.scheduled_at, run.job.id, run.job.attempt) for run in restored.runs)
    assert ran == [(tick, tick_id(tick), 1) for tick in ticks]
    assert (listed["report"]["backlog"], listed["cleanup"]["backlog"]) == (0, 0)
    assert listed["report"]["schedule"]["last_tick"] == ticks[-1].timestamp()


async def test_outbox_jobs_of_an_export_run_once(url, capsys):
    assert await trio.to_thread.run_sync(main, ["entities", "import", url, str(FIXTURES / "export.jsonl")]) == 0
    restored = Restored("sqlite", url, capsys)  # The export is that of the SQLite fixture.
    labels = [label for label, job in JOBS.items() if job.in_outbox]
    with clock_at(DUE + timedelta(seconds=1)):
        async with restored.shop().app.open(jobs="notify"):
            await until(lambda: len(restored.runs) >= len(labels))
    restored.assert_ran_once(labels)


async def test_a_late_release_leaves_the_rows_of_another_page_held(url):
    async with open_store(url) as store:
        table = await open_job_store(store, "shop")
        now = await table.now()
        job = StoredJob(
            id="a", queue="ship", state=State.READY, at=now, arguments=b"", enqueued_at=now, scheduled_at=now
        )
        await table.hold([job], 10, "source", 2)
        await table.release_held(["a"], 1)
        assert [held.token for held in await table.held()] == [2]
        await table.release_held(["a"], 2)
        assert (await table.get("ship", "a")).state == State.READY
        assert now <= await table.now() < now + TIMEOUT
