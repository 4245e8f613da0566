"""`tenure tree` and the JSON routes say whom an actor waits for, and hide application data without a token."""

import trio

from actors.cli import main
from leases import open_leases
from tests._polling import until

from ..model.telemetry.test_waits import Caller, Runner
from ._served import served


async def test_tree_shows_a_wait_in_the_table_and_in_the_details(capsys):
    async with served() as page:
        runner = await page.system.spawn(Runner, name="runner")
        caller = await page.system.spawn(Caller, name="caller")
        caller.tell(Caller.call(lambda: runner.ask(Runner.run())))
        for arguments in [], ["/caller"]:
            assert await trio.to_thread.run_sync(main, ["tree", page.url, *arguments]) == 0
            assert "waiting for /runner (Runner.run, " in capsys.readouterr().out
        await caller.kill()


async def test_the_name_of_a_lock_needs_a_token():
    async def hold():
        async with leases.claim("users/alice"):
            await trio.sleep_forever()

    async def waits(**token):
        return (await page.json("/actor.json?path=/second", **token))["waiting_for"]

    async with served() as page, open_leases("embedded:") as leases:
        first, second = [await page.system.spawn(Caller, name=name) for name in ("first", "second")]
        first.tell(Caller.call(hold))
        await until(leases.claim("users/alice").holder)
        second.tell(Caller.call(hold))
        [shown] = await until(waits, accepts=lambda found: found and found[0]["holder"])
        [hidden] = await waits(token="")
        assert (shown["target"], shown["holder"]) == ("lock users/alice", "/first")
        assert (hidden["target"], hidden["holder"]) == ("[redacted]", "/first")
        await second.kill()
        await first.kill()
