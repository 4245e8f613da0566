"""Differential tests of replies and statistics against beanstalkd, with one and four slots."""

from collections.abc import Sequence

import pytest
import trio
from hypothesis import given, reject

from actors.testing import open_test_system
from tests._scale import scaled
from tests.actors.tubes._oracle import Beanstalkd

from ._compare import MOST_TRIES, TooSlow, converse
from ._conversations import Step, listen_to_all
from ._examples import examples
from ._scripts import meetings, streams
from ._servers import listening

pytestmark = pytest.mark.usefixtures("beanstalkd_program")


async def hold(script: Sequence[Step]) -> None:
    """Run a conversation against all three servers."""
    with Beanstalkd() as oracle:
        async with open_test_system() as system, listening(system, 1) as (one, _), listening(system, 4) as (four, _):

            def check() -> None:
                one.check()
                four.check()

            await converse(oracle.connect, [one.connect, four.connect], script, check=check)


@pytest.mark.row("tubes:H3")
@pytest.mark.row("tubes:H8")
@given(meetings(clients=4))
@examples(scaled(6, 40))
def test_random_sessions_match_beanstalkd(script: list[Step]) -> None:
    trio.run(hold, script)


@pytest.mark.row("tubes:H7")
@given(meetings(clients=4, timed=True))
@examples(scaled(1, 5))
def test_timed_sessions_match_beanstalkd(script: list[Step]) -> None:
    difference = None
    for _ in range(MOST_TRIES):
        try:
            trio.run(hold, script)
            return
        except TooSlow as slow:
            difference = slow.difference or difference
    if difference is not None:
        raise AssertionError(f"each time the machine was slow, and {difference}")
    reject()


@given(streams)
@examples(scaled(6, 25))
def test_replies_to_arbitrary_bytes_match_beanstalkd(pieces: tuple[bytes, ...]) -> None:
    async def main() -> None:
        with Beanstalkd() as oracle:
            expected = await listen_to_all(oracle.connect, pieces)
            async with open_test_system() as system:
                for slots in (1, 4):
                    async with listening(system, slots) as (subject, _):
                        assert await listen_to_all(subject.connect, pieces) == expected
                        subject.check()

    trio.run(main)
