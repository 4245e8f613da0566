"""The dashboard in headless Chromium."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from actors import Child, one_for_one
from actors.entities import open_entities
from actors.page import PageSettings, _sampler
from benchmarks.page._browser import Tab, open_tab

from .._systems import Doer, Note, Recorder, busy
from .._trees import raises, spawns
from ..entities._journal import Journal, Write
from ._served import TOKEN, Served, served, write_token

NAME = "querySelector('.name').textContent"
LINES = "[...document.querySelectorAll('#table .lines .line')].sort((a, b) => a.offsetTop - b.offsetTop)"
PATHS = f"{LINES}.map((line) => line.querySelector('.c-path').title).join()"


@pytest.fixture(autouse=True)
def fast_updates(monkeypatch: pytest.MonkeyPatch) -> None:
    """Send updates four times as often as usual."""
    monkeypatch.setattr(_sampler, "ACTIVE_INTERVAL", 0.25)
    monkeypatch.setattr(_sampler, "COOLDOWN_FACTOR", 0)


@asynccontextmanager
async def open_dashboard(chromium: str, page: Served, at: str = "", *, signed_in: bool = True) -> AsyncGenerator[Tab]:
    """Open the dashboard in a tab, and fail on console errors."""
    async with open_tab(chromium) as tab:
        await tab.resize(1280, 800)
        if signed_in:
            await tab.go(f"{page.url}/#token={TOKEN}")
            await tab.until("document.body?.dataset.link === 'live'")
            await tab.go("about:blank")
            await tab.until("document.URL === 'about:blank'")
        await tab.go(f"{page.url}/{at}")
        await tab.until("document.body?.dataset.link === 'live'")
        yield tab
        assert tab.problems == []


async def shows(tab: Tab, *paths: str) -> None:
    """Wait until the table shows these rows."""
    await tab.until(f"{PATHS} === {','.join(paths)!r}")


async def test_the_page_shows_the_tree_and_a_click_shows_an_actor(chromium: str) -> None:
    async with served() as page:
        parent = await page.system.spawn(Doer, name="bank")
        till = await parent.ask(spawns(Recorder, [], name="till"))
        free = await busy(till)
        till.tell(Note(1))
        async with open_dashboard(chromium, page) as tab:
            await shows(tab, "/web", "/bank", "/bank/till")
            assert await tab.run("document.title") == "shop · Tenure"
            assert await tab.run(f"{LINES}[2].querySelector('.c-state').textContent") == "running"
            assert await tab.run(f"{LINES}[2].getAttribute('aria-level')") == "2"
            await tab.click("[title='/bank/till']")
            await tab.until("document.querySelector('#detail h2').textContent === 'till'")
            text = await tab.until("document.querySelector('#detail .rest').innerText")
            assert "Hold" in text
            assert "Recorder.hold" in text
            assert "Note" in text
            await tab.click("#detail .trail a")
            await tab.until("document.querySelector('#detail h2').textContent === 'bank'")
            await tab.until(
                "[...document.querySelectorAll('#detail .actors a')].map((a) => a.textContent)[0] === '/bank/till'"
            )
            assert await tab.run("location.hash") == "#/bank"
            await tab.click("#detail [aria-label=Close]")
            await tab.until("document.querySelector('#detail').hidden")
            await tab.until("document.querySelectorAll('#plots .line')[0].getAttribute('d').includes('L')")
        free.set()


async def test_keyboard_navigation(chromium: str) -> None:
    async with served() as page:
        parent = await page.system.spawn(Doer, name="bank")
        for name in ("one", "two"):
            await parent.ask(spawns(Recorder, [], name=name))
        page.system.find("/bank/two", Recorder).tell(Note(1))
        async with open_dashboard(chromium, page) as tab:
            everything = ("/web", "/bank", "/bank/one", "/bank/two")
            await shows(tab, *everything)
            for key in ("ArrowDown", "ArrowDown"):
                await tab.press(key)
            await tab.until("document.querySelector('[aria-selected=true] .c-path')?.title === '/bank'")
            await tab.press("ArrowLeft")
            await shows(tab, "/web", "/bank")
            await tab.press("ArrowRight")
            await shows(tab, *everything)
            await tab.press("Enter")
            await tab.until("document.querySelector('#detail h2').textContent === 'bank'")
            await tab.press("Escape")
            await tab.until("document.querySelector('#detail').hidden")
            await tab.press("/")
            await tab.type("recorder")
            await shows(tab, "/bank/one", "/bank/two")
            assert await tab.until("document.querySelector('#shown').textContent") == "2 of 5"
            await tab.type(" nobody")
            await shows(tab)
            assert "No actor" in await tab.run("document.querySelector('.empty').innerText")
            await tab.press("Escape")
            await shows(tab, *everything)
            await tab.click(".c-handled button")
            await tab.until(
                f"{PATHS}.endsWith('/web') === false && {LINES}[0].querySelector('.c-handled').textContent !== '0'"
            )
            assert await tab.run("document.querySelector('.head .c-handled').ariaSort") == "descending"
            await tab.press("?")
            await tab.until("document.querySelector('#keys').open")


async def test_an_actor_is_restarted_and_stopped_with_the_token(chromium: str, tmp_path: Path) -> None:
    async with served(PageSettings(admin_token_file=write_token(tmp_path))) as page:
        supervision = await page.system.supervise(one_for_one(), Child(Recorder, [], name="till"))
        till = supervision.child("till", Recorder)
        async with open_tab(chromium) as tab:
            await tab.go(f"{page.url}/#/till")
            await tab.until("document.querySelector('#detail .orders')?.hidden === false")
            await tab.click("#detail .orders button")
            await tab.until("document.activeElement.id === 'token'")
            await tab.type("wrong")
            await tab.press("Enter")
            await tab.until("document.querySelector('#order .error').textContent.includes('Invalid admin token')")
            await tab.type(TOKEN)
            await tab.press("Enter")
            await tab.until("!document.querySelector('#order').open")
            await tab.until("document.querySelector('#detail dl').innerText.includes('Restarts\\n1')")
            assert till.generation == 2
            await tab.click("#detail .orders button:nth-of-type(2)")  # the token is known by now
            await tab.click("#order button.stop")
            await tab.until("document.querySelector('#detail .state').textContent === 'ended'")
            assert not till.alive
            assert [problem for problem in tab.problems if "401" not in problem] == []


async def test_admin_buttons_are_hidden_without_token(chromium: str) -> None:
    async with served(PageSettings()) as page, open_dashboard(chromium, page, "#/web/page", signed_in=False) as tab:
        await tab.until("document.querySelector('#detail .state').textContent === 'idle'")
        assert await tab.run("document.querySelector('#detail .orders').hidden")


async def test_reconnects_after_a_restart_that_adds_a_sign_in(chromium: str, tmp_path: Path) -> None:
    async with open_tab(chromium) as tab:
        async with served(PageSettings()) as page:
            port = page.address[1]
            await tab.go(f"{page.url}/#/web/page")
            await shows(tab, "/web")
        await tab.until("document.body.dataset.link === 'lost'")
        assert "No connection" in await tab.until("document.querySelector('#lost').innerText")
        async with served(PageSettings(port=port, admin_token_file=write_token(tmp_path))) as page:
            await page.system.spawn(Doer, name="new")
            await tab.click("#retry")
            await shows(tab, "/web", "/new")
            await tab.until("document.querySelector('#lost').hidden")
            assert await tab.run("document.querySelector('#shown').textContent") == "3 actors"
            assert await tab.run("document.querySelector('#sign-in').checkVisibility()")
            await tab.until("document.querySelector('#detail h2').textContent === 'page'")
    assert [problem for problem in tab.problems if "net::ERR_" not in problem] == []


HOSTILE = (
    "<img src=x onerror=alert(1)>",
    "<script>document.title='owned'",
    "'\"`${alert(1)}",
    "javascript:alert(1)",
    "%2e%2e%2f #?&=",
    "__proto__",
    "\N{ARABIC LETTER ALEF}\N{HEBREW LETTER ALEF} mixed",
)
Evil = type("<b>Evil</b>", (Exception,), {})


@pytest.mark.actor_system(unread_failures=Evil)
async def test_names_and_errors_are_not_rendered_as_html(chromium: str) -> None:
    async with served() as page:
        for name in HOSTILE:
            await page.system.spawn(Doer, name=name)
        supervision = await page.system.supervise(one_for_one(), Child(Doer, name="breaker"), name="evil")
        supervision.child("breaker", Doer).tell(raises(Evil("<script>alert(1)</script>")))
        async with open_dashboard(chromium, page) as tab:
            names = await tab.until(f"{LINES}.length >= {len(HOSTILE) + 3} && {LINES}.map((line) => line.{NAME})")
            assert set(HOSTILE) <= set(names)
            assert await tab.run("document.querySelectorAll('main img, main script, main b b, #table b').length") == 0
            for number, name in enumerate(HOSTILE):
                await tab.run(f"{LINES}[{number + 1}].click()")
                await tab.until(f"document.querySelector('#detail h2').textContent === {LINES}[{number + 1}].{NAME}")
                await tab.until("document.querySelector('#detail .state').textContent === 'idle'")
                assert await tab.run("document.querySelector('#detail h2').textContent") == name
            await tab.run("location.hash = '#/evil/breaker'")
            error = await tab.until("document.querySelector('#detail .error')?.textContent")
            assert error == "<b>Evil</b>: <script>alert(1)</script>"
            assert await tab.run("document.title") == "shop · Tenure"


async def test_entities_tab_updates_and_shows_names_as_text(chromium: str) -> None:
    class Markup(Journal):
        stored_name = HOSTILE[0]

    cells = "[...document.querySelectorAll('[aria-label=\"Entity types\"] td')].map((cell) => cell.textContent)"
    async with (
        served() as page,
        open_entities(page.system, Markup, store="embedded:") as entities,
        open_dashboard(chromium, page) as tab,
    ):
        await tab.until("document.querySelector('[data-tab=entities]') !== null")
        await tab.click("[data-tab=entities]")
        await tab.until(f"{cells}[3] === '0'")
        for key in HOSTILE:
            await entities.ref(Markup, key).ask(Write("line"))
        await tab.until(f"{cells}[3] === '{len(HOSTILE)}'")
        assert (await tab.run(cells))[:3] == [HOSTILE[0], "embedded:", "64 of 64"]
        await tab.click("[data-tab=actors]")
        await tab.click(".line:has([title='/entities']) .twisty")
        await tab.until(f"{PATHS}.includes('mixed')")
        assert await tab.run("document.querySelectorAll('main img, main script').length") == 0


async def test_long_table_is_virtualized(chromium: str) -> None:
    async with served() as page:
        for family in range(20):
            parent = await page.system.spawn(Doer, name=f"family-{family}")
            for number in range(50):
                await parent.ask(spawns(Doer, name=f"{number}"))
        async with open_dashboard(chromium, page) as tab:
            await tab.until(f"{LINES}.length > 20")
            await tab.run("document.querySelector('.scroller').scrollTop = 1e9")
            await tab.until(f"{PATHS}.endsWith('/family-19/49')")
            assert await tab.run(f"{LINES}.length") < 120
            box = await tab.run(f"{LINES}.at(-1).getBoundingClientRect().bottom")
            assert 700 < box < 801  # within the viewport


async def test_nothing_is_wider_than_the_screen(chromium: str) -> None:
    async with served() as page, open_dashboard(chromium, page) as tab:
        await shows(tab, "/web")
        for width, dark in ((360, False), (360, True), (768, False), (1920, True)):
            await tab.resize(width, 700, dark=dark)
            await tab.until(f"innerWidth === {width}")
            colour = await tab.run("getComputedStyle(document.body).backgroundColor")
            assert (colour == "rgb(16, 18, 20)") == dark
            for hash_ in ("#/web/page", ""):
                await tab.run(f"location.hash = '{hash_}'")
                await tab.until(f"document.querySelector('#detail').hidden === {'false' if hash_ else 'true'}")
                assert await tab.run("document.documentElement.scrollWidth") <= width
                assert await tab.run("document.querySelector('#table .scroller').scrollWidth") <= width
