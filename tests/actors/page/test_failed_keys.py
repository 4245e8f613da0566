"""The dashboard lists a failed key, and gives no advice that would stop the other keys."""

import pytest

from actors import one_for_one
from tests._polling import until

from ..model.telemetry.test_crash_loops import Device
from ._served import served


@pytest.mark.actor_system(unread_failures=OSError)
async def test_a_stop_of_a_failed_key_says_that_it_has_stopped():
    async with served() as page:
        devices = await page.system.per_key(Device, name="devices", strategy=one_for_one(0, backoff=None))
        devices.tell(7, Device.crash(1))
        await until(lambda: 7 not in devices)
        reply = await page.post("/actor/stop", {"path": "/devices/Device-1"})
        assert reply.status == 409
        assert b"has already stopped" in reply.body
