"""The advice on pools in "Patterns for actors"."""

import re

import pytest
import trio

from actors import Actor, handles, keep_restarting
from tests._subprocess import ROOT
from tests.actors._systems import Ask, outcome_of


class Member(Actor[Ask]):
    def __init__(self, broken):
        self.broken = broken

    @handles(Ask)
    async def work(self, msg):
        if self.context.name in self.broken:
            raise ConnectionError
        await trio.sleep(0.1)
        return msg.n


@pytest.mark.parametrize(("broken", "most_failures"), [("1", 20), ("1234", 200)])
async def test_members_that_crash_with_a_backoff_fail_few_requests(autojump_clock, actor_system, broken, most_failures):
    guide = (ROOT / "docs/howto/actors.md").read_text()
    strategy = eval(re.search(r"`system.pool\(.*strategy=(.*)\)`", guide)[1], {"keep_restarting": keep_restarting})
    pool, results = await actor_system.pool(Member, broken, size=4, name="workers", strategy=strategy), []

    async def client():
        results.extend([await outcome_of(pool.ask, Ask(number)) for number in range(50)])

    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(client)
    assert 0 < sum(isinstance(result, Exception) for result in results) <= most_failures
    assert len(pool.members) == 4
