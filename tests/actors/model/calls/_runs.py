"""Run a test on the virtual clock, and again on the real one, where tasks take each other's steps."""

import pytest
import trio

from actors import open_system
from actors.testing import run_virtual


def on_both_clocks(main):
    """Turn `async def main(system)` into a test that fails if it hangs. Its sleeps must be short."""

    async def in_system():
        with trio.fail_after(60):
            async with open_system() as system:
                await main(system)

    @pytest.mark.parametrize("run", [run_virtual, trio.run], ids=["virtual", "real"])
    def test(run):
        run(in_system)

    return test


async def read_all(stream):
    async with stream as items:
        return [item async for item in items]
