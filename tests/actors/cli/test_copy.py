"""`tenure channels --copy-to` between real stores."""

import json
import logging
import math
import os
import signal
import sys
from datetime import UTC, datetime

import pytest
import time_machine
import trio

from actors import Child, one_for_one, open_system
from actors.app import App, current_job
from actors.cli import main
from actors.mq import ChannelWorker, channels, open_channels
from leases import open_store
from tests.actors.app._support import failed_jobs, until
from tests.actors.mq.processes import _released_member
from tests.actors.mq.processes.test_upgrade import writer as writer
from tests.leases._etcd import EtcdServer
from tests.leases.payload._redis import RedisServer

KILLED_APPLICATION = """
import math, os, sys, trio
from actors.mq import open_channels

async def main():
    async with open_channels(sys.argv[1]) as kv, kv.producer("jobs", retention=math.inf) as producer:
        await producer.put_many([b"a" * 5000, b"b"])
        async with kv.consumer("jobs") as consumer:
            await consumer.get()
            os.kill(os.getpid(), 9)

trio.run(main)
"""

KILLED_COPY = """
import os, sys
from actors.cli import main
from actors.mq._copy._target import ChannelCopy

ChannelCopy.publish = lambda self: os.kill(os.getpid(), 9)
main(sys.argv[1:])
"""


@pytest.fixture(scope="module")
def etcd():
    with EtcdServer(name="copy") as server:
        yield server


@pytest.fixture(scope="module")
def redis():
    with RedisServer() as server:
        yield server


@pytest.fixture
def tenure(capsys, caplog):
    caplog.set_level(logging.getLogger("tenure").level, "tenure")  # Restores the level that the command changes.

    async def run(*arguments, status=0):
        capsys.readouterr()
        found = await trio.to_thread.run_sync(main, ["channels", *arguments])
        out, err = capsys.readouterr()
        assert found == status, err
        return out + err

    return run


def body(number):
    return b"%04d" % number * (2000 if number % 50 == 0 else 50)


async def work(url, payload, count):
    """Return the payloads that a worker gets, and check that they are all."""
    found, done = [], trio.Event()

    async def handle(message):
        found.append(message.payload)
        if len(found) == count:
            done.set()

    async with open_system() as system, open_channels(url, payload=payload, system=system) as kv:
        await system.supervise(one_for_one(), Child(ChannelWorker(kv, "jobs", handle, concurrency=1)))
        await done.wait()
    assert [one.messages for one in await channels(url, "jobs")] == [0]
    return found


@pytest.mark.system
async def test_a_channel_travels_through_every_kind_of_store(tenure, etcd, redis, postgres_schema, tmp_path):
    stores = [
        (etcd.url("first"), redis.url),  # Only Redis makes bundles.
        (f"sqlite:{tmp_path}/a.db", None),
        (postgres_schema, None),
        (etcd.url("plain"), None),
        (f"sqlite:{tmp_path}/b.db", redis.url),
        (etcd.url("last"), redis.url),
    ]
    async with open_channels(stores[0][0], payload=redis.url) as kv:
        async with kv.producer("jobs", retention=math.inf, max_deliveries=1) as producer:
            await producer.put_many(map(body, range(400)))
        async with kv.consumer("jobs") as consumer:
            await (await consumer.get()).nack(error=KeyError("poison"))
            for _ in range(100):
                await (await consumer.get()).ack()
    for (url, payload), (to, payload_to) in zip(stores, stores[1:], strict=False):  # noqa: RUF007
        options = [
            *(["--payload", payload] if payload else []),
            *(["--copy-payload-to", payload_to] * bool(payload_to)),
        ]
        async with open_store(url) as store:
            before = await store.range("")
            (row,) = json.loads(await tenure(url, "--copy-to", to, "--json", *options))["channels"]
            assert await store.range("") == before
        assert (row["name"], row["messages"], row["dead_letters"]) == ("jobs", 299, 1)
    for url, payload in stores:
        assert await work(url, payload, 299) == [body(number) for number in range(101, 400)]
        async with open_channels(url, payload=payload) as kv:
            (letter,) = await kv.dead_letters("jobs")
        assert (letter.payload, letter.fate.error) == (body(0), "KeyError: 'poison'")


@pytest.mark.system
async def test_errors_name_the_payload_option_that_is_missing(tenure, etcd, redis, tmp_path):
    url, to = f"sqlite:{tmp_path}/a.db", etcd.url("small")
    async with open_channels(url, payload=redis.url) as kv, kv.producer("jobs", retention=3600) as producer:
        await producer.put(bytes(2_000_000))
    assert "give that store as --payload" in await tenure(url, "--copy-to", to, status=1)
    assert "--copy-payload-to" in await tenure(url, "--copy-to", to, "--payload", redis.url, status=1)
    async with open_store(to) as store:
        assert [item.key for item in (await store.range("")).items] == ["ids/channels/default"]


@pytest.mark.system
async def test_a_killed_copy_of_a_killed_application_can_be_repeated(tenure, postgres_schema, tmp_path):
    url = f"sqlite:{tmp_path}/a.db"
    for program in [KILLED_APPLICATION, url], [KILLED_COPY, "channels", url, "--copy-to", postgres_schema]:
        assert (await trio.run_process([sys.executable, "-c", *program], check=False)).returncode == -signal.SIGKILL
    assert await channels(postgres_schema) == ()
    assert "copied and verified" in await tenure(url, "--copy-to", postgres_schema)
    assert "already copied" in await tenure(url, "jobs", "--copy-to", postgres_schema)
    assert await work(postgres_schema, None, 2) == [b"a" * 5000, b"b"]


@pytest.mark.system
async def test_a_channel_of_the_first_release_is_copied(tenure, writer, etcd, redis, postgres_schema):
    url = etcd.url("released")
    write = [sys.executable, _released_member.__file__, url, redis.url, "write"]
    await trio.run_process(write, cwd=writer, env=os.environ | {"PYTHONPATH": str(writer)})
    await tenure(url, "--payload", redis.url, "--copy-to", postgres_schema)
    await trio.sleep(_released_member.TTL + 1)  # It was stored without a retention, but the copy keeps its messages.
    found = await work(postgres_schema, None, 299)
    assert [int(payload[:5]) for payload in found] == [300, 1, 3, *range(5, 300), 301]


def shop(url, runs):
    app = App("shop", store=url)

    @app.job(retries=0)
    async def ship(order: str):
        runs.append((order, current_job().id))
        if order == "lost" and url.startswith("sqlite:"):
            raise KeyError(order)

    @app.cron("0 0 1 1 *")
    async def report():
        runs.append(("report", current_job().scheduled_at.year))

    return app, ship


@pytest.mark.system
async def test_an_app_moves_from_sqlite_to_postgresql_with_its_jobs_and_cron_progress(
    tenure, postgres_schema, tmp_path
):
    url, runs, year = f"sqlite:{tmp_path}/shop.db", [], datetime.now(UTC).year
    first_deploy = "from tests.actors.cli.test_copy import deploy_a_year_ago as main; import sys; main(sys.argv[1])"
    await trio.run_process([sys.executable, "-c", first_deploy, url])
    app, ship = shop(url, runs)
    async with app.open(jobs="none"):
        ids = {"usual": await ship.enqueue("usual"), "urgent": await ship.options(priority=1).enqueue("urgent")}
        await ship.options(delay=86400).enqueue("later")
    (letter,) = await failed_jobs(url, "ship")

    kill = KILLED_COPY.replace("_target", "_queues").replace("ChannelCopy", "QueueCopy")
    killed = await trio.run_process(
        [sys.executable, "-c", kill, "channels", url, "--copy-to", postgres_schema], check=False
    )
    assert killed.returncode == -signal.SIGKILL
    assert not any(each.messages for each in await channels(postgres_schema, cluster="shop"))
    copied = json.loads(await tenure(url, "--copy-to", postgres_schema, "--json"))
    assert {row["name"]: (row["messages"], row["dead_letters"]) for row in copied["channels"]} == {
        "ship": (3, 1),
        "cron:report": (0, 0),
    }
    assert copied["schedules"] == ["apps/shop/schedules/report"]
    (copy,) = await failed_jobs(postgres_schema, "ship")
    assert (copy.id, copy.payload, copy.headers, copy.fate) == (letter.id, letter.payload, letter.headers, letter.fate)

    async with shop(postgres_schema, runs)[0].open():
        await tenure(postgres_schema, "ship", "--cluster", "shop", "--redrive")
        await until(lambda: len(runs) == 4)
    assert dict(runs) == {**ids, "lost": letter.id, "report": year}  # Only the copied record knows of the missed tick.
    assert (await tenure(url, "--copy-to", postgres_schema)).count("already copied") == 2
    assert [each.messages for each in await channels(postgres_schema, "ship", cluster="shop")] == [1]


def deploy_a_year_ago(url):
    async def deploy():
        app, ship = shop(url, runs := [])
        async with app.open():
            await ship.enqueue("lost")
            await until(lambda: runs)

    with time_machine.travel(datetime(datetime.now(UTC).year - 1, 6, 1, tzinfo=UTC)):
        trio.run(deploy)


@pytest.mark.system
async def test_jobs_move_from_etcd_and_are_refused_on_the_way_back(tenure, etcd, tmp_path):
    first, url, last, runs = etcd.url("app"), f"sqlite:{tmp_path}/shop.db", etcd.url("back"), []
    app, ship = shop(first, runs)
    async with app.open(jobs="none"):
        await ship.enqueue("from etcd")
    await tenure(first, "--copy-to", url)
    app, ship = shop(url, runs)
    async with app.open():
        await until(lambda: runs)
        await ship.options(delay=86400).enqueue("row")
    assert "queue 'ship' of app 'shop' has jobs" in await tenure(url, "--copy-to", last, status=1)
    async with open_store(last) as store:
        assert (await store.range("")).items == ()


async def test_a_running_application_on_sqlite_is_refused_and_no_target_is_created(tenure, tmp_path):
    url, to = f"sqlite:{tmp_path}/a.db", f"sqlite:{tmp_path}/b.db"
    async with open_channels(url) as kv, kv.producer("jobs"):
        assert "'jobs' is in use" in await tenure(url, "--copy-to", to, status=1)
    assert not (tmp_path / "b.db").exists()
    assert "the source itself" in await tenure(url, "--copy-to", url, status=1)
    for arguments in (
        ["--copy-to", "embedded:"],
        ["--copy-payload-to", to],
        ["jobs", "--delete", "--copy-to", to],
        ["typo", "--copy-to", to],
        ["--copy-to", "mysql://user:secret@localhost/shop"],
    ):
        assert "secret" not in await tenure(url, *arguments, status=2)
