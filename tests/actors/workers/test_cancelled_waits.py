"""A worker that waits after an error which it has dealt with does not report that error again when it is killed."""

import trio

from actors import open_system
from actors.mq import ChannelWorker, open_channels


async def test_a_killed_standby_logs_no_traceback(autojump_clock, caplog):
    async def handle(message):
        pass

    async with (
        open_system() as system,
        open_channels("embedded:", system=system) as client,
        client.consumer("orders", kind="mpsc"),
    ):
        standby = await system.spawn(ChannelWorker(client, "orders", handle))
        await trio.sleep(3600)
        await standby.kill()
    assert (system.interrupted_errors, "Traceback" in caplog.text) == (0, False)
