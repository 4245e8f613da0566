"""Synchronous and asyncio code can use the ref of an app's actor."""

import asyncio
import threading
from contextlib import asynccontextmanager

import pytest
import trio

from actors import Actor, ActorCrashed, ActorStopped, handles
from actors.app import App
from tests.actors._systems import Ask, AskSlowly, Break, DoNow, Note, Recorder


@pytest.fixture
def app():
    app = App("notes", store="embedded:")
    app.actor(Recorder, [])
    return app


@pytest.mark.parametrize(("how", "kind"), [("drain", "drained"), ("stop", "stopped"), ("kill", "killed")])
@pytest.mark.parametrize("in_thread", [False, True])
def test_asyncio_code_can_stop_an_actor_and_wait_for_it(app, how, kind, in_thread):
    async def end(ref):
        return [exit_.kind for exit_ in await asyncio.gather(ref.wait_stopped(), getattr(ref, how)())]

    async def main():
        async with app.open():
            ending = end(app.ref(Recorder))
            return await (asyncio.to_thread(asyncio.run, ending) if in_thread else ending)

    assert asyncio.run(main()) == [kind, kind]


async def test_another_thread_can_ask_and_send(app):
    def use(ref):
        ref.send_sync(Note(1))
        assert ref.ask_sync(Ask(2)) == 2
        with pytest.raises(trio.TooSlowError):
            ref.ask_sync(AskSlowly(100), timeout=0.01)
        with pytest.raises(ActorCrashed):
            ref.ask_sync(Break(0))

    async with app.open():
        await trio.to_thread.run_sync(use, ref := app.ref(Recorder))
        with pytest.raises(RuntimeError, match=r"await ref\.ask"):
            ref.ask_sync(Ask(1))
        with pytest.raises(RuntimeError, match=r"await ref\.send"):
            ref.send_sync(Note(1))
    with pytest.raises(ActorStopped):
        await trio.to_thread.run_sync(ref.send_sync, Note(1))


async def test_hook_that_never_yields_is_named_once(autojump_clock, caplog):
    app = App("notes", store="embedded:", loop="trio")

    @app.around_run
    @asynccontextmanager
    async def connect():
        await trio.sleep(100)
        yield

    async with app.open():
        assert caplog.text.count("around_run hook connect has not yielded after 30 s") == 1


class NoProblemsError(Exception):
    def __len__(self):
        return 0


class Validator(Actor[DoNow]):
    @handles(DoNow, raises=NoProblemsError)
    def validate(self, msg):
        msg.fn()
        raise NoProblemsError


async def test_declared_exception_reaches_another_thread_or_is_logged(app, caplog):
    app.actor(Validator)
    has_begun, has_left = threading.Event(), threading.Event()

    async def leave_early(ref):
        asking = asyncio.ensure_future(ref.ask(DoNow(lambda: (has_begun.set(), has_left.wait()))))
        await asyncio.to_thread(has_begun.wait)
        asking.cancel()
        await asyncio.wait([asking])
        has_left.set()

    async with app.open():
        with pytest.raises(NoProblemsError):
            await trio.to_thread.run_sync(app.ref(Validator).ask_sync, DoNow(lambda: None))
        assert not caplog.records
        await trio.to_thread.run_sync(asyncio.run, leave_early(app.ref(Validator)))
    assert caplog.text.count("no caller received it") == 1
