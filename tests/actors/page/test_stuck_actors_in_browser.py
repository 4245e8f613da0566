"""Actors that wait or keep crashing, in headless Chromium."""

import pytest
import trio

from actors import one_for_one

from ..model.telemetry.test_crash_loops import Device
from ..model.telemetry.test_waits import Caller, Runner
from ._served import served
from .test_browser import fast_updates, open_dashboard  # noqa: F401 (a fixture)
from .test_jobs_in_browser import press, shows

pytestmark = pytest.mark.system


async def test_an_actor_shows_whom_it_waits_for(chromium):
    async with served() as page:
        runner = await page.system.spawn(Runner, name="runner")
        caller = await page.system.spawn(Caller, name="caller")
        caller.tell(Caller.call(lambda: runner.ask(Runner.run("hunter2"))))
        async with open_dashboard(chromium, page) as tab:
            await shows(tab, ".line:has([title='/caller']) .c-age", "waiting for /runner (Runner.run, ")
            await press(tab, ".line:has([title='/caller'])")
            for text in "Waiting for", "/runner (Runner.run, ":
                await shows(tab, "#detail", text)
            assert "hunter2" not in await tab.run("document.body.innerHTML")
            await caller.kill()


@pytest.mark.actor_system(unread_failures=OSError)
async def test_a_crashing_key_stays_first_with_all_its_restarts_and_its_whole_error(chromium):
    row, cause = ".line:has([title='/devices/Device:7#1'])", "x" * 1500 + " the cause"
    async with served() as page:
        strategy = one_for_one(1, backoff=None)
        devices = await page.system.per_key(Device, name="devices", label=str, strategy=strategy)
        for _ in range(12):
            devices.tell(7, Device.crash(cause))
            await trio.testing.wait_all_tasks_blocked()
        async with open_dashboard(chromium, page) as tab:
            await press(tab, ".line:has([title='/devices']) .twisty")
            await shows(tab, ".line:has([title='/devices']) .c-restarts", "11")
            await shows(tab, ".line:has([title='/devices']) .c-error", "12 errors, last: OSError")
            await press(tab, ".c-restarts button")
            await shows(tab, f"{row}[aria-rowindex='2'][data-state=failed] .c-restarts", "11")
            await press(tab, row)
            await shows(tab, "#detail .error", cause)
