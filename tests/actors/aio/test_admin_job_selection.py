"""Searching, counting and acting on selections through the dashboard's routes, on the virtual clock."""

import pytest
import trio

from .test_admin_access import no_cooldowns  # noqa: F401 (a fixture)
from .test_admin_jobs import STAFF, fail, mounted


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr("actors.page._jobs_api.PART_TIME", 0)
    monkeypatch.setattr("actors._jobs.monitor._selection.STEP", 3)


async def read(client, name, **query):
    """Return the responses of all parts."""
    parts = [{"after": ""}]
    while (after := parts[-1]["after"]) is not None:
        parts.append((await client.get(f"/jobs/{name}.json", params={**query, "after": after}, headers=STAFF)).json())
    return parts[1:]


async def act(client, action, after="", **body):
    """Send an action in parts, between which jobs run, and return the count."""
    count = 0
    while after is not None:
        sent = {"job": None, "id": None, "after": after, **body}
        part = (await client.post(f"/jobs/{action}", json=sent, headers=STAFF)).json()
        count, after = count + part["count"], part.get("after")
        await trio.sleep(5)
    return count


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_search_reports_its_progress_in_parts(autojump_clock):
    async with mounted() as (shop, client):
        ids = await fail(shop, "visa", *["amex"] * 7, "visa")
        parts = await read(client, "list", match="VISA")
        assert [row["id"] for part in parts for row in part["jobs"]] == [ids[-1], ids[0]]
        assert [part["searched"] for part in parts] == [3, 3, 3, 0]


@pytest.mark.parametrize("match", [None, "visa"])
async def test_an_action_touches_once_each_job_that_was_counted(autojump_clock, match):
    async with mounted() as (shop, client):
        ids = await fail(shop, *["visa", "amex"] * 5)
        parts = await read(client, "count", state="failed", **({"match": match} if match else {}))
        await trio.sleep(1)
        ids += await fail(shop, "visa")
        count = await act(client, "retry", parts[-1]["start"], match=match)
        assert count == sum(part["count"] for part in parts) == (5 if match else 10)
        assert [len((await shop.charge.get(id)).attempts) for id in ids] == [2, 1 if match else 2] * 5 + [1]


async def test_cancelling_a_state_spares_the_jobs_that_have_reached_it_since(autojump_clock):
    async with mounted() as (shop, client):
        waiting, due = await shop.export.enqueue(), await shop.export.options(delay=10).enqueue()
        (counted,) = await read(client, "count", state="waiting")
        await trio.sleep(20)
        new = await shop.export.enqueue()
        assert counted["count"] == await act(client, "cancel", counted["start"], state="waiting") == 1
        assert [(await shop.export.get(id)).state for id in (waiting, due, new)] == ["cancelled", "waiting", "waiting"]


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_redacted_client_cannot_search_and_has_nothing_decoded(autojump_clock, monkeypatch):
    async with mounted() as (shop, client):
        (failed,) = await fail(shop, "visa")
        shop.is_fixed = True
        (succeeded,) = await fail(shop, "amex")
        monkeypatch.delattr("transport.wire._values._split")
        for path in "list.json?", "count.json?state=failed&", "failed.json?job=charge&":
            right, wrong = [await client.get(f"/jobs/{path}match={text}") for text in ("visa", "other")]
            assert (right.status_code, right.text) == (403, wrong.text)
            assert (await client.get(f"/jobs/{path}")).status_code == 200
        pages = [(await client.get(f"/jobs/job.json?id={id}")).json() for id in (failed, succeeded)]
        assert [(page["arguments"], page["result"]) for page in pages] == [
            (["[redacted]"], None),
            (["[redacted]"], "[redacted]"),
        ]


@pytest.mark.parametrize(
    "body",
    [
        {"match": ""},
        {"match": " "},
        {"after": "x"},
        {"after": "W10="},
        {"after": "é"},
        {"id": "a"},
        {"state": "running"},
    ],
)
async def test_an_invalid_selection_changes_nothing(autojump_clock, body):
    async with mounted() as (shop, client):
        (id,) = await fail(shop, "visa")
        response = await client.post("/jobs/discard", json={"job": None, "id": None, **body}, headers=STAFF)
        assert (response.status_code, (await shop.charge.get(id)).state) == (400, "failed")
        assert (await client.get("/jobs/list.json?match=%20", headers=STAFF)).status_code == 400
