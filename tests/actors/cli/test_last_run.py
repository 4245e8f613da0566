"""The last run of a schedule is one that has really started, whatever ticks were enqueued since."""

import json
import sys

import pytest
import trio

from actors._jobs._store import AppStore
from actors._jobs.monitor import JobMonitor
from actors.app import App
from leases import NO_LEASE, open_store
from tests._polling import until
from tests._releases import RELEASES, extract_release
from tests._subprocess import ROOT, TIMEOUT
from tests.leases._etcd import EtcdServer

from .test_jobs import jobs, other_app, url  # noqa: F401 (fixtures)

KEY = "apps/shop/runs/nightly"
NEVER = "0 3 29 2 *"


@pytest.mark.actor_system(unread_failures=OSError)
async def test_neither_a_pause_nor_a_hang_nor_an_expiry_changes_the_last_run(autojump_clock):
    app, plan, free = App("shop", "embedded:"), ["succeed", "fail", "hang"], trio.Event()

    @app.cron("0 * * * *", retries=0)
    async def backup() -> None:
        if (step := plan.pop(0) if plan else "") == "fail":
            raise OSError("full")
        if step == "hang":
            await free.wait()

    async def schedule():
        return (await monitor.jobs())[0].schedule

    async with app.open():
        monitor = JobMonitor(AppStore(app._route.running().queues.stores, None), app._registry.jobs)
        browser, job = monitor.browser(), await monitor.named("backup")
        await browser.set_paused(job, is_paused=True)
        assert ((await schedule()).last_run, (await schedule()).last_outcome) == (None, None)
        for outcome in "succeeded", "failed", "running":
            await browser.set_paused(job, is_paused=False)
            left = len(plan) - 1
            if left == 2:
                await browser.change("retry", job, "backup")
            while len(plan) > left:  # noqa: ASYNC110
                await trio.sleep(10)
            await browser.set_paused(job, is_paused=True)
            before = await schedule()
            await trio.sleep(2 * 3600)
            after = await schedule()
            assert (after.last_run, after.last_outcome) == (before.last_run, outcome)
            assert after.last_tick > after.last_run
            if outcome != "running":
                await browser.select(job, "waiting").change_step("cancel")
        free.set()


@pytest.mark.system
async def test_a_run_that_a_shutdown_cancels_replaces_an_older_record(jobs, url, other_app):  # noqa: F811
    async def is_recorded():
        return (await store.get(KEY)).value != older

    older = await trio.Path(ROOT / "tests/formats/runs-1/nightly.json").read_bytes()
    app = App("shop", url, shutdown_within=2)  # The record must be written in the last part of this time.

    @other_app.cron(NEVER, name="nightly")
    def same_schedule() -> None: ...

    @app.cron(NEVER)
    async def nightly() -> None:
        await trio.sleep_forever()

    async with open_store(url) as store, app.open():
        await store.put(KEY, older, lease=NO_LEASE)
        await jobs("--retry", "nightly", target="other:app")
        await until(is_recorded)
    schedule = (await jobs("--json", target="other:app"))[0]["schedule"]
    assert schedule["last_outcome"] == "interrupted"
    assert schedule["last_run"] != json.loads(older)["started_at"]


@pytest.mark.system
async def test_a_run_that_ends_during_the_shutdown_is_recorded_on_etcd(jobs, other_app, monkeypatch):  # noqa: F811
    began = trio.Event()

    @other_app.cron(NEVER)
    async def nightly() -> None:
        began.set()
        await other_app.system.stopping.wait()

    with EtcdServer("default", name="jobs") as server:
        monkeypatch.setenv("TENURE_STORE", server.url("shop"))
        async with other_app.open():
            await jobs("--retry", "nightly", target="other:app")
            await began.wait()
            while "(running)" not in await jobs(target="other:app"):  # noqa: ASYNC110
                await trio.sleep(0.2)
        assert "+00:00 (succeeded)  " in await jobs(target="other:app")


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_the_stored_format_is_read(jobs, url, other_app, is_damaged):  # noqa: F811
    other_app.cron(NEVER, name="nightly")(lambda: None)
    record = await trio.Path(ROOT / "tests/formats/runs-1/nightly.json").read_bytes()
    async with open_store(url) as store:
        await store.put(KEY, record[is_damaged:], lease=NO_LEASE)
    schedule = (await jobs("--json", target="other:app"))[0]["schedule"]
    expected = (None, None) if is_damaged else (1799118000.25, "failed")
    assert (schedule["last_run"], schedule["last_outcome"]) == expected


RELEASED = """
import sys, trio
from actors.app import App
from actors.cli import main

app, ran = App("shop", sys.argv[1]), trio.Event()

@app.cron("* * * * * *")
async def nightly():
    ran.set()

async def serve():
    async with app.open():
        await ran.wait()

assert main(["jobs", "__main__:app", "--json"]) == 0
trio.run(serve)
"""


@pytest.mark.system
async def test_the_last_release_reads_and_replaces_the_record(jobs, url, other_app, tmp_path):  # noqa: F811
    async def last_run():
        return (await jobs("--json", target="other:app"))[0]["schedule"]["last_run"]

    @other_app.cron("* * * * * *")
    async def nightly() -> None: ...

    async with other_app.open():
        await until(last_run)
    before, release = await last_run(), extract_release(RELEASES[-1], tmp_path / "release")
    with trio.fail_after(TIMEOUT):
        ended = await trio.run_process([sys.executable, "-c", RELEASED, url], cwd=release, capture_stdout=True)
    assert json.loads(ended.stdout)[0]["schedule"]["last_run"] == before
    assert await last_run() > before
