"""Ctrl-C under plain `trio.run`, just as a task that has registered for a wakeup is about to suspend."""

import pytest
import trio
from trio.testing import MockClock

from actors import Mailbox, open_system
from tests._interrupts import interrupt_before_next_wait
from tests.actors.model.stopping._actors import Save


async def slow(inbox):
    async for _ in inbox:
        await trio.sleep(1)


@pytest.mark.parametrize("call", ["send", "ask", "stop"])
def test_ctrl_c_at_the_start_of_a_wait_raises_only_keyboard_interrupt(call):
    async def main():
        async with open_system() as system:
            ref = await system.spawn(slow, mailbox=Mailbox(limit=1))
            await ref.send(Save(1))
            await ref.send(Save(2))
            interrupt_before_next_wait()
            try:
                await (ref.stop() if call == "stop" else getattr(ref, call)(Save(3)))
            finally:
                await trio.sleep(5)  # A leftover wakeup would end this early.

    clock = MockClock(autojump_threshold=0)
    with pytest.raises(KeyboardInterrupt):
        trio.run(main, clock=clock)
    assert clock.current_time() == 5
