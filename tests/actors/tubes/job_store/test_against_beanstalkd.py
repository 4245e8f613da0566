"""Differential tests of the parser, executor and store against beanstalkd."""

import pytest
import trio
from hypothesis import given, settings

from tests._scale import scaled
from tests.actors.tubes._oracle import Beanstalkd
from tests.actors.tubes.differential._compare import converse
from tests.actors.tubes.differential._conversations import Say, listen_to_all
from tests.actors.tubes.differential._scripts import scripts, streams

from ._minimal_server import MinimalServer

pytestmark = pytest.mark.usefixtures("beanstalkd_program")


@given(scripts(clients=3))
@settings(max_examples=scaled(8, 40))
def test_job_store_sessions_match_beanstalkd(script: list[Say]) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await converse(oracle.connect, [MinimalServer(nursery).connect], script, figures=False)

    with Beanstalkd() as oracle:
        trio.run(main)


@given(streams)
@settings(max_examples=scaled(8, 40))
def test_job_store_replies_to_arbitrary_bytes_match_beanstalkd(pieces: tuple[bytes, ...]) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            expected = await listen_to_all(oracle.connect, pieces)
            assert await listen_to_all(MinimalServer(nursery).connect, pieces) == expected

    with Beanstalkd() as oracle:
        trio.run(main)
