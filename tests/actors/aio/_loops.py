"""Run a test on several event loops."""

import asyncio

import pytest
import trio
import uvloop


def run_on(loop, main):
    if loop == "trio":
        trio.run(main)
    else:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop if loop == "uvloop" else None) as runner:
            runner.run(main())
    assert not trio.lowlevel.in_trio_run()


def on(*loops):
    """Run an async test on each of these event loops."""

    def decorate(main):
        @pytest.mark.parametrize("loop", loops)
        def test(loop):
            run_on(loop, main)

        return test

    return decorate


on_asyncio = on("asyncio", "uvloop")
on_any_loop = on("asyncio", "uvloop", "trio")
