"""In headless Chromium, all text has the contrast that WCAG asks for, and long text can be read to its end."""

import pytest

from actors import one_for_one

from ._incident import crash_loop, failing_task
from ._orders import Orders
from ._shop import standalone
from .test_browser import fast_updates, open_dashboard  # noqa: F401 (a fixture)
from .test_jobs_in_browser import fast_polls, press, shows  # noqa: F401 (a fixture)

pytestmark = [
    pytest.mark.system,
    pytest.mark.usefixtures("long_backoff"),
    pytest.mark.actor_system(unread_failures=(LookupError, ValueError, OSError)),
]

# WCAG exempts disabled controls.
CONTRASTS = r"""(() => {
    const channels = (color) => color.match(/[\d.]+/g).map(Number);
    const linear = (value) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
    const luminance = (rgb) => [0.2126, 0.7152, 0.0722].reduce((sum, k, i) => sum + k * linear(rgb[i] / 255), 0);
    const styles = (node) => (node ? [getComputedStyle(node), ...styles(node.parentElement)] : []);
    const hasText = (node) => [...node.childNodes].some((each) => each.nodeType === 3 && each.data.trim());
    const shown = [...document.querySelectorAll("body *:not(:disabled)")].filter((node) => node.checkVisibility());
    return shown.filter((node) => node.placeholder || hasText(node)).map((node) => {
        const back = styles(node).map((style) => channels(style.backgroundColor)).find((rgba) => rgba[3] !== 0);
        const opacity = styles(node).reduce((product, style) => product * style.opacity, 1);
        const color = channels(getComputedStyle(node, node.placeholder && "::placeholder").color);
        const front = color.map((value, i) => value * opacity + back[i] * (1 - opacity));
        const [low, high] = [luminance(front), luminance(back)].sort((a, b) => a - b);
        return [(high + 0.05) / (low + 0.05), node.placeholder ?? node.textContent];
    });
})()"""


async def check_contrast(tab):
    for dark in False, True:
        await tab.resize(1280, 800, dark=dark)
        await tab.until(f"matchMedia('(prefers-color-scheme: {'dark' if dark else 'light'})').matches")
        contrasts = await tab.run(CONTRASTS)
        assert len(contrasts) > 20
        assert [each for each in contrasts if each[0] < 4.5] == []


async def test_all_text_has_enough_contrast_in_both_color_schemes(chromium, tmp_path):
    orders = Orders(f"sqlite:{tmp_path}/shop.db")
    async with standalone(orders) as page:
        *_, failed = await orders.place("17")
        await orders.arm("17")
        await crash_loop(page.system, 3600)
        await page.system.supervise(one_for_one(), failing_task(3600))
        views = {
            "#jobs": ("#unserved", "ship"),
            "#jobs?state=all": ("#job-list", "no boxes"),
            f"#jobs?id={failed}": ("#job-page", "card declined"),
            "#entities?key=17": ("#entity-view", "no stock"),
            "#schedules": ("#tables", "the disk is full"),
            "#/shop/pricer": ("#detail", "KeyError"),
        }
        async with open_dashboard(chromium, page) as tab:
            for route, (selector, text) in views.items():
                await tab.run(f"location.hash = {route!r}")
                await shows(tab, selector, text)
                await check_contrast(tab)
            await tab.run("window.fetch = () => Promise.reject(new TypeError('no route'))")
            await shows(tab, "#lost", "No connection")
            await check_contrast(tab)


async def test_a_long_error_of_a_schedule_or_an_entity_can_be_read_to_its_end(chromium, tmp_path):
    orders, error = Orders(f"sqlite:{tmp_path}/shop.db"), f"{'very ' * 180}long"
    async with standalone(orders) as page:
        await page.system.supervise(one_for_one(), failing_task(3600, f"{'x' * 2000} {error}"))
        orders.problem = error
        await orders.arm("17")
        async with open_dashboard(chromium, page) as tab:
            for route, selector in ("#schedules", "#tables td.error"), ("#entities?key=17", "#entity-view .error"):
                await tab.run(f"location.hash = {route!r}")
                await shows(tab, selector, error)
                box = f"document.querySelector({selector!r})"
                assert await tab.run(f"{box}.scrollWidth <= {box}.clientWidth")
                assert await tab.run(f"{box}.scrollHeight <= {box}.clientHeight")
