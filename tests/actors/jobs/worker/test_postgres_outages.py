"""An app on a real PostgreSQL that restarts, is read-only or loses commits. `tests/acceptance` has long outages."""

import shutil
from contextlib import ExitStack
from functools import partial

import pytest
import trio

from actors._jobs.table._values import State
from actors.app import App
from tests._postgres import PostgresServer, sql, until as until_row
from tests.actors.app._support import until

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def server():
    with PostgresServer() as server:
        yield server


@pytest.fixture(params=["direct", "pgbouncer"])
def urls(server, request, monkeypatch):
    """The URL of a new database, and the one for the app."""
    monkeypatch.setattr("actors._jobs.table._postgres._worker.BEAT_INTERVAL", 0.2)
    with ExitStack() as stack:
        url = through = server.create_database()
        if request.param == "pgbouncer":
            through = url.replace(server.endpoint, stack.enter_context(server.pooler(server_login_retry=0)))
        yield url, f"{through}?timeout=30"


class Shop:
    """An app whose jobs run until the test ends them."""

    def __init__(self, url):
        self.app = App("shop", store=url)
        self.starts = []
        self.ends = {name: trio.Event() for name in ("short", "long", "later")}

        @self.app.job
        async def work(name: str):
            self.starts.append(name)
            await self.ends[name].wait()

        self.work = work

    async def start(self, *names):
        for name in names:
            await self.work.enqueue(name)
            await until(partial(self.starts.__contains__, name))


async def until_succeeded(url, count):
    await until_row(url, f"SELECT 1 FROM tenure_jobs WHERE state = {State.SUCCEEDED} HAVING count(*) = {count}")


def set_read_only(url, value):
    sql(url, f"ALTER SYSTEM SET default_transaction_read_only = {value}")
    sql(url, "SELECT pg_reload_conf()")


@pytest.mark.parametrize("outage", ["restart", "read-only"])
async def test_an_outage_neither_interrupts_a_job_nor_loses_its_result(server, urls, caplog, outage):
    url, shop = urls[0], Shop(urls[1])
    begin, end = server.kill, server.start
    if outage == "read-only":
        begin, end = partial(set_read_only, url, "on"), partial(set_read_only, url, "off")
    async with shop.app.open(), trio.open_nursery() as nursery:
        await shop.start("short", "long")
        await trio.to_thread.run_sync(begin)
        try:
            if outage == "read-only":  # During a restart, PgBouncer may hold a call instead of failing it.
                await until(lambda: "cannot renew its claims" in caplog.text)
            shop.ends["short"].set()
            nursery.start_soon(shop.start, "later")
            await trio.sleep(0.5)
        finally:
            await trio.to_thread.run_sync(end)
        await until_succeeded(url, 1)
        await until(lambda: "later" in shop.starts)
        for event in shop.ends.values():
            event.set()
        await until_succeeded(url, 3)
    assert shop.starts == ["short", "long", "later"]
    assert sql(url, "SELECT max(runs), max(crashes + failures) FROM tenure_jobs") == [(1, 0)]


@pytest.mark.parametrize("loss", ["failover", "restore"])
async def test_a_job_whose_result_the_database_has_lost_runs_again(server, urls, loss):
    def back_up():
        if loss == "restore":
            server.run("pg_dump", "--format=custom", "--file=dump", url)
        else:
            server.run("pg_basebackup", "-D", "copy", "-h", server.place, *options)

    def go_back():
        if loss == "restore":
            patient = f"{url}?options=-cdeadlock_timeout%3D30s"  # The app gives way in a deadlock.
            server.run("pg_restore", "--clean", "--single-transaction", "--dbname", patient, "dump")
        else:
            server.kill()
            shutil.rmtree(server.place / "data")
            (server.place / "copy").rename(server.place / "data")
            server.start()

    url, shop = urls[0], Shop(urls[1])
    options = f"--port={server.port}", "--username=tenure", "--checkpoint=fast", "--no-sync"
    async with shop.app.open():
        await shop.start("short")
        await trio.to_thread.run_sync(back_up)
        shop.ends["short"].set()
        await until_succeeded(url, 1)
        await trio.to_thread.run_sync(go_back)
        await until_succeeded(url, 1)
    assert shop.starts == ["short", "short"]
