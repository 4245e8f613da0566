"""A shutdown that cuts turns or requests short says so in its report and the log."""

from contextlib import suppress

import outcome
import pytest
import trio

from actors import open_system
from actors.entities import open_entities

from ._journal import Journal, Script


async def shut_down(how, *requests):
    """Start a request for each key and message, end the entities one second later, and return the report."""
    async with trio.open_nursery() as callers:
        with suppress(LookupError):
            async with (
                open_system(shutdown_within=5) as system,
                open_entities(system, Journal, store="embedded:") as entities,
            ):
                for key, message in requests:
                    callers.start_soon(outcome.acapture, entities.ref(Journal, key).ask, message)
                    await trio.sleep(0.01)
                await trio.sleep(1)
                if how == "error":
                    raise LookupError
                if how != "exit":
                    getattr(system, how)()
                    await trio.sleep_forever()
    return system.report


@pytest.mark.parametrize("how", ["exit", "error", "drain", "kill"])
async def test_rolled_back_turns_and_unanswered_requests_are_reported(autojump_clock, caplog, how):
    slow = Script(write="x", sleep=20)
    report = await shut_down(how, ("ada", slow), ("ada", slow), ("ben", slow))
    for text in report.render(), caplog.text:
        assert "turns of Journal rolled back: 2" in text
        assert "requests to Journal left without a reply: 1" in text
        assert "dropped" not in text, "each request is counted once"
    assert report.is_healthy() == (how != "error")


async def test_turn_that_waits_for_its_commit_is_reported(autojump_clock, faults):
    faults.delay = 20
    report = await shut_down("exit", ("ada", Script(write="x")), ("ben", Script(write="y")))
    assert "turns of Journal with an unconfirmed commit: 1" in report.render()
    assert "turns of Journal rolled back: 1" in report.render()


@pytest.mark.parametrize("how", ["exit", "drain"])
async def test_shutdown_that_finishes_its_turns_reports_nothing(autojump_clock, caplog, how):
    report = await shut_down(how, ("ada", Script(write="x", sleep=2)), ("ada", Script(write="y")))
    assert "Journal" not in report.render()
    assert not caplog.records
