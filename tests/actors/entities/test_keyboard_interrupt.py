"""Ctrl-C under plain `trio.run`, in the middle of a request to an entity."""

import pytest
import trio
from trio.testing import MockClock

from actors import ActorCrashed, open_system
from actors.entities import open_entities
from tests._interrupts import interrupt_before_next_wait

from ._journal import Journal, Script, Write


def test_ctrl_c_at_the_start_of_a_request_raises_only_keyboard_interrupt():
    async def main():
        async with open_system() as system, open_entities(system, Journal, store="embedded:") as entities:
            interrupt_before_next_wait()
            with pytest.raises(KeyboardInterrupt):
                await entities.ref(Journal, "a").ask(Script(sleep=1))
            await trio.sleep(5)  # A leftover wakeup would end this early.

    trio.run(main, clock=MockClock(autojump_threshold=0))


def test_ctrl_c_as_an_entity_waits_for_its_state_goes_to_the_main_task():
    async def main():
        async with open_system() as system, open_entities(system, Journal, store="embedded:") as entities:
            interrupt_before_next_wait(called_by="Lookup.wait")
            try:
                await entities.ref(Journal, "a").ask(Script(sleep=1))
            finally:
                replies.append(await entities.ref(Journal, "a").ask(Write("x")))

    replies = []
    with pytest.raises(KeyboardInterrupt):
        trio.run(main, clock=MockClock(autojump_threshold=0))
    assert replies == [1]


async def test_ctrl_c_can_interrupt_the_constructor_and_handler_of_an_inline_turn(autojump_clock, serve):
    protected, tasks = [], []

    class Observed(Journal):
        def __init__(self):
            super().__init__(rejected=["bad"])
            protected.append(trio.lowlevel.currently_ki_protected())
            tasks.append(trio.lowlevel.current_task())

        def write(self, msg):
            protected.append(trio.lowlevel.currently_ki_protected())
            return super().write(msg)

    async with serve(Observed) as entities:
        ref = entities.ref(Observed, "a")
        with pytest.raises(ActorCrashed):  # The next turn needs a new instance.
            await ref.ask(Write("bad"))
        await trio.sleep(0.1)  # After a whole second, an idle host stops renewing, and no turn can start at once.
        protected.clear()
        await ref.ask(Write("x"))
    assert tasks[-1] is trio.lowlevel.current_task()
    assert protected == [False, False]
