"""A supervisor decides about the current incarnation of a child, never about an earlier one."""

from __future__ import annotations

import trio

from actors import Actor, Child, handles, one_for_all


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
