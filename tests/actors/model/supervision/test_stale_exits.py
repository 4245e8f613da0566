"""A supervisor decides about the current incarnation of a child, never about an earlier one."""

import pytest
import trio

from actors import Actor, Backoff, Child, handles, one_for_all
from tests.actors._systems import Crash
from tests.actors._trees import Member, raises


@pytest.mark.actor_system(unread_failures=RuntimeError)
async def test_crash_during_a_group_restart_is_not_taken_for_an_earlier_crash(actor_system):
    causes = []

    class Worker(Actor[str | int]):
        async def started(self):
            await trio.sleep(1)

        async def restarting(self, cause):
            if self.context.ref.name == "c":
                causes.append(str(cause))

        @handles(int)
        async def work(self, seconds):
            await trio.sleep(seconds)

        @handles(str)
        async def crash(self, text):
            await trio.sleep(0.5)
            raise RuntimeError(text)

    supervision = await actor_system.supervise(one_for_all(), *(Child(Worker, name=name) for name in "abc"))
    a, b, c = supervision.children()
    c.tell(2)
    b.tell("b")
    await trio.sleep(1)
    a.tell("a, while the supervisor waits for c")
    a.tell("a, after its restart")
    await trio.sleep(20)
    assert causes == ["b", "a, after its restart"]


@pytest.mark.actor_system(unread_failures=Crash)
async def test_simultaneous_crashes_count_as_one_restart_despite_a_backoff(actor_system):
    journal = []
    strategy = one_for_all(max_restarts=1, backoff=Backoff(1))
    supervision = await actor_system.supervise(strategy, *(Child(Member, journal, name=name) for name in "ab"))
    for ref in supervision.children():
        ref.tell(raises())
    await trio.sleep(1.5)
    assert journal[4:] == ["started a", "started b"]
