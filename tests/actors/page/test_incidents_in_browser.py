"""Incidents in headless Chromium, also on a phone, and on PostgreSQL behind nginx."""

import pytest
import trio

from actors import Child, one_for_one
from actors.keepalive import as_leader
from benchmarks.page._browser import open_tab
from leases import open_leases
from tests._proxies import nginx

from .._systems import Doer, Note, Recorder, busy
from ..aio._server import serving
from ._incident import crash_loop, failing_task
from ._orders import Orders, Place
from ._served import TOKEN, served
from ._shop import Shop, fail, standalone
from .test_browser import fast_updates, open_dashboard  # noqa: F401 (a fixture)
from .test_jobs_in_browser import confirm, fast_polls, press, search, shows  # noqa: F401 (a fixture)

pytestmark = pytest.mark.system

PRICER = ".line:has([title='/shop/pricer'])"


async def style(tab, selector, name):
    return await tab.run(f"getComputedStyle(document.querySelector({selector!r})).{name}")


async def fits(tab, *selectors):
    """Check that these elements are within the screen, and that nothing scrolls sideways."""
    for selector in selectors:
        box = await tab.run(f"document.querySelector({selector!r}).getBoundingClientRect().toJSON()")
        assert 0 <= box["left"] < box["right"] <= 360, selector
    widths = "[...document.querySelectorAll('html, .scroller, .plain, #part, #jobs')].map((each) => each.scrollWidth)"
    assert max(await tab.run(widths)) <= 360


@pytest.mark.actor_system(unread_failures=(KeyError, OSError))
async def test_crash_loops_backlogs_failing_schedules_and_leaders_show_on_a_phone(chromium):
    async with served() as page:
        leases = await page.system.enter(open_leases("embedded:"))
        await crash_loop(page.system, 3600)
        claim = leases.claim("poller")
        await page.system.supervise(one_for_one(), failing_task(3600), as_leader(claim, Child(Doer)))
        free = await busy(till := await page.system.spawn(Recorder, [], name="till"))
        for number in range(356):
            till.tell(Note(number))
        async with open_dashboard(chromium, page) as tab:
            await tab.resize(360, 740)
            await press(tab, ".c-restarts button")
            await shows(tab, f"{PRICER}[aria-rowindex='2'][data-state=restarting] .c-restarts", "3")
            await shows(tab, f"{PRICER} .c-error", "KeyError: 'price'")
            await fits(tab, f"{PRICER} .c-restarts", f"{PRICER} .c-error", "#link")
            await press(tab, PRICER)
            for text in "While handling Quote", "_incident.py":
                await shows(tab, "#detail", text)
            await fits(tab, "#detail [aria-label=Close]")
            await tab.click("#detail [aria-label=Close]")
            await tab.until("document.querySelector('#detail').hidden")

            await press(tab, ".c-restarts button")
            await press(tab, ".line:has([title='/shop']) .twisty")
            await shows(tab, ".line[data-state=restarting]:has([title='/shop']) .c-error", "5 errors, last: ")
            await tab.run("location.hash = '#/till'")
            await shows(tab, "#detail .chips", "Note \N{MULTIPLICATION SIGN} 356")
            await press(tab, "[data-tab=leases]")
            await shows(tab, "#tables [data-title=Holder]", claim.value.decode())

            await press(tab, "[data-tab=schedules]")
            await tab.run("window.isOld = true; location.reload()")
            await tab.until("!window.isOld && document.body?.dataset.view === 'schedules'")
            await shows(tab, "#tables td.error", "OSError: the disk is full")
            await shows(tab, "#tables td.state", "failing")
            assert await style(tab, "#tables td.state", "color") == await style(tab, "#tables td.error", "color")
            assert await tab.run("document.querySelector('#tables small').textContent") == "1 schedule"
            await fits(tab, "#tables td.error")
        free.set()


@pytest.mark.actor_system(unread_failures=(ValueError, OSError))
async def test_searches_long_arguments_and_last_runs_stay_true_on_postgresql(chromium, postgres):
    async def backup() -> None:
        raise OSError("the disk is full")

    shop = Shop(url=postgres.create_database())
    shop.app.cron("0 3 29 2 *", retries=0)(backup)
    async with standalone(shop) as page:
        await fail(shop, page, f"visa {'x' * 5000} end")
        shop.is_fixed = True
        async with open_dashboard(chromium, page, signed_in=False) as tab:
            await shows(tab, "#queues", "charge")
            await search(tab, "visa")
            await shows(tab, "#job-problem", "Sign in to search.")
            await press(tab, "#sign-in")
            await confirm(tab, TOKEN)
            await press(tab, "#job-list [data-action=retry]")
            await confirm(tab)
            await shows(tab, "#job-list .state", "succeeded")
            await shows(tab, "#job-list .call", "visa")
            await press(tab, "#search-again")
            await press(tab, "#job-list .call")
            await press(tab, "#job-page .cut a")
            await shows(tab, "#job-page pre", f"{'x' * 5000} end")

            await press(tab, "[data-tab=schedules]")
            await shows(tab, "#tables [data-title='Last run']", "\N{EN DASH}")
            assert await style(tab, "#tables [data-action=run]", "color") == await style(tab, "body", "color")
            await press(tab, "#tables [data-action=run]")
            await confirm(tab)
            await shows(tab, "#job-page header", "backup failed")
            await press(tab, "[data-tab=schedules]")
            await shows(tab, "#tables [data-title=Outcome]", "failed")
            tab.problems[:] = [each for each in tab.problems if "404" not in each and "403" not in each]


async def test_a_slow_link_does_not_slow_down_the_refresh_and_old_data_shows_its_age(chromium):
    shop = Shop()
    async with standalone(shop) as page:
        id = await shop.export.enqueue()
        async with open_dashboard(chromium, page, "#actors") as tab:
            # Each response seems to take a minute, and the clock otherwise stands still.
            await tab.run("""{
                const [fetch, now] = [window.fetch, Date.now()];
                window.late = 0;
                Date.now = () => now + late;
                window.fetch = async (url, options) => {
                  if (!url.startsWith("jobs/")) return fetch(url, options);
                  if (window.isCut) throw new TypeError("no route");
                  const answer = await fetch(url, options);
                  [window.timing, window.late] = [answer.headers.get("Server-Timing"), late + 60000];
                  return new Response(await answer.text(), { headers: { "Server-Timing": "store;dur=5" } });
                };
            }""")
            await tab.run(f"location.hash = '#jobs?id={id}'")
            await shows(tab, "#job-page .state", "waiting")
            await shop.export.cancel(id)
            assert (await tab.run("late += 2000; timing")).startswith("store;dur=")
            await shows(tab, "#job-page .state", "cancelled")
            await tab.run("isCut = true; late += 31000")
            await shows(tab, "#job-age", "Read 31 s ago")


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_key_keeps_its_spaces_and_a_large_state_can_be_shown_whole(chromium, tmp_path):
    orders = Orders(f"sqlite:{tmp_path}/shop.db")
    async with standalone(orders) as page:
        for _ in range(300):
            await orders.app.ref(orders.Order, " 17 ").ask(Place([]))
        async with open_dashboard(chromium, page, "#entities") as tab:
            await shows(tab, "#entity-view", "Failing entities")
            await search(tab, " 17 ")
            await shows(tab, "#entity-view pre", "... and 102 more")
            await press(tab, "#entity-view .cut a")
            await tab.until("document.querySelector('#entity-view pre')?.textContent.split('placed').length === 301")


async def test_a_web_login_protects_a_mounted_dashboard_on_postgresql_behind_a_prefix(chromium, postgres, tmp_path):
    app, options = "tests.actors.page._login_server:app", ("--root-path", "/ops")
    with (
        serving("uvicorn", app, tmp_path, options=options, STORE=postgres.create_database()) as server,
        nginx(tmp_path, f"location /ops/ {{ proxy_pass http://127.0.0.1:{server.client.base_url.port}/; }}") as port,
    ):
        async with open_tab(chromium) as tab:
            await tab.go(f"http://127.0.0.1:{port}/ops/admin/")
            await press(tab, "#log-in")
            await press(tab, "#job-states [data-state=failed]")
            await shows(tab, "#job-list", "charge(card='4242')")

            await trio.to_thread.run_sync(server.client.post, "/expire")
            await shows(tab, "#lost", "reload to log in")
            await press(tab, "#job-list [data-action=retry]")
            await press(tab, "#order .buttons button:last-child")
            await shows(tab, "#order .error", "log in again")

            await tab.run("location.reload()")
            await press(tab, "#log-in")
            await press(tab, "#job-states [data-state=failed]")
            await press(tab, "#job-list [data-action=retry]")
            await confirm(tab)
            await press(tab, "#job-states [data-state=succeeded]")
            await shows(tab, "#job-list .state", "succeeded")
            assert tab.problems == []
