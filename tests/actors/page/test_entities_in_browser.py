"""The Entities tab in headless Chromium."""

import pytest

from actors.page import PageSettings

from ._orders import Orders
from ._served import TOKEN, write_token
from ._shop import standalone
from .test_browser import fast_updates, open_dashboard  # noqa: F401 (a fixture)
from .test_jobs_in_browser import confirm, press, search, shows

pytestmark = [
    pytest.mark.system,
    pytest.mark.usefixtures("long_backoff"),
    pytest.mark.actor_system(unread_failures=(LookupError, ValueError, OSError)),
]


async def test_the_failing_list_leads_to_an_entity_that_runs_now(chromium, tmp_path):
    orders = Orders(f"sqlite:{tmp_path}/shop.db")
    async with standalone(orders, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        await orders.place("<img src=x>\n")
        await orders.arm("<img src=x>\n")
        async with open_dashboard(chromium, page) as tab:
            await press(tab, "[data-tab=entities]")
            await shows(tab, "#failing", "4 retrying")
            await press(tab, "#failing a")
            await shows(tab, "[data-section=reminders]", "LookupError: <img src=x> no stock for tick")
            await shows(tab, "[data-section=pending]", 'Note {"text": "c"}')
            assert await tab.run("document.querySelectorAll('main img').length") == 0
            await tab.resize(360, 700)
            await tab.until("innerWidth === 360")
            assert await tab.run("document.querySelector('#part').scrollWidth") <= 360
            orders.is_fixed = True
            await press(tab, "[data-action=redrive]")
            await confirm(tab)
            await tab.until("!document.querySelector('[data-action=redrive]')")
            assert orders.notes == ["a", "b", "c", "tick"]
            await press(tab, "#entity-back")
            await shows(tab, "#entity-view h2", "none")
            await shows(tab, "#tables", "Entity types")


async def test_a_key_or_a_link_leads_to_the_job_that_a_workflow_waits_for(chromium, tmp_path):
    orders = Orders(f"sqlite:{tmp_path}/shop.db")
    async with standalone(orders) as page:
        ship, _, charge = await orders.place("order 17")
        async with open_dashboard(chromium, page, "#entities?type=Order&key=order+17") as tab:
            for text in (ship, "No process serves this job.", "OSError: no boxes"):
                await shows(tab, "[data-section=jobs]", text)
            await search(tab, "order 18")
            await shows(tab, "#entity-view", "No stored entity has this key.")
            await tab.run("document.activeElement.blur()")
            await search(tab, "order 17")
            await press(tab, "[data-section=jobs] a")
            await shows(tab, "#job-page", charge)
            await press(tab, "#job-page a[href^='#entities']")
            await shows(tab, "#entity-view pre", "placed")
            await shows(tab, "[data-section=jobs] [data-action=retry]", "Retry")


async def test_signing_in_reveals_the_keys(chromium, tmp_path):
    orders = Orders(f"sqlite:{tmp_path}/shop.db")
    async with standalone(orders, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        await orders.arm("alice")
        async with open_dashboard(chromium, page, "#entities", signed_in=False) as tab:
            await shows(tab, "#failing", "Order [redacted]")
            await press(tab, "#sign-in")
            await confirm(tab, TOKEN)
            await shows(tab, "#failing a", "Order alice")
