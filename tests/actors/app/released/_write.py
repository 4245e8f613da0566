"""The script that wrote the fixtures: `python -m tests.actors.app.released._write NEW_FOLDER`.

It documents them and is a model for those of a later release. Never replace the fixtures with its output.

Each step is a process that runs the release's code, with a clock set to 2020 and a made-up host name, boot id and path.
The script takes several minutes, because it waits for the leases of the processes that it kills.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from base64 import b64decode
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from uuid import UUID

import time_machine
import trio

import actors
from actors import DoNotRetry
from actors.app import current_job
from actors.mq import open_channels
from leases import open_store
from leases._store._builtin_payloads import BuiltinPayloads
from leases.sqlite import _clock
from tests._postgres import PostgresServer
from tests._releases import extract_release
from tests._subprocess import ROOT
from tests.leases._etcd import EtcdServer

from ._shop import DUE, JOBS, RELEASE, Checkout, Shop
from ._stores import ETCD_PREFIX, STORES

LEASE_TTL = 20


class Steps:
    """The steps that the released code runs. Each prints one line of JSON for every job that it enqueues."""

    def __init__(self, url):
        self.url = url
        self.starts = Counter()
        self.hangs = set()

    def shop(self, *, entities=False, schedules=False):
        return Shop(self.url, self.run, entities=entities, schedules=schedules)

    async def run(self, label, args, kwargs):
        label = label or current_job().id
        self.starts[label] += 1
        if label in self.hangs:
            await trio.sleep_forever()
        elif label in ("not retried", "retried by an operator"):
            raise DoNotRetry("card expired")
        elif label in ("retrying", "out of retries", "in backoff"):
            raise ConnectionError("no route to the mail server")
        elif label.startswith("report"):
            raise ValueError("no sales data")
        elif "crash" in label:
            await trio.sleep(2)  # The worker stores that the job is running.
            os.kill(os.getpid(), signal.SIGKILL)

    async def enqueue(self, shop, label):
        job, now = JOBS[label], time.time()
        delay = DUE.timestamp() - now if job.state == "delayed" else job.delay
        if job.in_outbox:
            job_id = await shop.app.ref(shop.cart, "cart-1").ask(Checkout(label, delay, job.priority))
        else:
            call = shop.jobs[job.name].options(delay=delay, priority=job.priority)
            job_id = await call.enqueue(label, *job.args, **job.kwargs)
        assert time.time() - now < 1, "the machine is too slow to record the time of a job"
        print(json.dumps({label: {"id": job_id, "enqueued_at": now, "scheduled_at": now + delay}}), flush=True)

    async def until_started(self, counts):
        while any(self.starts[label] < count for label, count in counts.items()):  # noqa: ASYNC110
            await trio.sleep(0.05)

    async def fail_jobs(self):
        """The first deploy, which also creates the records of the schedules."""
        shop = self.shop(schedules=True)
        labels = [label for label, job in JOBS.items() if job.name in ("charge", "email", "sync")]
        async with shop.app.open():
            async with trio.open_nursery() as nursery:
                for label in labels:
                    nursery.start_soon(self.enqueue, shop, label)
            await self.until_started({label: JOBS[label].failures or 1 for label in labels})
        async with open_channels(self.url, cluster="shop") as client:
            await client.configure("charge", max_dead_letters=50)
            (letter,) = [one for one in await client.dead_letters("charge") if b"operator" in one.payload["label"]]
            assert await client.redrive("charge", id=letter.id) == 1

    async def fail_tick(self):
        async with self.shop(schedules=True).app.open(jobs="report"):
            await self.until_started({"report-20200602T010000Z": 1})

    async def interrupt_tick(self):
        self.hangs = {"report-20200603T010000Z"}
        with trio.CancelScope() as scope:
            async with self.shop(schedules=True).app.open(jobs="report"):
                await self.until_started(Counter(self.hangs))
                scope.cancel()

    async def interrupt_two_workers(self):
        self.hangs, first, second = {"first worker", "second worker"}, self.shop(), self.shop()
        with trio.CancelScope() as scope:
            async with first.app.open(jobs="index"), second.app.open(jobs="index"):
                await trio.sleep(3)  # The producer learns of both sub-channels.
                for label in sorted(self.hangs):
                    await self.enqueue(first, label)
                await self.until_started(Counter(self.hangs))
                scope.cancel()
        async with open_channels(self.url, cluster="shop") as client:
            assert [sub.messages for sub in (await client.channel("index")).subs] == [1, 1]

    async def crash(self, label, attempt):
        shop = self.shop()
        async with shop.app.open(jobs=JOBS[label].name):
            if attempt == "1":
                await self.enqueue(shop, label)
            await trio.sleep_forever()

    async def fail_crashed_job(self):
        async with self.shop().app.open(jobs="resize"), open_channels(self.url, cluster="shop") as client:
            while not await client.dead_letters("resize"):  # noqa: ASYNC110
                await trio.sleep(0.1)

    async def enqueue_waiting_jobs(self):
        shop = self.shop(entities=not self.url.startswith("etcd:"))
        async with shop.app.open(jobs="none"):
            for label, job in JOBS.items():
                if job.name in ("ship", "audit.values", "attach", "notify") and (shop.cart or not job.in_outbox):
                    await self.enqueue(shop, label)

    async def compact(self):
        await compact(self.url, after=LEASE_TTL)


async def compact(url, after=0):
    """Let short leases expire for `after` seconds, and drop the history, which is most of a store's size."""
    async with open_store(url) as store:
        await trio.sleep(after)
        await store.compact((await store.status()).revision)


def hide_machine(url):
    """Replace what the release stores about the machine. A channel records the path of its SQLite file."""
    socket.gethostname = lambda: "example"
    _clock.boot_id = lambda: str(UUID(int=0))
    if url.startswith("sqlite:"):
        BuiltinPayloads.uid = property(lambda _: "sqlite:/var/lib/app/shop.db", lambda *_: None)


def run_step(release, url, now, name, *arguments):
    assert Path(actors.__file__).is_relative_to(release)
    hide_machine(url)

    async def step():
        with trio.fail_after(120):
            await getattr(Steps(url), name)(*arguments)

    with time_machine.travel(float(now)):
        trio.run(step)


def write_store(release, url):
    """Run all steps on one store, and return the jobs that they enqueued."""
    jobs, now = {}, datetime(2020, 6, 1, 12, tzinfo=UTC)

    def step(name, *arguments, after=timedelta(minutes=1)):
        nonlocal now
        now += after
        command = ["-m", __spec__.name, "step", release, url, str(now.timestamp()), name, *arguments]
        done = run_release(release, *command)
        assert done.returncode == (-signal.SIGKILL if name == "crash" else 0), (url, name, done.returncode)
        for line in done.stdout.splitlines():
            jobs.update(json.loads(line))
        if name == "crash":
            time.sleep(LEASE_TTL + 2)

    step("fail_jobs")
    step("enqueue_waiting_jobs")
    step("fail_tick", after=timedelta(days=1))
    step("interrupt_tick", after=timedelta(days=1))
    for attempt in "123":
        step("crash", "failed by crashes", attempt)
    step("fail_crashed_job")
    for attempt in "123":
        step("crash", "crashed three times", attempt)
    step("crash", "crashed once", "1")
    step("interrupt_two_workers")
    step("compact")
    return {label: jobs[label] for label in JOBS if label in jobs}


def run_release(release, *arguments):
    environment = os.environ | {"PYTHONPATH": f"{release}{os.pathsep}{ROOT}"}
    return subprocess.run([sys.executable, "-P", *arguments], env=environment, stdout=subprocess.PIPE, check=False)


def dump_postgres(server, url):
    """Return a dump without comments, which name the server's build, and without commands that only psql knows."""
    dump = server.run("pg_dump", "--inserts", "--no-owner", "--no-privileges", url)
    return re.sub(r"\n{3,}", "\n\n", re.sub(r"(?m)^(--|\\(un)?restrict ).*\n", "", dump)).strip() + "\n"


def dump_etcd(server):
    keys = {
        b64decode(item["key"]).decode(): {
            "create_revision": int(item["create_revision"]),
            "mod_revision": int(item["mod_revision"]),
            "lease": item.get("lease", "0"),
            "value": item.get("value", ""),
        }
        for item in server.ask("/v3/kv/range", {"key": "AA==", "range_end": "AA=="})["kvs"]
    }
    ids = sorted(lease["ID"] for lease in server.ask("/v3/lease/leases", {})["leases"])
    leases = {each: int(server.ask("/v3/lease/timetolive", {"ID": each})["grantedTTL"]) for each in ids}
    return {"leases": leases, "keys": keys}


def write_databases(commit, script, output):
    """Write the SQLite and PostgreSQL fixtures of a later release into the new folder `output`.

    For each store, the release runs `python -m SCRIPT store RELEASE_FOLDER URL SCRATCH_FOLDER OUTPUT_STEM`. Every
    `*.db` file in the scratch folder becomes a fixture.
    """
    output.mkdir()
    with tempfile.TemporaryDirectory() as scratch, PostgresServer() as postgres:
        release = extract_release(commit, Path(scratch, "release"))
        urls = {"sqlite": f"sqlite:{scratch}/sqlite.db", "postgres": postgres.create_database()}
        for name, url in urls.items():
            run_release(release, "-m", script, "store", release, url, scratch, output / name).check_returncode()
        for path in Path(scratch).glob("*.db"):
            with closing(sqlite3.connect(path)) as file:
                file.execute("VACUUM INTO ?", (str(output / path.name),))
        (output / "postgres.sql").write_text(dump_postgres(postgres, urls["postgres"]))


def write_fixtures(output):
    output.mkdir()
    with tempfile.TemporaryDirectory() as scratch, PostgresServer() as postgres, EtcdServer() as etcd:
        release, file = extract_release(RELEASE, Path(scratch, "release")), Path(scratch, "shop.db")
        urls = f"sqlite:{file}", postgres.create_database(), etcd.url(ETCD_PREFIX)
        with ThreadPoolExecutor(len(urls)) as pool:
            jobs = dict(zip(STORES, pool.map(lambda url: write_store(release, url), urls), strict=True))
        cli = "import sys; from actors.cli import main; sys.exit(main(sys.argv[1:]))"
        run_release(release, "-c", cli, "entities", "export", urls[0], output / "export.jsonl").check_returncode()
        with closing(sqlite3.connect(file)) as connection:
            connection.execute("VACUUM")
        shutil.copy(file, output)
        (output / "postgres.sql").write_text(dump_postgres(postgres, urls[1]))
        (output / "etcd.json").write_text(json.dumps(dump_etcd(etcd), indent=1) + "\n")
        (output / "jobs.json").write_text(json.dumps(jobs, indent=1) + "\n")


if __name__ == "__main__":
    if sys.argv[1] == "step":
        run_step(*sys.argv[2:])
    else:
        write_fixtures(Path(sys.argv[1]))
