"""Tests that each ask an actor once, on the virtual clock. The variable `TESTS` has their number."""

import os

import pytest

from actors import Actor, Call, method


class Doubler(Actor[Call["Doubler"]]):
    @method
    def double(self, number: int) -> int:
        return 2 * number


@pytest.mark.parametrize("number", range(int(os.environ["TESTS"])))
async def test_double(actor_system, number):
    doubler = await actor_system.spawn(Doubler)
    assert await doubler.ask(Doubler.double(number)) == 2 * number
