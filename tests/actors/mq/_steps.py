"""Inject an action, such as a cancellation, at each scheduler step of a program in turn."""

from collections.abc import Awaitable, Callable

import trio
import trio.testing

from actors.testing import run_virtual

MOST = 2000


class Steps(trio.abc.Instrument):
    """An instrument that calls `act` a given number of task steps after `begin`."""

    def __init__(self, step: int) -> None:
        self.act: Callable[[], object] = lambda: None
        self.has_acted: bool = False
        self._step = step
        self._left = 0

    def begin(self, act: Callable[[], object]) -> None:
        self.act, self._left = act, self._step

    def end(self) -> None:
        """Disable the action."""
        self._left = 0

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        if self._left:
            self._left -= 1
            if not self._left:
                self.has_acted = True
                self.act()


def at_each_step(main: Callable[[Steps], Awaitable[None]], stride: int = 1) -> int:
    """Rerun a program in virtual time, acting `stride` steps later each time, until it finishes first.

    Return the last step at which it acted.
    """
    last = 0
    for step in range(1, MOST, stride):
        steps = Steps(step)

        async def run(steps: Steps = steps) -> None:
            await main(steps)

        try:
            run_virtual(run, clock=trio.testing.MockClock(autojump_threshold=0), instruments=[steps])
        except BaseException as error:
            error.add_note(f"at step {step}")
            raise
        if not steps.has_acted:
            return last
        last = step
    raise AssertionError("it does not come to an end")
