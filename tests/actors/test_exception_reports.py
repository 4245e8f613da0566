"""Errors name an exception and its source line. Test outcomes and requests to exit propagate."""

from __future__ import annotations

from dataclasses import dataclass

import pytest
import trio

from actors import ActorCrashed, Request, RestartLimitExceeded, StartFailed, handles, open_system
from actors.entities import Entity, open_entities
from lifecycle._util._exceptions import with_ordinary_errors

from ._systems import Do, Doer, supervised


async def fetch():
    raise ConnectionError("upstream refused")


async def fetch_all(*_):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fetch)


PLACE = f"Raised at {__file__}:{fetch.__code__.co_firstlineno + 1} in fetch."


@dataclass
class Refresh(Request[None]):
    pass


class Feed(Entity[Refresh, int]):
    @handles(Refresh)
    async def refresh(self, msg: Refresh) -> None:
        await fetch_all()


async def test_errors_name_the_exception_inside_a_nursery_and_its_line():
    async with open_system() as system, open_entities(system, Feed, store="embedded:") as entities:
        with pytest.raises(ActorCrashed) as turn:
            await entities.ref(Feed, "news").ask(Refresh())
        with pytest.raises(ActorCrashed) as crash:
            await (await supervised(system, Doer)).ask(Do(fetch_all))
        with pytest.raises(StartFailed) as start:
            await system.spawn(type("Starter", (Doer,), {"started": fetch_all}))
    for text in map(str, (turn.value, crash.value, start.value)):
        assert "ConnectionError: upstream refused" in text
        assert "ExceptionGroup" not in text
        assert text.endswith(PLACE)


def test_group_with_its_own_class_keeps_its_message():
    text = str(StartFailed("/a", RestartLimitExceeded("/a", 1, 5, [ValueError("first"), KeyError("second")])))
    assert "RestartLimitExceeded: Supervisor /a exceeded its restart limit" in text
    assert text.endswith("(caused by ValueError: first; KeyError: 'second')")


@pytest.mark.parametrize("kind", [pytest.fail.Exception, pytest.skip.Exception, SystemExit, KeyboardInterrupt])
async def test_test_outcomes_and_requests_to_exit_are_not_absorbed(autojump_clock, kind):
    async def end(*_):
        raise kind("on purpose")

    with pytest.raises(BaseExceptionGroup) as raised:
        async with trio.open_nursery(), open_system() as system:
            await (await supervised(system, Doer)).ask(Do(end))
    assert raised.group_contains(kind)


def test_closing_a_coroutine_is_not_a_failure():
    """Only the garbage collector closes an actor's task, so this calls the classification directly."""
    caught = []

    class Pause:
        def __await__(self):
            yield

    async def handler():
        await Pause()

    async def run():
        try:
            await handler()
        except BaseException as error:
            caught.append(with_ordinary_errors(error))
            raise

    coroutine = run()
    coroutine.send(None)
    coroutine.close()
    assert [type(error) for error in caught] == [GeneratorExit]
