"""Viewers that poll: updates, limits and shutdown."""

import json

import pytest
import trio

from actors import Child, one_for_one
from actors.page import GetAddress, LivePage, PageSettings
from actors.testing import eventually

from .._systems import Do, Doer
from .._trees import ignore_cancel
from ._served import TOKEN, Served, served, write_token


async def poll(page, viewer="a", token=TOKEN, **wish):
    return await page.get("/live.json", token, **{"Tenure-View": json.dumps({"viewer": viewer, "wish": wish})})


async def update(page, **wish):
    return json.loads((await poll(page, **wish)).body)


async def updates_until_closed(page):
    found = []
    while True:
        try:
            found.append(await update(page))
        except OSError, ValueError, trio.BrokenResourceError:  # refused, or closed without a response
            return found
        await trio.sleep(0.02)


async def test_updates_follow_the_request_and_the_tree():
    async def lists(count):
        return (await update(page, filter="page"))["total"] == count

    async with served() as page:
        await eventually(lambda: lists(1), within=20)
        await page.system.spawn(Doer, name="page-2")
        await eventually(lambda: lists(2), within=20)


@pytest.mark.parametrize("text", ["", "[]", '{"viewer": "a", "wish": {"sort": "size"}}', '{"other": 1}', "{" * 1000])
async def test_invalid_view_is_refused(text):
    async with served() as page:
        assert (await page.get("/live.json", **{"Tenure-View": text})).status == 400


async def test_anonymous_viewers_cannot_lock_out_one_with_the_token(tmp_path, monkeypatch):
    async def is_free():
        return (await poll(page, "d", token="")).status == 200

    monkeypatch.setattr("actors.page._polling.VIEWER_TIMEOUT", 2)
    async with served(PageSettings(viewers=1, admin_token_file=write_token(tmp_path))) as page:
        replies = [await poll(page, "a", token=""), await poll(page, "b", token=""), await poll(page, "c")]
        assert [reply.status for reply in replies] == [200, 429, 200]
        await eventually(is_free, within=20)


async def test_viewer_sees_the_shutdown_and_does_not_delay_it():
    async with served() as page:
        slow = await page.system.spawn(Doer, name="slow")
        slow.tell(ignore_cancel(1))
        with trio.fail_after(30, shield=True):  # the end of the shutdown cancels this block
            await update(page)
            page.system.stop()
            assert (await updates_until_closed(page))[-1]["head"]["left"] > 0
            assert slow._mailbox.cell.exit is not None
    assert page.system.report.is_healthy()


async def test_dashboard_with_siblings_stops_in_normal_order():
    """Stopping late would delay the siblings, which stop after it."""
    async with served() as page:
        await page.system.supervise(one_for_one(), Child(Doer, name="db"), Child(LivePage, name="second"))
        other = Served(page.system, await page.system.find("/second", LivePage).ask(GetAddress()))
        slow = await page.system.spawn(Doer, name="slow")
        release = trio.Event()
        slow.tell(Do(lambda _: release.wait()))
        with trio.fail_after(30, shield=True):  # the end of the shutdown cancels this block
            await update(other)
            page.system.stop()
            await updates_until_closed(other)
            assert slow._mailbox.cell.exit is None
            release.set()
