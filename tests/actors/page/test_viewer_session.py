"""Viewer WebSocket sessions: backpressure, limits and shutdown."""

from __future__ import annotations

import json
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio

from actors import Child, one_for_one
from actors.page import LivePage, PageSettings, _viewer_session as session
from actors.testing import eventually
from tests.transport.http._websocket import Closed, Websocket, websocket

from .._systems import Do, Doer
from .._trees import ignore_cancel
from ._served import Served, served


@asynccontextmanager
async def viewer(page: Served, **request: Any) -> AsyncGenerator[Websocket]:
    """Connect and send a view request."""
    async with websocket(page, "/live", "tenure.ui.v1") as socket:
        await socket.say(json.dumps({"wish": request}))
        yield socket


async def next_update(socket: Websocket) -> dict[str, Any]:
    """Receive and acknowledge the next update."""
    message: dict[str, Any] = json.loads(await socket.hear())
    await socket.say(json.dumps({"seen": message["seq"]}))
    return message


async def test_updates_follow_requests_and_ticks() -> None:
    async with served() as page, viewer(page, first=0) as socket:
        with trio.fail_after(20):
            while not (await next_update(socket)).get("total"):
                pass
            await socket.say(json.dumps({"wish": {"filter": "page"}}))
            while (await next_update(socket))["total"] != 1:
                pass
            await page.system.spawn(Doer, name="page-2")
            while (await next_update(socket))["total"] != 2:
                pass


async def test_unacknowledged_update_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "ACK_TIMEOUT", 1.5)
    async with served() as page, viewer(page) as socket:
        assert json.loads(await socket.hear())["seq"] == 1
        with pytest.raises(Closed) as raised:
            await socket.hear()
        assert raised.value.said == (1008, "acknowledgment timeout")


@pytest.mark.parametrize("text", ["", "[]", '{"wish": 1}', '{"wish": {"sort": "size"}}', '{"other": 1}', "{" * 1000])
async def test_invalid_message_closes_connection(text: str) -> None:
    async with served() as page, viewer(page) as socket:
        await socket.say(text)
        with pytest.raises(Closed) as raised:
            while True:
                await socket.hear()
        assert raised.value.said[0] == 1008
        assert (await page.get("/")).status == 200


async def test_viewer_limit() -> None:
    async with served(PageSettings(viewers=1)) as page:
        async with viewer(page) as first:
            await next_update(first)
            async with viewer(page) as second:
                with pytest.raises(Closed) as raised:
                    await second.hear()
                assert raised.value.said[0] == 1013

        async def is_free() -> bool:
            async with viewer(page) as third:
                try:
                    return bool(await next_update(third))
                except Closed:
                    return False

        await eventually(is_free)


async def test_viewer_does_not_delay_shutdown() -> None:
    async with served() as page:
        slow = await page.system.spawn(Doer, name="slow")
        slow.tell(ignore_cancel(0.5))
        with trio.fail_after(30, shield=True):  # the end of the shutdown cancels this block
            async with viewer(page) as socket:
                await next_update(socket)
                page.system.stop()
                left: list[float | None] = []
                began = trio.current_time()
                with pytest.raises(Closed) as raised:
                    while True:
                        left.append((await next_update(socket))["head"]["left"])
                assert raised.value.said == (1001, "server shutting down")
                assert trio.current_time() - began < 4
            assert slow.mailbox_.cell.exit is not None
    assert page.system.report is not None
    assert page.system.report.is_healthy()


async def test_dashboard_with_siblings_stops_in_normal_order() -> None:
    """Stopping late would delay the siblings, which stop after it."""
    async with served() as page:
        supervision = await page.system.supervise(one_for_one(), Child(Doer, name="db"), Child(LivePage, name="second"))
        other = Served(page.system, await page.system.find("/second", LivePage).ask(_address()))
        slow = await page.system.spawn(Doer, name="slow")
        release = trio.Event()
        slow.tell(Do(lambda _: release.wait()))
        with trio.fail_after(30, shield=True):  # the end of the shutdown cancels this block
            async with viewer(other) as socket:
                await next_update(socket)
                page.system.stop()
                with pytest.raises(Closed):
                    while True:
                        await next_update(socket)
                assert slow.mailbox_.cell.exit is None
            assert supervision.ref
            release.set()


def _address() -> Any:
    from actors.page import GetAddress

    return GetAddress()
