"""Finding and repairing a stuck workflow, with the dashboard's routes and with `tenure entities`."""

import json
import sys
from datetime import datetime
from functools import partial
from urllib.parse import urlencode

import pytest
import trio

from actors.aio import AdminApp
from actors.cli import main
from actors.entities._admin._session import open_transaction
from actors.page import PageSettings
from leases import StoreError, StoreUnavailable
from tests._polling import until

from ..aio.test_admin_access import client_of
from ._orders import Orders
from ._served import write_token
from ._shop import standalone

pytestmark = [pytest.mark.system, pytest.mark.usefixtures("long_backoff")]


@pytest.fixture(params=["sqlite", "postgres"])
def url(request, tmp_path):
    return (
        f"sqlite:{tmp_path}/shop.db?timeout=60"
        if request.param == "sqlite"
        else request.getfixturevalue("postgres_url")
    )


@pytest.fixture
def settings(tmp_path):
    return PageSettings(admin_token_file=write_token(tmp_path))


@pytest.fixture
def cli(capsys):
    async def run(*arguments):
        status = await trio.to_thread.run_sync(main, ["entities", *arguments])
        output, errors = capsys.readouterr()
        assert status == 0, errors
        return json.loads(output) if "--json" in arguments else output

    return run


async def failing(page, field, *counts):
    """Wait until the failing entities have these counts, and return them."""
    read = partial(page.json, "/entities/failing.json")
    found = await until(read, accepts=lambda answer: tuple(each[field] for each in answer["entities"]) == counts)
    return found["entities"]


async def entity(page, **query):
    [found] = (await page.json(f"/entities/entity.json?{urlencode(query)}"))["entities"]
    return found


async def test_both_tools_list_the_jobs_of_one_entity(url, cli):
    orders = Orders(url)
    async with standalone(orders) as page:
        ship, pack, charge = await orders.place("17")
        await orders.place("170")
        expected = [
            (charge, "charge", "failed", "ValueError: card declined", None),
            (pack, "pack", "retrying", "OSError: no boxes", None),
            (ship, "ship", "waiting", None, "not_served"),
        ]
        for shown in await cli("show", url, "Order", "17", "--json"), await entity(page, key="17"):
            rows = [
                (each["id"], each["job"], each["state"], each["error"], each["reason"] and each["reason"]["code"])
                for each in shown["jobs"]
            ]
            assert (rows, shown["counts"]["jobs"]) == (expected, 3)
        text = await cli("show", url, "Order", "17")
        for part in f"{pack}: pack, retrying, due 2", "last error: OSError: no boxes", "No process serves this job.":
            assert part in text
        for limit in 0, 1:
            assert f"and {3 - limit} more" in await cli("show", url, "Order", "17", "--limit", str(limit))
        await orders.ship.cancel(ship)
        assert [each["id"] for each in (await entity(page, type="Order", key="17"))["jobs"]] == [charge, pack]
        assert (await page.json("/entities/entity.json?key=1"))["entities"] == []


async def test_show_names_the_jobs_that_it_cannot_read(url, cli, monkeypatch):
    async def unavailable(self, ids):
        raise StoreUnavailable("store", "find", "no route")

    orders = Orders(url)
    async with orders.app.open():
        ids = await orders.place("17")
    monkeypatch.setattr("actors._jobs.monitor.JobBrowser.summaries", unavailable)
    assert (await cli("show", url, "Order", "17", "--json"))["jobs"] == [{"id": id} for id in reversed(ids)]
    assert ids[0] in await cli("show", url, "Order", "17")


@pytest.mark.actor_system(unread_failures=LookupError)
@pytest.mark.parametrize("tool", ["dashboard", "command"])
async def test_failing_deliveries_are_listed_and_run_now_in_order(url, cli, settings, tool):
    orders = Orders(url)
    async with standalone(orders, settings) as page:
        await orders.place("healthy")
        for key in "17", "18":
            await orders.arm(key)
        rows = await failing(page, "retrying", 4, 4)
        listed = await cli("list", url, "--failing", "--json")
        assert [(each["key"], each["error"]) for each in listed] == [(each["key"], each["error"]) for each in rows]
        assert (await cli("list", url)).count("failing (4 retrying): LookupError: <img src=x> no stock") == 2
        assert await cli("redrive", url, "Order", "--json") == {"dead_letters": 0}
        assert await cli("redrive", url, "Order", "healthy", "--json") == {"dead_letters": 0}
        assert (await page.post("/entities/redrive", {"type": "Order", "key": "healthy"})).status == 404
        expire = (await entity(page, key="17"))["reminders"][-1]

        orders.is_fixed = True
        if tool == "dashboard":
            assert json.loads((await page.post("/entities/redrive", {"type": "Order", "key": "17"})).body) == {
                "count": 4
            }
        else:
            command = [sys.executable, "-m", "actors.cli", "entities", "redrive", url, "Order", "17"]
            done = await trio.run_process(command, capture_stdout=True)
            assert done.stdout == b"Redriven dead letters: 0, retrying: 4.\n"
        assert [each["key"] for each in await failing(page, "retrying", 4)] == ["18"]
        assert orders.notes == ["a", "b", "c", "tick"]
        tick, unchanged = (await entity(page, key="17"))["reminders"]
        assert (unchanged, tick["error"]) == (expire, "")
        between = datetime.fromisoformat(expire["due"]) - datetime.fromisoformat(tick["due"])
        assert between.total_seconds() == pytest.approx(86400 - 7200, abs=1)


@pytest.mark.parametrize("key", ["", "a b&c", "\0\n\ud83d", "é" * 512, "x" * 1024], ids=len)
async def test_the_dead_letters_of_any_key_can_be_opened_and_redriven(url, settings, key):
    orders = Orders(url, max_attempts=1)
    async with standalone(orders, settings) as page:
        await orders.arm(key)
        [row] = await failing(page, "dead_letters", 4)
        name = {field: row.get(field) for field in ("type", "key", "hex")}
        shown = await entity(page, **{field: value for field, value in name.items() if value})
        assert [each["message"] for each in shown["dead_letters"]].count('{"text": "a"}') == 1
        orders.is_fixed = True
        assert (await page.post("/entities/redrive", name)).status == 200
        await until(lambda: len(orders.notes) == 4)


@pytest.mark.actor_system(unread_failures=LookupError)
async def test_a_redacted_client_learns_no_key_and_changes_nothing(tmp_path, settings):
    orders = Orders(f"sqlite:{tmp_path}/shop.db")
    async with standalone(orders, settings) as page:
        await orders.arm("alice\n")
        hidden = {"key": "[redacted]", "error": "[redacted]"}
        await failing(page, "retrying", 4)
        listed = (await page.json("/entities/failing.json", token=""))["entities"]
        assert listed == [{"type": "Order", "retrying": 4, "dead_letters": 0, **hidden}]
        replies = [
            await page.get(f"/entities/entity.json?{query}", "") for query in ("key=alice%0A", "key=bob", "hex=x")
        ]
        assert {(each.status, each.body) for each in replies} == {(403, b"Sign in to see an entity.\n")}
        name = {"type": "Order", "key": "alice\n"}
        assert (await page.post("/entities/redrive", name, token="wrong")).status == 401
        assert (await page.post("/entities/redrive", name)).status == 200


@pytest.mark.actor_system(unread_failures=LookupError)
async def test_a_mounted_dashboard_follows_the_login(tmp_path):
    staff, name = {"Cookie": "user=staff"}, {"type": "Order", "key": "alice"}
    admin = AdminApp(authorize=lambda scope: (b"cookie", b"user=staff") in scope["headers"])
    orders = Orders(f"sqlite:{tmp_path}/shop.db", admin)
    async with orders.app.open(), client_of(admin) as client:
        await orders.arm("alice")
        read = partial(client.get, "/entities/failing.json")
        assert "alice" not in (await until(read, accepts=lambda answer: answer.json()["entities"])).text
        assert (await client.get("/entities/entity.json?key=alice")).status_code == 403
        assert "no stock" in (await client.get("/entities/entity.json?key=alice", headers=staff)).text
        refused = await client.post("/entities/redrive", json=name)
        assert refused.status_code == (await client.post("/jobs/retry", json={})).status_code != 200
        assert (await client.post("/entities/redrive", json=name, headers=staff)).status_code == 200


async def test_invalid_requests_are_refused(url, settings):
    async with standalone(Orders(url), settings) as page:
        for query in "hex=x", "hex=ff", "type=%00", f"key={'x' * 1025}":
            assert (await page.get(f"/entities/entity.json?{query}")).status == 400
        for body in {}, {"type": "Order"}, {"type": "Order", "key": None}, {"type": "\0", "key": ""}:
            assert (await page.post("/entities/redrive", body)).status == 400


async def test_a_store_in_memory_is_reported_as_unreadable():
    async with standalone(Orders("embedded:")) as page:
        assert not (await page.json("/entities/failing.json"))["is_readable"]


@pytest.mark.actor_system(unread_failures=LookupError)
async def test_a_relative_path_survives_a_change_of_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    orders = Orders("sqlite:shop.db")
    async with standalone(orders) as page:
        monkeypatch.chdir(tmp_path.parent)
        await orders.arm("17")
        assert (await failing(page, "retrying", 4))[0]["key"] == "17"


def test_a_read_ends_at_its_timeout(url):
    assert main(["migrate", url]) == 0
    endless = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT 1 FROM n) SELECT count(*) FROM n"
    with pytest.raises(StoreError), open_transaction(url, "test", timeout=0.2) as (transaction, _):
        next(transaction.rows(endless))
