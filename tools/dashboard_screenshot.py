"""Capture the dashboard screenshot for the documentation: `python -m tools.dashboard_screenshot [SECONDS]`.

`examples.page` runs for SECONDS first. The default, 300, fills the plots.
"""

import subprocess
import sys

import trio

from benchmarks.page._browser import browser, open_tab
from tests._subprocess import start
from tools.conformance import ROOT

TARGET = ROOT / "docs" / "images" / "page.png"


async def take(address: str, url: str, seconds: float) -> None:
    async with open_tab(address) as tab:
        await tab.resize(1280, 800)
        await tab.go(url)
        await tab.until("document.body?.dataset.link === 'live'")
        await tab.run("location.hash = '#/payments/card-gateway'")
        await trio.sleep(seconds)
        await tab.until("document.querySelector('#detail .stack') !== null", within=60)
        await trio.Path(TARGET).write_bytes(await tab.picture())


def main(seconds: float) -> None:
    with start("-m", "examples.page", stderr=subprocess.DEVNULL) as shop:
        try:
            assert shop.stdout is not None
            url = shop.stdout.readline().split()[-1]
            with browser() as address:
                trio.run(take, address, url, seconds)
        finally:
            shop.terminate()


if __name__ == "__main__":
    TARGET.parent.mkdir(exist_ok=True)
    main(float(sys.argv[1]) if sys.argv[1:] else 300)
