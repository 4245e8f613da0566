"""In headless Chromium, a view keeps its settings across a reload, and shows no old value as current."""

import pytest

from actors.page import PageSettings
from benchmarks.page._browser import open_tab

from .._systems import Recorder, busy
from ._orders import Orders, Place
from ._served import TOKEN, served, write_token
from ._shop import Shop, fail, standalone
from .test_browser import fast_updates, open_dashboard  # noqa: F401 (a fixture)
from .test_jobs_in_browser import press, search, shows

pytestmark = [pytest.mark.system, pytest.mark.actor_system(unread_failures=ValueError)]

SEARCH = "document.querySelector('#entity-search').value"


async def reload(tab):
    await tab.run("window.isOld = true; location.reload()")
    await tab.until("!window.isOld && document.body?.dataset.link === 'live'")


async def test_a_restart_with_another_token_removes_an_entity_from_the_view(chromium, tmp_path):
    url, file = f"sqlite:{tmp_path}/shop.db", write_token(tmp_path)
    async with open_tab(chromium) as tab:
        async with standalone(orders := Orders(url), PageSettings(admin_token_file=file)) as page:
            await orders.app.ref(orders.Order, "alice").ask(Place([]))
            await tab.go(f"{page.url}/#token={TOKEN}")
            await shows(tab, "#link", "Live")
            await tab.run("location.hash = '#entities?key=alice'")
            await shows(tab, "#entity-view pre", "placed")
        await shows(tab, "#lost", "No connection")
        file.write_text(f"another-{TOKEN}")
        async with standalone(Orders(url), PageSettings(port=page.address[1], admin_token_file=file)):
            await tab.run("document.querySelector('#retry').click()")
            await shows(tab, "#redacted", "redacted")
            assert "placed" not in await tab.run("document.body.textContent")
            await shows(tab, "#entity-problem", "Sign in")


async def test_a_lost_token_removes_the_results_of_a_search(chromium):
    shop = Shop()
    async with standalone(shop) as page:
        await fail(shop, page, "visa 4242")
        async with open_dashboard(chromium, page, "#jobs?match=visa") as tab:
            await shows(tab, "#job-list", "4242")
            await tab.run("sessionStorage.clear()")
            await shows(tab, "#job-problem", "Sign in to search.")
            assert await tab.run("document.querySelector('#job-list').textContent") == ""
            tab.problems[:] = [each for each in tab.problems if "403" not in each]


async def test_a_lost_token_removes_an_entitys_actor_and_does_not_call_it_ended(chromium):
    orders = Orders("embedded:")
    async with standalone(orders) as page:
        await orders.app.ref(orders.Order, "alice").ask(Place([]))
        (actor,) = (await page.json("/tree.json?filter=alice"))["actors"]
        async with open_dashboard(chromium, page, f"#{actor['path']}") as tab:
            await shows(tab, "#detail .state", "idle")
            await tab.run("sessionStorage.clear()")
            await shows(tab, "#detail .rest", "Sign in to see an entity.")
            await shows(tab, "#detail .state", "unknown")


async def test_the_entity_search_follows_the_url_and_takes_the_names_in_the_tree(chromium, tmp_path):
    orders = Orders(f"sqlite:{tmp_path}/shop.db")
    async with standalone(orders) as page:
        for key in "alice", "a/b #1", "Order:bob":
            await orders.app.ref(orders.Order, key).ask(Place([]))
        (path,) = [each["path"] for each in (await page.json("/tree.json?filter=a%252Fb"))["actors"]]
        async with open_dashboard(chromium, page, "#entities?type=Order&key=alice") as tab:
            await shows(tab, "#entity-view h2", "Order alice")
            assert await tab.run(SEARCH) == "Order:alice"
            names = {path: "a/b #1", "Order:bob": "Order:bob", "Order:a/b #1": "a/b #1", "Order:alice": "alice"}
            for text, key in names.items():
                await tab.run("document.activeElement.blur()")
                await search(tab, text)
                await shows(tab, "#entity-view h2", f"Order {key}")
                assert await tab.run("document.querySelectorAll('#entity-view article').length") == 1
            await tab.run("history.back()")
            await tab.until(f"{SEARCH} === 'Order:a/b #1'")
            await press(tab, "#entity-back")
            await tab.until(f"{SEARCH} === ''")


async def test_the_header_says_when_the_data_is_from_once_the_process_has_exited(chromium):
    async with open_tab(chromium) as tab:
        async with served() as page:
            ref = await page.system.spawn(Recorder, [])
            await tab.go(page.url)
            await shows(tab, "#facts", "up ")
            free = await busy(ref)
            page.system.stop()
            await shows(tab, "#facts", "shutting down")
            free.set()
        await shows(tab, "#link", "Not connected")
        assert (await tab.run("document.querySelector('#facts').textContent")).startswith("last update ")


async def test_a_server_that_does_not_answer_is_not_shown_as_live(chromium):
    async with served() as page, open_dashboard(chromium, page) as tab:
        await tab.run("""{
            const [fetch, setTimeout, answered] = [window.fetch, window.setTimeout, Promise.withResolvers()];
            window.setTimeout = (call, delay) => setTimeout(call, delay / 10);
            window.fetch = (...request) => answered.promise.then(() => fetch(...request));
            window.answer = answered.resolve;
        }""")
        await shows(tab, "#link", "Waiting for the server")
        assert await tab.run("getComputedStyle(document.querySelector('#table')).fontStyle") == "italic"
        await tab.run("answer()")
        await shows(tab, "#link", "Live")


async def test_a_reload_keeps_the_sort_order_and_the_filter(chromium):
    async with served() as page, open_dashboard(chromium, page) as tab:
        await press(tab, ".c-restarts button")
        await search(tab, "page")
        await reload(tab)
        await shows(tab, "#shown", "1 of 2")
        assert await tab.run("document.querySelector('.head .c-restarts').ariaSort") == "descending"
        assert await tab.run("document.querySelector('#filter').value") == "page"
