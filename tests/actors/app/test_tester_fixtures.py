"""`App.testing` works beside the fixtures of asyncio test suites, which pause, clean up and close their event loop."""

import asyncio
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

import pytest
from fastapi.testclient import TestClient

from actors import Actor, InvalidSetting, Request, aio, handles
from actors.app import App
from tests._subprocess import TIMEOUT

from .test_tester_asyncio import Loops


@dataclass
class Price(Request[int]):
    pass


@contextmanager
def session_lifespan(app):
    """Hold the lifespan in a task of a loop that is paused between its uses, as pytest-asyncio does."""

    async def hold():
        async with app.lifespan():
            is_ready.set()
            await is_done.wait()

    is_ready, is_done, loop = asyncio.Event(), asyncio.Event(), asyncio.new_event_loop()
    lifespan = loop.create_task(hold())
    loop.run_until_complete(is_ready.wait())
    yield loop
    is_done.set()
    ended, _ = loop.run_until_complete(asyncio.wait([lifespan], timeout=TIMEOUT))
    loop.close()
    assert ended == {lifespan}
    lifespan.result()


@pytest.mark.parametrize("caller", ["test", "other_thread"])
def test_a_lifespan_ends_after_its_paused_loop_has_run_a_job(caller):
    app, threads = App("shop", "embedded:", loop="asyncio"), []

    @app.job
    async def work() -> None:
        threads.append(threading.current_thread())
        await asyncio.sleep(0.03)

    @app.actor
    class Prices(Actor[Price]):
        async def started(self):
            self.context.send_every(0.002, Price())  # A step of the lifespan's run is always due.

        @handles(Price)
        def price(self, _):
            return 4

    with session_lifespan(app) as loop, ThreadPoolExecutor(1) as other:
        with app.testing(eager=True):
            loop.run_until_complete(work.enqueue())
            if caller == "test":
                work.enqueue_sync()
                assert threads[1] is threading.current_thread()
            else:
                other.submit(work.enqueue_sync).result()
        assert len(threads) == 2
        assert loop.run_until_complete(asyncio.wait_for(app.ref(Prices).ask(Price()), TIMEOUT)) == 4


def other_tasks():
    return asyncio.all_tasks() - {asyncio.current_task()}


def test_a_fixture_that_ends_all_tasks_does_not_see_a_hook():
    loops, events = Loops(), []

    @loops.app.around_run
    async def pool():
        events.append(asyncio.get_running_loop())
        yield
        events.append("closed")

    async def test():
        await loops.work.enqueue()
        assert other_tasks() == set()

    with loops.app.testing(eager=True), asyncio.Runner() as runner:
        runner.run(test())
        assert events == [runner.get_loop()]
    assert events[1:] == ["closed"]


def test_an_endless_call_of_an_actor_is_hidden_and_cancelled_before_its_loop_closes(monkeypatch):
    monkeypatch.setattr("actors.app._testing._asyncio_loops.RESPONSE_TIMEOUT", 0.5)
    loops, is_polling, events = Loops(), threading.Event(), []

    async def poll():
        is_polling.set()
        try:
            await asyncio.Event().wait()
        finally:
            events.append("cancelled")

    @loops.app.actor
    class Poller(Actor[int]):
        @handles(int)
        async def start(self, _):
            await aio.call_asyncio(poll())

    async def test():
        await loops.app.ref(Poller).send(1)
        await asyncio.to_thread(is_polling.wait, TIMEOUT)
        assert other_tasks() == set()

    with loops.app.testing():
        asyncio.run(test())
        assert events == ["cancelled"]


class UnhashableClient(TestClient):
    __hash__ = None


def test_later_blocks_find_the_latest_client_without_searching_the_heap(monkeypatch):
    def use(client):
        loops = Loops()

        @loops.app.around_run
        async def pool():
            yield

        with loops.app.testing(eager=True):
            loops.work.enqueue_sync()
        assert loops.seen == [client.portal.call(asyncio.get_running_loop)]

    with TestClient(Loops().api) as client:
        use(client)
    monkeypatch.delattr(gc, "get_referrers")
    monkeypatch.delattr(gc, "get_objects")
    opened_last = UnhashableClient(Loops().api)
    with TestClient(Loops().api) as opened_first:
        use(opened_first)
        with opened_last:
            use(opened_last)


def test_blocks_that_end_in_any_order_leave_no_wrappers_behind():
    async def pool():
        yield

    def use_two_apps():
        first, second = Loops(), Loops()
        with asyncio.Runner() as runner, ExitStack() as blocks:
            for each in first, second:
                each.app.around_run(pool)
                blocks.enter_context(each.app.testing(eager=True))
            runner.run(second.work.enqueue())
            runner.run(first.work.enqueue())
        return asyncio.Runner.close

    assert use_two_apps() is use_two_apps()


@pytest.mark.parametrize("has_hook", [False, True])
@pytest.mark.parametrize(("share_loop", "count"), [(True, 3), (False, 1)])
def test_without_sharing_one_loop_outlasts_clients_and_async_tests(has_hook, share_loop, count):
    loops = Loops()

    async def pool():
        yield

    if has_hook:
        loops.app.around_run(pool)
    with loops.app.testing(eager=True, share_loop=share_loop):
        for _ in range(2):
            with TestClient(loops.api) as client:
                client.post("/")
        asyncio.run(loops.work.enqueue())
    assert len(loops.seen) == 3
    assert len(set(loops.seen)) == count


def test_share_loop_must_be_a_boolean():
    with pytest.raises(InvalidSetting, match=r"share_loop must be True or False \(got 'no'\)"):
        Loops().app.testing(share_loop="no")
