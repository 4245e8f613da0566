"""What a standalone dashboard shows to a client without the token."""

import json

import pytest

from actors.page import PageSettings
from actors.testing import eventually

from ._served import TOKEN, write_token
from ._shop import Shop, fail, standalone

SECRET = "card-4242"
VIEW = {"Tenure-View": json.dumps({"viewer": "a", "wish": {"actor": "/app/charge"}})}


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("has_token", [True, False], ids=["token file", "default settings"])
async def test_application_data_needs_the_token_even_on_loopback(tmp_path, has_token):
    async def read(route, token):
        reply = await page.get(route, token, **VIEW)
        assert reply.status == 200
        return reply.body.decode()

    async def shows(route, token, text):
        return text in await read(route, token)

    shop = Shop()
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path) if has_token else None)) as page:
        (id_,) = await fail(shop, page, SECRET)
        jobs = "/jobs/list.json?state=failed", "/jobs/failed.json?job=charge", f"/jobs/job.json?id={id_}"
        for route in "/tree.json", "/actor.json?path=/app/charge", "/live.json", *jobs:
            await eventually(lambda route=route: shows(route, TOKEN, SECRET if has_token else "[redacted]"), within=20)
            for token in ("", "a-wrong-token-that-is-long") if has_token else ("", TOKEN):
                text = await read(route, token)
                assert ("[redacted]" in text, SECRET in text) == (True, False), route
