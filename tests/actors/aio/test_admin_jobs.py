"""The Jobs tab of a mounted dashboard. The requests are in-process ASGI calls, on the virtual clock."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest
import trio

from actors import aio
from actors.mq import KvClient

from ..page._served import write_token
from ..page._shop import Shop
from ..page.test_panels import rows
from .test_admin_access import SECRET, SIGNED_IN, client_of, no_cooldowns, poll  # noqa: F401 (a fixture)

STAFF = {"Cookie": "user=staff"}
ALL = {"job": "charge", "id": None}


@asynccontextmanager
async def mounted(token_file=None, cron=None):
    def is_staff(scope):
        return (b"cookie", b"user=staff") in scope["headers"]

    shop = Shop(aio.AdminApp(admin_token_file=token_file, authorize=is_staff))
    if cron is not None:
        shop.app.cron(cron, name="report")(report)
    async with shop.app.open(), client_of(shop.app.admin) as client:
        yield shop, client


async def report() -> None:
    pass


async def fail(shop, *cards):
    ids = []
    for card in cards:
        ids.append(await shop.charge.enqueue(card))
        await trio.sleep(1)
    return ids


async def watch(client, seconds=4, tab="jobs", headers=None):
    """Keep a tab open like a browser, and return its last update."""
    for _ in range(seconds):
        await poll(client, tab=tab, headers=headers)
        await trio.sleep(1)
    return (await poll(client, tab=tab, headers=headers)).json()


async def listed(client, headers=STAFF):
    return (await client.get("/jobs/failed.json?job=charge", headers=headers)).json()["failed"]


async def test_the_tab_shows_counts_and_flags_an_unserved_backlog(autojump_clock):
    async with mounted() as (shop, client):
        await shop.export.enqueue()
        await fail(shop, "a", "b")
        update = await watch(client)
    assert [name for name, _ in update["head"]["tabs"]] == ["actors", "jobs", "channels", "leases"]
    charge, export = rows(update["part"])
    assert [charge[name] for name in ("Job", "State", "Backlog", "Failed", "Processes")] == ["charge", "idle", 0, 2, 1]
    assert (export["State"], export["Backlog"], export["Processes"]) == ("not served", 1, 0)
    assert export["Oldest"] > 2
    assert (update["jobs"]["unserved"], update["jobs"]["failed"]) == (["export"], [["charge", 2]])


async def test_throughput_is_the_rate_of_finished_jobs(autojump_clock):
    async def enqueue():
        while True:
            await shop.charge.enqueue("a")
            await trio.sleep(0.25)

    async with mounted() as (shop, client), trio.open_nursery() as nursery:
        shop.is_fixed = True
        nursery.start_soon(enqueue)
        update = await watch(client, 8)
        nursery.cancel_scope.cancel()
    assert rows(update["part"])[0]["Finished/s"] == update["jobs"]["sample"][1] == pytest.approx(4, abs=0.5)


async def test_schedules_appear_in_both_tabs(autojump_clock):
    async with mounted(cron="* * * * *") as (_, client):
        await trio.sleep(130)
        for tab in ("jobs", "schedules"):
            update = await watch(client, tab=tab)
            assert [tab, tab.title()] in update["head"]["tabs"]
            row = rows(update["part"])[-1]
            assert (row["Job"], row["Schedule"]) == ("report", "* * * * * (UTC)")
            assert row["Next run"] - row["Last run"] in (60, 120)  # 120 at the instant of a tick


async def test_the_store_is_polled_only_while_the_tab_is_open_and_an_outage_is_stale_data(autojump_clock, monkeypatch):
    calls, state, channels = [], "up", KvClient.channels

    async def faulty(self):
        calls.append(state)
        if state == "broken":
            raise OSError(SECRET)
        if state == "hung":
            await trio.sleep_forever()
        return await channels(self)

    monkeypatch.setattr(KvClient, "channels", faulty)
    async with mounted() as (shop, client):
        await fail(shop, "a")
        await watch(client, tab="")
        assert calls == []
        await watch(client)
        state = "broken"
        update = await watch(client)
        assert (update["jobs"]["problem"], rows(update["part"])[0]["Failed"]) == ("[redacted]", 1)
        assert (await watch(client, headers=STAFF))["jobs"]["problem"] == SECRET
        response = await client.get("/jobs/failed.json?job=unknown")
        assert (response.status_code, SECRET in response.text) == (503, False)
        state = "up"
        assert (await watch(client))["jobs"]["problem"] is None
        state = "hung"
        assert (await watch(client, 10, headers=STAFF))["jobs"]["problem"] == "no response"
        response = await client.post("/jobs/retry", json={**ALL, "job": "unknown"}, headers=STAFF)
        assert (response.status_code, "safe to repeat" in response.text) == (503, True)
        state = "up"
        assert (await watch(client, 60))["jobs"]["problem"] is None
        await trio.sleep(5)
        calls.clear()
        await trio.sleep(30)
        assert calls == []


async def test_arguments_and_errors_need_authorization(autojump_clock, tmp_path):
    async with mounted(write_token(tmp_path)) as (shop, client):
        (id_,) = await fail(shop, SECRET)
        for headers in (STAFF, SIGNED_IN):
            (row,) = await listed(client, headers)
            assert (row["id"], row["arguments"], row["attempts"]) == (id_, f"card='{SECRET}'", 1)
            assert SECRET in row["error"]
            assert SECRET in (await client.get("/tree.json", headers=headers)).text
        assert await listed(client, {}) == [
            {**row, "arguments": "[redacted]", "error": "[redacted]", "location": "[redacted]"}
        ]
        assert SECRET not in (await client.get("/tree.json")).text + str(await watch(client))


async def test_failed_jobs_are_retried_and_discarded(autojump_clock, caplog):
    async with mounted() as (shop, client):

        async def post(action, id_):
            response = await client.post(f"/jobs/{action}", json={**ALL, "id": id_}, headers=STAFF)
            await trio.sleep(1)
            return response.json()["count"] if response.is_success else response.status_code

        a, b, *others = await fail(shop, *"abcd")
        shop.is_fixed = True
        assert (await post("retry", a), await post("discard", b), await post("retry", b)) == (1, 1, 404)
        assert (shop.charged, [row["id"] for row in await listed(client)]) == (["a"], others)
        assert await post("retry", None) == 2
        shop.is_fixed = False
        await fail(shop, *"ef")
        assert await post("discard", None) == 2
        assert (sorted(shop.charged), await listed(client)) == (["a", "c", "d"], [])
    assert f"discard of failed job {b} of charge requested" in caplog.text


@pytest.mark.parametrize("action", ["retry", "discard"])
async def test_job_actions_need_authorization_and_the_same_origin(autojump_clock, tmp_path, action):
    other = {**STAFF, "Origin": "http://other.example"}
    refused = [
        ({}, 401),
        ({"Authorization": "Bearer wrong"}, 401),
        (other, 403),
        ({**other, "X-Forwarded-Host": "other.example"}, 403),
        ({**STAFF, "Origin": "http://localhost:81"}, 403),
        ({**STAFF, "Origin": "null"}, 403),
        ({**STAFF, "Sec-Fetch-Site": "same-site"}, 403),
        ({**STAFF, "Content-Type": "text/plain"}, 415),
    ]
    accepted = [SIGNED_IN, {**STAFF, "Origin": "http://localhost"}, {**other, "Sec-Fetch-Site": "same-origin"}]
    async with mounted(write_token(tmp_path)) as (shop, client):
        await fail(shop, "a")
        shop.is_fixed = True
        for headers, status in refused:
            assert (await client.post(f"/jobs/{action}", json=ALL, headers=headers)).status_code == status, headers
        assert (await client.get(f"/jobs/{action}", headers=STAFF)).status_code == 405
        assert (await client.post(f"/jobs/{action}", json={"job": "charge"}, headers=STAFF)).status_code == 400
        assert (await client.post("/actor/stop", json={"path": "/app"}, headers=STAFF)).status_code == 401
        assert len(await listed(client)) == 1
        for headers in accepted:
            assert (await client.post(f"/jobs/{action}", json=ALL, headers=headers)).status_code == 200, headers


async def test_the_list_and_its_text_are_bounded_and_printable(autojump_clock):
    async with mounted() as (shop, client):
        await fail(shop, "\0\x1b[2J\u202e" + "x" * 2**20)
        for _ in range(55):
            await shop.charge.enqueue("a")
        await trio.sleep(1)
        failed = await listed(client)
        assert len(failed) == 50
        for text in (failed[0]["arguments"], failed[0]["error"]):
            assert (r"\x00\x1b[2J" in text, text.isprintable(), len(text) <= 1000) == (True, True, True)
        headers = {**STAFF, "Content-Type": "application/json"}
        errors = [await client.get(f"/jobs/failed.json{query}") for query in ("", "?job=%ed%a0%bd%00" + "x" * 30_000)]
        for text in (b'"\\ud83d"', b'"\xff"', b'"\\u001b\\u0000"'):
            bodies = b'{"job": %b, "id": null}' % text, b'{"job": "charge", "id": %b}' % text
            errors += [await client.post("/jobs/discard", content=body, headers=headers) for body in bodies]
        for error in errors:
            assert error.status_code in (400, 404)
            assert (error.text[:-1].isprintable(), len(error.text) <= 1001) == (True, True)
