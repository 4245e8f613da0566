"""Those who look at the page: one that only counts bytes, and a browser whose frames are timed."""

from __future__ import annotations

import json
import statistics
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Any, Final

import attrs
import trio
from trio_websocket import ConnectionClosed, open_websocket_url

from benchmarks.page._browser import open_tab

SCROLL: Final = """new Promise((resolve) => {
  const frames = [], scroller = document.querySelector(".scroller"), began = performance.now();
  let before = began, lines = 0;
  requestAnimationFrame(function frame(now) {
    frames.push(now - before);
    before = now;
    scroller.scrollTop += 40;
    if (now - began < SECONDS * 1000) requestAnimationFrame(frame);
    else resolve(frames.slice(1));
  });
})"""
"""Scrolls by a line and a half in each frame; the milliseconds between frames."""


@attrs.define
class Viewer:
    """What a page would do, without drawing it."""

    received: int = 0
    """Bytes of messages."""


@asynccontextmanager
async def viewer(url: str) -> AsyncGenerator[Viewer]:
    """Somebody who looks at the first lines for the length of a block, and has got them."""
    seen, begun = Viewer(), trio.Event()
    async with (
        trio.open_nursery() as nursery,
        open_websocket_url(f"ws{url.removeprefix('http')}/live", subprotocols=["tenure.ui.v1"]) as socket,
    ):
        await socket.send_message(json.dumps({"wish": {"count": 60}}))

        async def look() -> None:
            try:
                while True:
                    message = await socket.get_message()
                    seen.received += len(message)
                    await socket.send_message(json.dumps({"seen": json.loads(message)["seq"]}))
                    begun.set()
            except ConnectionClosed:
                pass

        nursery.start_soon(look)
        await begun.wait()
        yield seen
        nursery.cancel_scope.cancel()


async def frames(browser: str, url: str, seconds: float) -> dict[str, float]:
    """Milliseconds between the frames of a browser that scrolls through all actors: median, the slowest in a hundred,
    and how many milliseconds of CPU its main thread takes in each second."""
    async with open_tab(browser) as tab:
        await tab.go(url)
        await tab.until("document.querySelectorAll('.line').length > 20")
        await tab.call("Performance.enable", timeDomain="threadTicks")
        before = await _worked(tab.call)
        times: list[float] = await tab.run(SCROLL.replace("SECONDS", str(seconds)))
        worked = await _worked(tab.call) - before
    return {
        "frame": statistics.median(times),
        "frame_p99": sorted(times)[int(len(times) * 0.99)],
        "busy": 1000 * worked / seconds,
    }


async def _worked(call: Any) -> float:
    metrics = (await call("Performance.getMetrics"))["metrics"]
    return float(next(metric["value"] for metric in metrics if metric["name"] == "TaskDuration"))
