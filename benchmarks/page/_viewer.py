"""Dashboard clients: a minimal WebSocket viewer, and a browser that records frame times."""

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
"""A script that scrolls 40 pixels per frame and returns the frame times in milliseconds."""


@attrs.define
class Viewer:
    """Statistics of a viewer that renders nothing."""

    received: int = 0
    """Total message bytes."""


@asynccontextmanager
async def viewer(url: str) -> AsyncGenerator[Viewer]:
    """Subscribe to the first 60 rows for the duration of the block. Waits for the first update."""
    seen, begun = Viewer(), trio.Event()
    async with (
        trio.open_nursery() as nursery,
        open_websocket_url(f"ws{url.removeprefix('http')}/live", subprotocols=["tenure.ui.v1"]) as socket,
    ):
        await socket.send_message(json.dumps({"wish": {"count": 60}}))

        async def receive() -> None:
            try:
                while True:
                    message = await socket.get_message()
                    seen.received += len(message)
                    await socket.send_message(json.dumps({"seen": json.loads(message)["seq"]}))
                    begun.set()
            except ConnectionClosed:
                pass

        nursery.start_soon(receive)
        await begun.wait()
        yield seen
        nursery.cancel_scope.cancel()


async def frames(browser: str, url: str, seconds: float) -> dict[str, float]:
    """Scroll the table. Return median and p99 frame time, and main thread CPU per second, in milliseconds."""
    async with open_tab(browser) as tab:
        await tab.go(url)
        await tab.until("document.querySelectorAll('.line').length > 20")
        await tab.call("Performance.enable", timeDomain="threadTicks")
        before = await _main_thread_cpu(tab.call)
        times: list[float] = await tab.run(SCROLL.replace("SECONDS", str(seconds)))
        worked = await _main_thread_cpu(tab.call) - before
    return {
        "frame": statistics.median(times),
        "frame_p99": sorted(times)[int(len(times) * 0.99)],
        "busy": 1000 * worked / seconds,
    }


async def _main_thread_cpu(call: Any) -> float:
    metrics = (await call("Performance.getMetrics"))["metrics"]
    return float(next(metric["value"] for metric in metrics if metric["name"] == "TaskDuration"))
