"""Stop and restart in headless Chromium, for actors that are down or that serve jobs."""

import pytest

from actors import Backoff, Child, one_for_all, one_for_one
from tests._polling import until

from .._systems import Doer
from .._trees import raises
from ._incident import crash_loop
from ._served import served
from ._shop import Shop, standalone
from .test_browser import fast_updates, open_dashboard  # noqa: F401 (a fixture)
from .test_jobs_in_browser import confirm, press, shows

pytestmark = [pytest.mark.system, pytest.mark.actor_system(unread_failures=KeyError)]

RESTART, STOP = "#detail .orders button", "#detail .orders button:last-child"


@pytest.mark.parametrize("strategy", [one_for_one, one_for_all])
async def test_restart_ends_the_backoff(chromium, strategy):
    async with served() as page:
        children = Child(Doer, name="first"), Child(Doer, name="second")
        supervision = await page.system.supervise(strategy(backoff=Backoff(3600, max=3600)), *children)
        first, second = supervision.child("first", Doer), supervision.child("second", Doer)
        second.tell(raises(KeyError("price")))
        async with open_dashboard(chromium, page, "#/second") as tab:
            await shows(tab, "#detail .state", "restarting")
            await press(tab, RESTART)
            await confirm(tab)
            await shows(tab, "#detail .state", "idle")
        assert (first.generation, second.generation) == (1 if strategy is one_for_one else 2, 2)


@pytest.mark.parametrize("name", ["healthy", "pricer"])
async def test_restart_ends_the_backoff_of_a_supervisor_above(chromium, name):
    async with served() as page:
        await crash_loop(page.system, 3600)
        async with open_dashboard(chromium, page, f"#/shop/{name}") as tab:
            await shows(tab, "#detail .state", "restarting")
            await shows(tab, ".line:has([title='/shop/pricer']) .c-restarts", "3")
            await press(tab, RESTART)
            await confirm(tab)
            await shows(tab, ".line:has([title='/shop/healthy']) .c-restarts", "1")


async def test_the_actors_that_serve_jobs_refuse_a_stop(chromium):
    shop = Shop()
    shop.is_fixed = True
    async with standalone(shop) as page:
        paths = [each["path"] for each in (await page.json("/tree.json"))["actors"]]
        worker, *others = (
            next(path for path in paths if path.endswith(name)) for name in ("charge", "fetcher", "heartbeat", "jobs")
        )
        for path in others:
            assert (await page.post("/actor/stop", {"path": path})).status == 409
        async with open_dashboard(chromium, page, f"#{worker}") as tab:
            await press(tab, STOP)
            await press(tab, "#order button.stop")
            await shows(tab, "#order .error", "Pause the job on the Jobs tab")
            tab.problems[:] = [each for each in tab.problems if "409" not in each]
        await shop.charge.enqueue("4242")
        await until(lambda: shop.charged)
