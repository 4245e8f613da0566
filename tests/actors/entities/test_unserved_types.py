"""An entity type that has stored data, but that no process serves, is reported."""

import sqlite3
from contextlib import closing

import attrs
import psycopg
import pytest
import trio

from actors import Request, handles
from actors.app import App, JobEnded
from actors.entities import Entity
from actors.entities._admin._inspect import list_entities
from actors.entities._admin._session import Selection
from actors.testing import eventually


@attrs.frozen
class Deposit(Request[int]):
    amount: int
    reminds: bool = False


class Wallet(Entity[Deposit, int]):
    @handles(Deposit)
    def deposit(self, msg):
        if msg.amount:  # An assignment would store the state, and a deposit of 0 stands for a read.
            self.state += msg.amount
        if msg.reminds:
            self.remind("later", Deposit(0), after=3600)
        return self.state


class Account(Wallet):
    stored_name = "Account"


class Renamed(Wallet):
    stored_name = "Wallet"


class Empty(Wallet):
    pass


@pytest.fixture(params=["sqlite", "postgresql"])
def url(request, tmp_path):
    if request.param == "sqlite":
        return f"sqlite:{tmp_path / 'bank.db'}"
    return request.getfixturevalue("postgres").create_database()


def app_of(url, *types):
    app = App("bank", store=url)
    for each in types:
        app.entity(each)
    return app


def failing(url):
    return [(each["type"], each["error"]) for each in list_entities(url, Selection(), failing=True, limit=None)]


@pytest.mark.parametrize("message", [Deposit(100), Deposit(0, reminds=True)], ids=["state", "reminder"])
async def test_a_replaced_type_is_reported_until_a_class_has_its_stored_name(url, caplog, message):
    async with (app := app_of(url, Wallet, Empty)).open():
        for key in "ab":
            await app.ref(Wallet, key).ask(message)
        await app.ref(Empty, "a").ask(Deposit(0))
    async with app_of(url, Account).open():
        await eventually(lambda: trio.to_thread.run_sync(failing, url), within=30)
    [(kind, error)] = await trio.to_thread.run_sync(failing, url)
    assert (kind, "stored_name = 'Wallet'" in error) == ("Wallet", True)
    async with (app := app_of(url, Renamed)).open():
        assert await app.ref(Renamed, "a").ask(Deposit(0)) == message.amount
    assert await trio.to_thread.run_sync(failing, url) == []
    assert (caplog.text.count("No process serves"), "stored_name = 'Wallet'" in caplog.text) == (1, True)


@pytest.mark.system
async def test_rolling_deploy_is_reported_when_the_last_old_process_has_gone(url, caplog, nursery):
    stop = trio.Event()

    async def run_old(task_status):
        async with (app := app_of(url, Wallet)).open():
            await app.ref(Wallet, "a").ask(Deposit(1))
            task_status.started()
            await stop.wait()

    await nursery.start(run_old)
    async with app_of(url, Account).open():
        await trio.sleep(2)
        assert "No process serves" not in caplog.text
        stop.set()
        await eventually(lambda: "stored entity type Wallet" in caplog.text, within=30)


async def test_the_sql_in_the_warning_deletes_only_that_type(url, caplog):
    async with (app := app_of(url, Wallet, Account)).open():
        for kind in Wallet, Account:
            await app.ref(kind, "a").ask(Deposit(5, reminds=True))
    async with app_of(url, Account).open():
        await eventually(lambda: "No process serves" in caplog.text, within=30)
    script = caplog.messages[-1].partition("ends the warning: ")[2]
    if url.startswith("sqlite:"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:"))) as connection:
            connection.executescript(script)
    else:
        with psycopg.connect(url) as connection:
            connection.execute(script)
    left = await trio.to_thread.run_sync(lambda: list(list_entities(url, Selection(), limit=None)))
    assert [(each["type"], each["reminders"]) for each in left] == [("Account", 1)]
    assert await trio.to_thread.run_sync(failing, url) == []


@pytest.mark.system
async def test_renamed_class_without_state_is_reported_when_its_job_ends(url, caplog, monkeypatch):
    monkeypatch.setattr("actors.entities._hosts._unserved.RECHECK_INTERVAL", 0.1)
    may_finish = trio.Event()

    def release(name):
        app = App("bank", store=url)

        @app.job(name="audit")
        async def audit() -> None:
            await may_finish.wait()

        @app.entity
        class Transfer(Entity[Deposit | JobEnded, int]):
            stored_name = name

            @handles(Deposit)
            def start(self, msg):
                self.enqueue(audit)
                return 0

            @handles(JobEnded)
            def ended(self, msg): ...

        return app, Transfer

    old, kind = release("Transfer")
    async with old.open(jobs="none"):
        await old.ref(kind, "a").ask(Deposit(1))
    async with release("Payment")[0].open():
        await trio.sleep(1)
        assert "No process serves" not in caplog.text
        may_finish.set()
        await eventually(lambda: "stored entity type Transfer" in caplog.text, within=30)
