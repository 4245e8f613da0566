"""`sys.exit` ends only its job or turn, and an error in a lifespan's block ends only that block."""

import asyncio
import contextlib
import signal
import sys
from functools import partial

import attrs
import pytest
import trio

from actors import ActorCrashed, Request, aio, handles
from actors.app import App
from actors.entities import Entity
from lifecycle import LanePolicy
from tests.actors.app._support import until

from .._systems import Do, Doer
from ._loops import on_any_loop, on_asyncio, run_on

LOOPS = ["asyncio", "uvloop", "trio"]


class Abort(BaseException):
    pass


def throw(kind):
    raise kind("on purpose")


async def child(kind):
    await asyncio.sleep(0)
    throw(kind)


async def in_gather(kind):
    await asyncio.gather(child(kind), asyncio.sleep(0))


async def in_task_group(kind):
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.Event().wait())
        group.create_task(child(kind))


async def in_grandchild(kind):
    await asyncio.wait_for(asyncio.Task(in_gather(kind)), 1000)


async def in_callback(kind):
    asyncio.get_running_loop().call_soon(throw, kind)
    await asyncio.Event().wait()


async def in_timer(kind):
    asyncio.get_running_loop().call_later(0.001, throw, kind)
    await asyncio.Event().wait()


async def in_done_callback(kind):
    asyncio.create_task(asyncio.sleep(0)).add_done_callback(lambda _: throw(kind))
    await asyncio.Event().wait()


async def in_callback_from_a_thread(kind):
    await asyncio.to_thread(asyncio.get_running_loop().call_soon_threadsafe, throw, kind)
    await asyncio.Event().wait()


async def in_executor(kind):
    await asyncio.to_thread(throw, kind)


async def in_nursery(kind):
    async def fail():
        throw(kind)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(fail)


async def in_trio_thread(kind):
    await trio.to_thread.run_sync(throw, kind)


async def directly(kind):
    throw(kind)


IN_TASKS = [directly, in_gather, in_task_group, in_grandchild, in_executor]
IN_CALLBACKS = [in_callback, in_timer, in_done_callback, in_callback_from_a_thread]
ON_TRIO = [directly, in_nursery, in_trio_thread]


@attrs.frozen
class Fail(Request[None]):
    pass


@attrs.frozen
class FailInline(Request[None]):
    pass


@attrs.define
class Counter:
    turns: int = 0


@attrs.frozen
class Count(Request[int]):
    pass


class Importer(Entity[Fail | FailInline | Count, Counter]):
    def __init__(self, kind):
        self.kind = kind

    @handles(Fail)
    async def fail(self, msg):
        self.state.turns += 1
        await (in_nursery(self.kind) if self.key == "trio" else aio.call_asyncio(in_gather(self.kind)))

    @handles(FailInline)
    def fail_inline(self, msg):
        self.state.turns += 1
        throw(self.kind)

    @handles(Count)
    def count(self, msg):
        return self.state.turns


@pytest.mark.actor_system(unread_failures=(Abort, SystemExit))
@pytest.mark.parametrize("kind", [SystemExit, Abort])
@pytest.mark.parametrize("loop", LOOPS)
def test_exit_fails_only_its_job(loop, kind, caplog):
    app, ran = App("shop", "embedded:"), []
    places = [("trio", place) for place in ON_TRIO] + [("asyncio", place) for place in IN_TASKS]
    if kind is not Abort:  # asyncio logs any other exception of a callback, and continues
        places += [("asyncio", place) for place in IN_CALLBACKS]

    def add_job(job_loop, place):
        @app.job(name=f"{job_loop}_{place.__name__}", loop=job_loop, retries=0, concurrency=1)
        async def job(is_bad: bool) -> None:
            if is_bad:
                await place(kind)
            ran.append(is_bad)

        return job

    @app.job(retries=0, concurrency=1)
    def through_a_lane(is_bad: bool) -> None:
        lanes[0].call_from_thread(partial(throw, kind) if is_bad else partial(ran.append, is_bad))

    jobs, lanes = [through_a_lane, *(add_job(*place) for place in places)], []

    async def main():
        async with app.open():
            lanes.append(app.system.service.lanes.isolated("disk", LanePolicy(max_concurrency=1)))
            for job in jobs:
                await job.enqueue(True)
                await job.enqueue(False)
            await aio.call(until(lambda: len(ran) == len(jobs)))

    run_on(loop, main)
    errors = [record for record in caplog.records if record.levelname == "ERROR"]
    assert ran == [False] * len(jobs)
    assert ["kept as a failed job" in record.getMessage() for record in errors] == [True] * len(jobs)
    assert all(BaseExceptionGroup("", [record.exc_info[1]]).subgroup(kind) for record in errors)


@pytest.mark.parametrize("loop", LOOPS)
def test_exit_fails_only_its_turn(loop):
    app = App("shop", "embedded:")
    app.entity(Importer, SystemExit)

    async def main():
        async with app.open():
            for key, message in ("trio", Fail()), ("asyncio", Fail()), ("a", FailInline()), ("a", FailInline()):
                with pytest.raises(ActorCrashed, match="SystemExit"):
                    await app.ref(Importer, key).ask(message)
                assert await app.ref(Importer, key).ask(Count()) == 0

    run_on(loop, main)


@pytest.mark.parametrize("place", [directly, in_gather, in_callback])
def test_keyboard_interrupt_in_a_job_stops_the_program(place, caplog):
    app = App("shop", "embedded:")

    @app.job(loop="asyncio", retries=0)
    async def interrupted() -> None:
        await place(KeyboardInterrupt)

    async def main():
        async with app.open():
            await interrupted.enqueue()
            await until(lambda: "failed job" in caplog.text)

    with pytest.raises((KeyboardInterrupt, BaseExceptionGroup)):
        trio.run(main)
    assert "was interrupted, so the job returns to its queue" in caplog.text


@on_any_loop
async def test_awaiter_of_a_task_can_catch_its_exit():
    async def convert():
        return await asyncio.gather(child(SystemExit), asyncio.sleep(0, "done"), return_exceptions=True)

    error, result = await aio.call(aio.call_asyncio(convert()))
    assert (type(error), result) == (SystemExit, "done")


@pytest.mark.parametrize("loop", LOOPS)
def test_exit_in_a_callback_that_outlives_its_call_is_logged(loop, caplog):
    async def start():
        (future := asyncio.get_running_loop().create_future()).add_done_callback(sys.exit)
        return future

    async def finish(future):
        future.set_result(None)
        await asyncio.sleep(0)
        return "unaffected"

    async def main():
        assert await aio.call_asyncio(finish(await aio.call_asyncio(start()))) == "unaffected"

    run_on(loop, lambda: aio.call(main()))
    assert [record.exc_info[0] for record in caplog.records] == [SystemExit]


async def test_exit_in_a_protocol_does_not_stop_the_loop_of_a_trio_program(caplog):
    async def read():
        loop, done = asyncio.get_running_loop(), asyncio.Event()

        def on_writable():
            loop.remove_writer(left)
            done.set()
            sys.exit(2)

        left, right = trio.socket.socketpair()
        with left, right:
            loop.add_writer(left, on_writable)
            await done.wait()
        return "read"

    assert await aio.call_asyncio(read()) == "read"
    assert "tried to exit" in caplog.text


@on_asyncio
async def test_host_keeps_its_own_exit_and_gets_its_loop_back():
    loop = asyncio.get_running_loop()
    before = dict(vars(loop)).keys()
    async with aio.open_system():
        await aio.call(aio.call_asyncio(asyncio.sleep(0)))
        handle = loop.call_later(1000, sys.exit)
        assert "exit" in repr(handle)
        assert "ExitGuard" not in repr(handle)
        handle.cancel()
    assert vars(loop).keys() == before


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_that_interrupts_a_job_stops_the_program(number, caplog):
    app = App("shop", "embedded:")

    @app.job(retries=0)
    async def interrupted() -> None:
        signal.raise_signal(number)

    async def main():
        async with app.open():
            await interrupted.enqueue()
            await until(lambda: "failed job" in caplog.text)

    previous = signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    try:
        with pytest.raises((KeyboardInterrupt, SystemExit, BaseExceptionGroup)):
            trio.run(main)
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert "was interrupted, so the job returns to its queue" in caplog.text


# -- the lifespan


@pytest.fixture
def sigterms():
    received = []
    previous = signal.signal(signal.SIGTERM, lambda *_: received.append(1))
    yield received
    signal.signal(signal.SIGTERM, previous)


@contextlib.asynccontextmanager
async def setup(system):
    yield system


async def forever():
    await aio.call(trio.Event().wait())


@pytest.mark.parametrize("kind", [AssertionError, SystemExit, Abort])
@pytest.mark.parametrize("loop", LOOPS)
def test_error_in_the_lifespan_block_sends_no_sigterm(loop, kind, sigterms, caplog):
    async def main():
        for lifespan in App("shop", "embedded:").lifespan, aio.lifespan(setup):
            with pytest.raises(kind):
                async with lifespan(None):
                    throw(kind)

    run_on(loop, main)
    assert sigterms == []
    assert "stopped while the ASGI server" not in caplog.text


@pytest.mark.parametrize("cleanup_fails", [False, True])
@pytest.mark.parametrize("loop", LOOPS)
def test_cancelling_the_lifespan_block_sends_no_sigterm(loop, cleanup_fails, sigterms):
    async def block(cancel):
        async with aio.lifespan(setup)(None):
            cancel()
            try:
                await forever()
            finally:
                if cleanup_fails:
                    raise LookupError

    async def main():
        expected = pytest.raises(LookupError) if cleanup_fails else contextlib.suppress(asyncio.CancelledError)
        with expected, trio.CancelScope() if loop == "trio" else contextlib.nullcontext() as scope:
            await block(scope.cancel if scope else asyncio.current_task().cancel)

    run_on(loop, main)
    assert sigterms == []


@pytest.mark.parametrize("cause", ["stop", "crash", "crash, and cleanup fails"])
@pytest.mark.parametrize("loop", LOOPS)
def test_system_that_ends_first_sends_sigterm(loop, cause, sigterms):
    async def main():
        with contextlib.nullcontext() if cause == "stop" else pytest.raises(Exception, match=r"."):
            async with aio.lifespan(setup)(None) as system:
                ref = await aio.call(system.spawn(Doer))
                system.stop() if cause == "stop" else ref.tell(Do(lambda _: directly(LookupError)))
                try:
                    await forever()
                finally:
                    if "cleanup" in cause:
                        raise ValueError("cleanup")

    run_on(loop, main)
    assert sigterms == [1]
