"""`max_restarts=math.inf` never gives up, and keeps no history."""

import gc
import math
import weakref

import pytest

from actors import Child, InvalidIntensity, one_for_all, one_for_one, open_system, rest_for_one


class CrashError(Exception):
    pass


@pytest.mark.actor_system(unread_failures=CrashError)
@pytest.mark.parametrize("strategy", [one_for_one, one_for_all, rest_for_one])
async def test_an_endless_window_keeps_no_exceptions(autojump_clock, strategy, caplog):
    async def crasher(inbox):
        async for _ in inbox:
            errors.add(error := CrashError())
            raise error

    errors = weakref.WeakSet()
    caplog.set_level("CRITICAL", "tenure")  # The log would keep them.
    async with open_system() as system:
        ref = await (await system.supervise(strategy(math.inf, within=math.inf))).start(Child(crasher))
        for _ in range(50):
            ref.tell(None)
        await system.wait_idle()
        gc.collect()
        assert ref.generation == 51
        assert len(errors) <= 1


@pytest.mark.parametrize("limit", [-math.inf, math.nan, 1.5])
def test_other_floats_are_refused(limit):
    with pytest.raises(InvalidIntensity, match=r"or math\.inf"):
        one_for_one(limit)
