"""The Jobs tab in headless Chromium, standalone and mounted."""

import pytest

from actors._jobs.monitor import JobMonitor
from actors.page import PageSettings
from benchmarks.page._browser import Tab, open_tab
from tests._polling import until

from ..aio._server import serving
from ._served import TOKEN, write_token
from ._shop import Shop, fail, standalone
from .test_browser import HOSTILE, fast_updates, open_dashboard  # noqa: F401 (a fixture)

pytestmark = [pytest.mark.system, pytest.mark.actor_system(unread_failures=ValueError)]


@pytest.fixture(autouse=True)
def fast_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.page._jobs.POLL_INTERVAL", 0.2)
    monkeypatch.setattr("actors.page._jobs.POLL_SHARE", 1.0)


async def shows(tab: Tab, selector: str, text: str) -> None:
    """Wait until an element is visible and contains `text`."""
    element = f"document.querySelector({selector!r})"
    await tab.until(f"{element}?.checkVisibility() && {element}.textContent.includes({text!r})")


async def lists(tab: Tab, count: int) -> None:
    await tab.until(f"document.querySelectorAll('#job-list li').length === {count}")


async def press(tab: Tab, selector: str) -> None:
    """Click a button once it is enabled. A mouse click could miss it, because warnings shift the layout."""
    button = f"document.querySelector({selector!r})"
    await tab.until(f"{button}?.checkVisibility() && !{button}.disabled && ({button}.click(), true)")


async def confirm(tab: Tab, token: str = "") -> None:
    if token:
        await tab.until("document.activeElement.id === 'token'")
        await tab.type(token)
    await press(tab, "#order .buttons button:last-child")
    await tab.until("!document.querySelector('#order').open")


async def search(tab: Tab, text: str) -> None:
    await tab.press("/")
    await tab.type(text)
    await tab.press("Enter")


async def fits_a_phone(tab: Tab) -> None:
    await tab.resize(360, 700)
    await tab.until("innerWidth === 360")
    for selector in "#jobs", "#queues .plain":
        assert await tab.run(f"document.querySelector({selector!r})?.scrollWidth ?? 0") <= 360
    await tab.resize(1280, 800)


async def test_failed_jobs_are_listed_retried_and_discarded(chromium, tmp_path):
    shop = Shop()
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        ids = await fail(shop, page, "\0" + "x" * 2**20, *HOSTILE[:2], "last")
        await shop.export.enqueue()
        async with open_dashboard(chromium, page) as tab:
            await shows(tab, "#unserved", "export")
            await tab.until("document.querySelector('#job-plots .line').getAttribute('d')?.includes('L')")
            await fits_a_phone(tab)
            await shows(tab, "#queues a[data-state=failed]", "4")
            await press(tab, "#queues a[data-state=failed]")
            await lists(tab, 4)
            for text in (ids[3], "charge(card='last')", r"ValueError: declined last \ud83d"):
                await shows(tab, "#job-list li", text)
            for text in (HOSTILE[0], "charge(card=<1,048,582 bytes>)"):
                await shows(tab, "#job-list", text)
            assert await tab.run("document.querySelectorAll('main img, main script').length") == 0
            await fits_a_phone(tab)

            shop.is_fixed = True
            await press(tab, "[data-action=retry]")
            await confirm(tab)
            await lists(tab, 3)
            await press(tab, "#discard-all")
            await shows(tab, "#order", "Discard 3 failed jobs of charge?")
            await press(tab, "#order .quiet")
            await press(tab, "[data-action=discard]")
            await shows(tab, "#order", ids[2])
            await confirm(tab)
            await lists(tab, 2)
            await press(tab, "#retry-all")
            await confirm(tab)
            await shows(tab, "#no-jobs", "No failed jobs of charge.")
            while len(shop.charged) < 3:
                await tab.run("new Promise((resolve) => setTimeout(resolve, 20))")
            assert (shop.charged[0], HOSTILE[1] in shop.charged) == ("last", False)


async def test_a_job_has_a_page_that_a_search_or_a_link_opens(chromium):
    shop = Shop()
    async with standalone(shop) as page:
        failed, hostile = await fail(shop, page, "4242", HOSTILE[0] + "x" * 500)
        waiting = await shop.export.enqueue()
        async with open_dashboard(chromium, page, f"#jobs?id={failed}") as tab:
            for text in ("card='4242'", "Traceback (most recent call last)", 'raise ValueError(f"declined'):
                await shows(tab, "#job-page", text)
            await search(tab, f" failed on job charge {hostile} (attempt 1 of 1)")
            await shows(tab, "#job-page", HOSTILE[0])
            assert await tab.run("document.querySelectorAll('main img, main script').length") == 0
            await fits_a_phone(tab)
            await tab.run("document.activeElement.blur()")
            await search(tab, waiting)
            await shows(tab, "#job-page .reason", "No process serves this job.")
            assert await tab.run("location.hash") == f"#jobs?id={waiting}"
            await tab.run("history.back()")
            await shows(tab, "#job-page", hostile)
            await tab.run("document.activeElement.blur()")
            await search(tab, "Chrage")
            await shows(tab, "#no-jobs", "No jobs match “Chrage”.")
            await press(tab, "[data-tab=actors]")
            await shows(tab, "#table", "charge")
            tab.problems[:] = [each for each in tab.problems if "404" not in each]


async def test_workers_pages_cancel_and_pause(chromium, tmp_path):
    shop = Shop()
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        running = await shop.charge.enqueue("hang")
        ids = await shop.app.enqueue_many(shop.export.prepare() for _ in range(60))
        async with open_dashboard(chromium, page) as tab:
            await shows(tab, "#worker-list", running)
            await press(tab, "#queues [data-action=pause]")
            await confirm(tab)
            await shows(tab, "#queues td.state", "paused")
            await press(tab, "#worker-list a")
            await shows(tab, "#job-page", "_shop.py")  # its stack
            await press(tab, "#job-page [data-action=cancel]")
            await confirm(tab)
            await shows(tab, "#job-page", "Stack when it was cancelled")
            await press(tab, "#job-states [data-state=waiting]")
            await shows(tab, "#job-list li", ids[-1])
            await press(tab, "#job-pages [rel=next]")
            await lists(tab, 10)
            await press(tab, "#cancel-all")
            await shows(tab, "#order", "Cancel 60 waiting jobs?")
            await confirm(tab)
            await shows(tab, "#job-states [data-state=cancelled]", "61")


async def test_the_page_explains_disabled_actions_and_stale_data(chromium, monkeypatch):
    async def broken(self):
        raise OSError("no route")

    shop = Shop()
    async with standalone(shop, PageSettings()) as page, open_dashboard(chromium, page, "#jobs?state=failed") as tab:
        await fail(shop, page, "4242")
        await lists(tab, 1)
        await shows(tab, "#redacted", "--admin-token-file")
        await shows(tab, "#enable-actions", "tenure jobs")
        assert await tab.run("document.querySelectorAll('#jobs .in-list button:disabled').length") == 4
        await press(tab, "#job-states a")
        with monkeypatch.context() as patch:
            patch.setattr(JobMonitor, "jobs", broken)
            await shows(tab, "#stale", "Cannot read the store ([redacted]). Showing the data of")
            await shows(tab, "#queues", "charge")
        await tab.until("!document.querySelector('#stale').checkVisibility()")
        await press(tab, "[data-tab=leases]")
        await shows(tab, "#tables", "lost so far")
        assert not await tab.run("document.querySelector('#jobs').checkVisibility()")


async def test_signing_in_reveals_arguments(chromium, tmp_path):
    shop = Shop()
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        await fail(shop, page, "4242")
        async with open_dashboard(chromium, page, "#jobs?state=failed", signed_in=False) as tab:
            await shows(tab, "#job-list", "charge([redacted])")
            await press(tab, "#sign-in")
            await confirm(tab, TOKEN)
            await shows(tab, "#job-list", "charge(card='4242')")
            assert await tab.run("document.querySelector('#redacted').hidden")


async def test_a_mounted_tab_follows_the_login(chromium, tmp_path):
    with serving("uvicorn", "tests.actors.page._shop_server:app", tmp_path) as server:
        async with open_tab(chromium) as tab:
            await tab.go(str(server.client.base_url.join("/admin/")))
            await press(tab, "#job-states [data-state=failed]")
            await shows(tab, "#job-list", "charge([redacted])")
            await shows(tab, "#without-token", "authorize")
            await tab.run("document.cookie = 'user=staff'")
            await shows(tab, "#job-list", "charge(card='4242')")
            await press(tab, "[data-action=discard]")
            await confirm(tab)
            await shows(tab, "#no-jobs", "No failed jobs.")
            assert tab.problems == []


async def test_a_search_selects_the_jobs_to_retry(chromium, tmp_path, monkeypatch):
    monkeypatch.setattr("actors.page._jobs_api.PART_TIME", 0)
    monkeypatch.setattr("actors._jobs.monitor._selection.STEP", 2)
    shop, document = Shop(), "5f" * 12
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        await fail(shop, page, "visa 1", "amex", document, "visa 2", "amex", "visa 3")
        shop.is_fixed = True
        async with open_dashboard(chromium, page, "#jobs") as tab:
            await shows(tab, "#queues", "charge")
            await search(tab, document)  # It looks like the id of a job.
            await shows(tab, "#job-list", document)
            await tab.run("document.activeElement.blur()")
            await search(tab, "declined visa")
            await lists(tab, 3)
            await press(tab, "#retry-all")
            await shows(tab, "#order", "Retry 3 failed jobs matching “declined visa”?")
            await confirm(tab)
            await until(lambda: len(shop.charged) == 3)
            tab.problems[:] = [each for each in tab.problems if "404" not in each]
    assert shop.charged == ["visa 1", "visa 2", "visa 3"]


async def test_a_scheduled_job_and_a_schedule_run_now(chromium, tmp_path):
    async def report() -> None: ...

    shop = Shop()
    shop.is_fixed = True
    shop.app.cron("0 3 29 2 *")(report)
    async with standalone(shop, PageSettings(admin_token_file=write_token(tmp_path))) as page:
        id = await shop.charge.options(delay=3600).enqueue("later")
        async with open_dashboard(chromium, page, f"#jobs?id={id}") as tab:
            await press(tab, "#job-page [data-action=retry]")
            await confirm(tab)
            await shows(tab, "#job-page", "paid later")
            await press(tab, "[data-tab=schedules]")
            await press(tab, "#tables [data-action=run]")
            await confirm(tab)
            await shows(tab, "#job-page header", "report succeeded")
