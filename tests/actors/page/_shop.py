"""An app whose jobs fail on request, for the tests of the Jobs tab."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import trio

from actors import Child, one_for_one
from actors.aio import AdminApp
from actors.app import App
from actors.page import GetAddress, LivePage, PageSettings

from ._served import Served, settings_with_token


class Shop:
    """`charge` fails until `is_fixed`, and hangs for the card "hang". No process serves `export`."""

    def __init__(self, admin: AdminApp | None = None, url: str = "embedded:") -> None:
        self.app = app = App("shop", url, jobs=["charge"], admin=admin)
        self.is_fixed = False
        self.charged: list[str] = []

        @app.job(retries=0, keep_result=None if url.startswith("etcd") else 3600)
        async def charge(card: str) -> str:
            if card == "hang":
                await trio.sleep_forever()
            if not self.is_fixed:
                raise ValueError(f"declined {card} \ud83d")
            self.charged.append(card)
            return f"paid {card[:100]}"

        @app.job
        async def export() -> None:
            pass

        self.charge, self.export = charge, export


@asynccontextmanager
async def standalone(shop: Shop, settings: PageSettings | None = None) -> AsyncGenerator[Served]:
    """Run the app with a standalone dashboard, on the real clock. Without `settings`, it accepts `TOKEN`."""
    async with shop.app.open():
        system = shop.app.system
        settings = settings or await settings_with_token(system)
        await system.supervise(one_for_one(), Child(LivePage, settings, name="page"))
        yield Served(system, await system.find("/page", LivePage).ask(GetAddress()))


async def fail(shop: Shop, page: Served, *cards: str) -> list[str]:
    """Enqueue jobs that fail, wait until each is listed, and return their ids."""
    ids: list[str] = []
    for card in cards:
        ids.append(await shop.charge.enqueue(card))
        while ids[-1] not in [each["id"] for each in (await page.json("/jobs/failed.json?job=charge"))["failed"]]:  # noqa: ASYNC110
            await trio.sleep(0.01)
    return ids
