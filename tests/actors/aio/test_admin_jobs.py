"""The Jobs tab of a mounted dashboard. The requests are in-process ASGI calls, on the virtual clock."""

from contextlib import asynccontextmanager

import pytest
import trio

from actors import aio
from actors._jobs.monitor import JobMonitor
from actors.app import App
from tests._subprocess import TIMEOUT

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


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_the_tab_shows_counts_and_flags_an_unserved_backlog(autojump_clock):
    async with mounted() as (shop, client):
        await shop.export.enqueue()
        await fail(shop, "a", "b")
        update = await watch(client)
    assert [name for name, _ in update["head"]["tabs"]] == ["actors", "jobs", "leases"]
    charge, export = rows(update["part"])
    assert [charge[name] for name in ("Job", "State", "Waiting", "Failed", "Processes")] == ["charge", "idle", 0, 2, 1]
    assert (export["State"], export["Waiting"], export["Processes"]) == ("not served", 1, 0)
    assert export["Longest wait"] > 2
    assert (update["jobs"]["unserved"], update["head"]["home"]) == (["export"], "jobs")
    assert update["jobs"]["sample"][2:] == [2, export["Longest wait"], 1]
    assert [served for _, _, served in update["jobs"]["workers"]] == [["charge"]]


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
        assert rows((await watch(client))["part"])[-1]["Job"] == "report"
        update = await watch(client, tab="schedules")
    assert ["schedules", "Schedules"] in update["head"]["tabs"]
    (row,) = rows(update["part"])
    assert (row["Job"], row["Schedule"]) == ("report", "* * * * * (UTC)")
    assert row["Outcome"] == "succeeded"
    assert 55 < row["Next run"] - row["Last run"] < 121  # 120 at the instant of a tick


async def test_the_backlog_of_a_removed_job_is_not_blamed_on_the_workers(tmp_path):
    old, new = (App("shop", f"sqlite:{tmp_path}/shop.db", admin=aio.AdminApp()) for _ in range(2))
    await old.job(report).enqueue()
    new.job(name="other")(report)
    async with new.open(), client_of(new.admin) as client:
        with trio.fail_after(TIMEOUT):
            while not (update := await watch(client, 1))["jobs"]["sample"]:
                pass
    assert (update["jobs"]["removed"], update["jobs"]["unserved"]) == (["report"], [])
    assert rows(update["part"])[-1]["State"] == "not in this version"


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_the_store_is_polled_only_while_the_tab_is_open_and_an_outage_is_stale_data(autojump_clock, monkeypatch):
    calls, state, jobs = [], "up", JobMonitor.jobs

    async def faulty(self):
        calls.append(state)
        if state == "broken":
            raise OSError(SECRET)
        if state == "hung":
            await trio.sleep_forever()
        return await jobs(self)

    monkeypatch.setattr(JobMonitor, "jobs", faulty)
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


@pytest.mark.actor_system(unread_failures=ValueError)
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


@pytest.mark.actor_system(unread_failures=ValueError)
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
    assert f"discard of job {b} of charge requested" in caplog.text


@pytest.mark.parametrize("action", ["retry", "discard"])
@pytest.mark.actor_system(unread_failures=ValueError)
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


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_the_list_and_its_text_are_bounded_and_printable(autojump_clock):
    async with mounted() as (shop, client):
        await fail(shop, "\0\x1b[2J\u202e" + "x" * 5000)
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


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_failures_are_listed_in_either_order(autojump_clock):
    async with mounted() as (shop, client):
        ids = await fail(shop, "a", "b")
        for count in 2, 52:
            ids += await fail(shop, *"c" * (count - len(ids)))
            newest = (await client.get("/jobs/failed.json?job=charge&order=newest")).json()["failed"]
            assert [row["id"] for row in newest] == ids[::-1][:50]
        assert [row["id"] for row in await listed(client)] == ids[:50]
        page = (await client.get("/jobs/list.json?state=failed")).json()
        rest = (await client.get("/jobs/list.json", params={"job": "charge", "after": page["after"]})).json()
        assert ([row["id"] for row in page["jobs"] + rest["jobs"]], rest["after"]) == (ids[::-1], None)
        for query in (
            "failed.json?job=charge&order=new",
            "list.json?state=x",
            "list.json?limit=0",
            "list.json?after=nan_1_",
        ):
            assert (await client.get(f"/jobs/{query}")).status_code == 400
        for query in "list.json?job=unknown", "job.json?id=unknown", "job.json?id=%00%ed%a0%bd":
            assert (await client.get(f"/jobs/{query}")).status_code == 404


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_every_route_redacts_arguments_keys_results_and_tracebacks(autojump_clock):
    async with mounted() as (shop, client):
        (failed,) = await fail(shop, SECRET)
        shop.is_fixed = True
        await shop.charge.result(done := await shop.charge.enqueue(SECRET))
        _, waiting = [
            await shop.charge.options(lock=SECRET, unique=f"{SECRET}{n}", delay=9).enqueue("a") for n in (1, 2)
        ]
        for url in "list.json", *(f"job.json?id={id}" for id in (failed, done, waiting)):
            hidden, full = await client.get(f"/jobs/{url}"), await client.get(f"/jobs/{url}", headers=STAFF)
            assert (SECRET in full.text, SECRET in hidden.text, "_shop.py" in hidden.text) == (True, False, False), url
            assert hidden.headers["Tenure-Redacted"]
        url = f"/jobs/job.json?id={await shop.charge.enqueue('hang')}"
        await trio.sleep(1)
        assert "_shop.py" in (await client.get(url, headers=STAFF)).json()["stack"][0]
        assert (await client.get(url)).json()["stack"] == ["[redacted]"]
        job = (await client.get(f"/jobs/job.json?id={failed}")).json()
        assert (job["id"], job["job"], job["state"]) == (failed, "charge", "failed")
        assert job["attempts"][0]["traceback"] == job["arguments"] == ["[redacted]"]
        assert (await client.get(f"/jobs/job.json?id={done}", headers=STAFF)).json()["result"] == f"'paid {SECRET}'"


@pytest.mark.parametrize("action", ["cancel", "pause", "resume"])
async def test_the_new_actions_need_authorization_and_the_same_origin(autojump_clock, tmp_path, action):
    body = {"job": "export"} | ({"id": None, "state": "waiting"} if action == "cancel" else {})
    async with mounted(write_token(tmp_path)) as (_, client):
        for headers, status in ({}, 401), ({**STAFF, "Origin": "http://other.example"}, 403), (STAFF, 200):
            assert (await client.post(f"/jobs/{action}", json=body, headers=headers)).status_code == status


async def test_jobs_are_cancelled_and_paused(autojump_clock):
    async with mounted() as (shop, client):

        async def post(action, **body):
            response = await client.post(f"/jobs/{action}", json={"job": "export", **body}, headers=STAFF)
            return response.json() if response.is_success else response.status_code

        first, *_ = [await shop.export.options(delay=delay).enqueue() for delay in (0, 0, 0, 3600)]
        assert [await post("cancel", id=first, job="charge"), await post("cancel", id="\0")] == [404, 404]
        assert [await post("cancel", id=first), await post("cancel", id=first)] == [{"count": 1}, 404]
        assert [await post("cancel", id=None), await post("discard", id=None, state="waiting")] == [400, 400]
        assert await post("cancel", id=None, state="waiting") == {"count": 2}
        assert await post("pause") == {"is_paused": True}
        export = rows((await watch(client))["part"])[1]
        assert [export[name] for name in ("State", "Scheduled", "Cancelled")] == ["paused", 1, 3]


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.system
async def test_actions_on_all_jobs_can_be_sent_in_parts(autojump_clock, monkeypatch):
    monkeypatch.setattr("actors.page._jobs_api.PART_TIME", 0)
    async with mounted() as (shop, client):

        async def parts(action, state):
            counts, part = [], {"after": ""}
            while "after" in part:
                body = {**ALL, "state": state, "after": part["after"]}
                counts.append(
                    (part := (await client.post(f"/jobs/{action}", json=body, headers=STAFF)).json())["count"]
                )
            return [count for count in counts if count]

        await shop.app.enqueue_many(shop.charge.prepare("a") for _ in range(1001))
        await trio.sleep(60)
        await shop.charge.pause()
        assert await parts("retry", "failed") == [500, 500, 1]
        assert await parts("cancel", "waiting") == [500, 500, 1]


async def test_a_worker_shows_its_jobs_and_their_stacks(autojump_clock):
    async with mounted() as (shop, client):
        first, second = [await shop.charge.enqueue("hang") for _ in range(2)]
        await trio.sleep(30)
        actor = (await client.get("/actor.json?path=/app/charge", headers=STAFF)).json()
        assert (actor["state"], actor["message"]) == ("running", f"job charge {first} and 1 more")
        assert [(job["label"], round(job["age"])) for job in actor["jobs"]] == [
            (f"job charge {id}", 30) for id in (first, second)
        ]
        assert actor["stack"] == actor["jobs"][1]["stack"]
        assert actor["stack"][0].endswith(".<locals>.charge")
        assert "_shop.py" not in (await client.get("/actor.json?path=/app/charge")).text
        await shop.charge.cancel(first), await shop.charge.cancel(second)
        await trio.sleep(1)
        assert (await client.get("/actor.json?path=/app/charge")).json()["state"] == "idle"
