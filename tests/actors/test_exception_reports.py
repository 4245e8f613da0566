"""Errors name an exception and its source line. Test outcomes and requests to exit propagate."""

import asyncio
from dataclasses import dataclass

import pytest
import trio

from actors import ActorCrashed, Request, RestartLimitExceeded, StartFailed, aio, handles, open_system
from actors.entities import Entity, open_entities
from actors.mq import ChannelWorker, open_channels
from actors.testing import eventually
from lifecycle import LanePolicy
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


async def test_failed_job_shows_its_line_and_the_log_its_class(autojump_clock, caplog):
    async with open_system() as system, open_channels("embedded:", system=system) as kv, kv.producer("feeds") as feeds:
        await system.spawn(ChannelWorker(kv, "feeds", fetch_all, message_type=Refresh, max_deliveries=1))
        await feeds.put(Refresh())
        (letter,) = await eventually(lambda: kv.dead_letters("feeds"))
    assert letter.fate.error == "ConnectionError: upstream refused"
    assert f"Raised at {letter.fate.location}." == PLACE
    assert "while handling Refresh" in caplog.text


@dataclass(frozen=True)
class Price:
    cents: int


async def change_price(_):
    Price(1).cents = 2


async def cancel_in_asyncio(_):
    async def query():
        raise asyncio.CancelledError

    await aio.call_asyncio(query())


class Batch(BaseExceptionGroup):
    """Not an `Exception`, whatever its members are."""

    def derive(self, members):
        return Batch(self.message, members)


async def fail_batch(_):
    raise Batch("rows", [ValueError("row 1")])


@pytest.mark.parametrize(
    ("handler", "text", "function"),
    [
        (change_price, "FrozenInstanceError", "change_price"),
        (cancel_in_asyncio, "CancelledError", "cancel_in_asyncio"),
        (fail_batch, "ValueError: row 1", "fail_batch"),
    ],
)
async def test_line_is_found_behind_generated_code_and_wrappers(handler, text, function):
    async with open_system() as system:
        with pytest.raises(ActorCrashed, match=rf"{text}.* Raised at \S+reports.py:\d+ in {function}\.$"):
            await (await supervised(system, Doer)).ask(Do(handler))


@pytest.mark.parametrize("kind", ["ValueError", "Unpicklable", "Unformattable"])
async def test_errors_show_the_line_in_a_worker_process(tmp_path, monkeypatch, kind):
    source = """def fail(kind):
    raise eval(kind)("declined")
class Unpicklable(Exception):
    __reduce__ = None
class Unformattable(Exception):
    __getattr__ = None
"""
    (tmp_path / f"worker_{kind}.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    async with open_system() as system:
        pool = system.service.lanes.processes("math", LanePolicy(max_concurrency=1))
        with pytest.raises(ActorCrashed, match=rf"{kind}.* Raised at \S+{kind}.py:2 in fail\.$") as raised:
            await (await supervised(system, Doer)).ask(Do(lambda _: pool.run(__import__(f"worker_{kind}").fail, kind)))
    assert "Traceback" not in str(raised.value)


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
