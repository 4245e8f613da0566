"""Access to failed jobs on a standalone dashboard. `tests/actors/aio/test_admin_jobs.py` covers the rest."""

import json

import pytest

from actors.page import PageSettings

from ._served import served, write_token
from ._shop import Shop, fail, standalone

LIST = "/jobs/failed.json?job=charge"


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_failed_jobs_are_listed_and_actions_need_the_token(tmp_path) -> None:
    shop = Shop()
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        (id_,) = await fail(shop, page, "4242")
        (row,) = (await page.json(LIST))["failed"]
        assert (row["arguments"], row["error"]) == ("card='4242'", r"ValueError: declined 4242 \ud83d")
        assert row["location"].endswith(" in charge")
        for route in ("/jobs/retry", "/jobs/discard"):
            assert (await page.post(route, {"job": "charge", "id": id_}, token="wrong")).status == 401
        assert json.loads((await page.post("/jobs/discard", {"job": "charge", "id": id_})).body) == {"count": 1}


async def test_without_an_app_or_a_token_the_job_routes_refuse() -> None:
    async with served(PageSettings()) as page:
        assert (await page.get(LIST)).status == 404
        assert (await page.post("/jobs/discard", {"job": "charge", "id": None})).status == 403
