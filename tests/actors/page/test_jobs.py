"""Access to failed jobs on a standalone dashboard. `tests/actors/aio/test_admin_jobs.py` covers the rest."""

from __future__ import annotations

import json

from actors.page import PageSettings
from tests.transport.http._client import Reply, talk
from transport import HttpSettings

from ._served import TOKEN, served, write_token
from ._shop import Shop, fail, standalone

LIST = "/jobs/failed.json?job=charge"


async def test_on_loopback_arguments_are_open_and_actions_need_the_token(tmp_path) -> None:
    shop = Shop()
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        (id_,) = await fail(shop, page, "4242")
        (row,) = (await page.json(LIST))["failed"]
        assert (row["arguments"], row["error"]) == ("card='4242'", r"ValueError: declined 4242 \ud83d")
        assert row["location"].endswith(" in charge")
        for route in ("/jobs/retry", "/jobs/discard"):
            assert (await page.post(route, {"job": "charge", "id": id_}, token="wrong")).status == 401
        assert json.loads((await page.post("/jobs/discard", {"job": "charge", "id": id_})).body) == {"count": 1}


async def test_on_another_address_arguments_need_the_token(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(HttpSettings, "loopback", False)
    shop = Shop()
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        await fail(shop, page, "4242")
        (row,) = (await page.json(LIST))["failed"]
        assert (row["arguments"], row["error"]) == ("[redacted]", "[redacted]")
        request = f"GET {LIST} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {TOKEN}\r\n\r\n"
        assert b"card='4242'" in Reply.of(await talk(page, request.encode())).body
        assert "declined" in (await page.json("/actor.json?path=/app/charge"))["error"]


async def test_without_an_app_or_a_token_the_job_routes_refuse() -> None:
    async with served() as page:
        assert (await page.get(LIST)).status == 404
        assert (await page.post("/jobs/discard", {"job": "charge", "id": None})).status == 403
