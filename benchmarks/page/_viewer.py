"""Dashboard clients: a minimal viewer, and a browser that records frame times."""

import json
import statistics
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final
from urllib.request import ProxyHandler, Request, build_opener

import attrs
import trio

from benchmarks.page._browser import open_tab

TOKEN: Final = "the-token-of-a-benchmark"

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


async def poll(url: str, wish: Mapping[str, object], receive: Callable[[bytes], None]) -> None:
    """Fetch an update every second, as a browser that has signed in does. Runs until cancelled."""

    def fetch(seq: int) -> bytes:
        view = json.dumps({"viewer": "benchmark", "seq": seq, "seen": seq - 1, "wish": wish})
        request = Request(f"{url}/live.json", headers={"Tenure-View": view, "Tenure-Token": TOKEN})
        with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
            return bytes(response.read())

    seq = 1
    while True:
        update = await trio.to_thread.run_sync(fetch, seq)
        receive(update)
        seq = 1 if update == b"{}" else seq + 1  # The server has forgotten this viewer, so start over.
        await trio.sleep(1)


@asynccontextmanager
async def viewer(url: str) -> AsyncGenerator[Viewer]:
    """Subscribe to the first 60 rows for the duration of the block. Waits for the first update."""
    seen, begun = Viewer(), trio.Event()

    def receive(update: bytes) -> None:
        seen.received += len(update)
        begun.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poll, url, {"count": 60}, receive)
        await begun.wait()
        yield seen
        nursery.cancel_scope.cancel()


async def frames(browser: str, url: str, seconds: float) -> dict[str, float]:
    """Scroll the table. Return median and p99 frame time, and main thread CPU per second, in milliseconds."""
    async with open_tab(browser) as tab:
        await tab.go(f"{url}/#token={TOKEN}")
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
