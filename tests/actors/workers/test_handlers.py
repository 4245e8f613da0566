"""The contract between a worker and its handler: each way to be called, and each way out."""

import asyncio
import functools
import sys
import threading
from asyncio.exceptions import CancelledError
from datetime import timedelta

import pytest
import trio
import trio.lowlevel

from actors import Backoff, DoNotRetry
from actors.mq import ChannelWorker, SettingRefused
from tests._scale import sample, scaled
from tests.actors.workers.conftest import channel_only, text_of
from tests.lifecycle.lanes.test_thread_limit import no_threads

HOLD = "actors._workers._handler._HOLD_VIRTUAL_CLOCK_FOR"


@pytest.fixture(autouse=True)
def patient_clock(monkeypatch):
    """Let the virtual clock wait for threads, also on a busy machine."""
    monkeypatch.setattr(HOLD, 20)


async def until(condition):
    """Wait in real time, while the virtual clock stands still."""
    while not condition():  # noqa: ASYNC110
        await trio.lowlevel.checkpoint()


async def drained(queue):
    while (outcome := await queue.outcome()) != (0, []):
        assert outcome[1] == []
        await trio.sleep(0.1)


def block_loop(seconds):
    trio.lowlevel.current_clock().jump(seconds)


def handler_forms(note):
    async def coroutine(job, extra=None):
        note(job)

    @functools.wraps(coroutine)
    def decorated(job):
        trio.current_time()
        return coroutine(job)

    def undeclared(job):
        return coroutine(job)

    class AsyncCallable:
        async def __call__(self, job):
            note(job)

    class Callable:
        def __call__(self, job):
            note(job)
            return "a result"

    async def on_asyncio(job):
        note(job)

    @functools.wraps(on_asyncio)
    def blocking(job):
        asyncio.run(on_asyncio(job))

    in_thread = note, functools.partial(note), Callable(), blocking
    on_loop = [coroutine, functools.partial(coroutine, extra=1), decorated, undeclared, AsyncCallable()]
    on_loop.append(lambda job: coroutine(job, 1))
    return [(one, True) for one in on_loop] + [(one, False) for one in in_thread]


@pytest.mark.parametrize("form", range(10))
async def test_every_form_of_handler_runs_each_job_once(queue, form):
    runs = []
    handler, on_loop = handler_forms(lambda job: runs.append((text_of(job), trio.lowlevel.in_trio_run())))[form]
    await queue.put("a", "b")
    await queue.start(handler, max_deliveries=1)
    await trio.sleep(30)
    assert runs == [("a", on_loop), ("b", on_loop)]
    assert await queue.outcome() == (0, [])


@pytest.mark.actor_system(unread_failures=RuntimeError)
async def test_a_def_handler_that_uses_trio_fails_instead_of_running_again(queue):
    runs = []

    def handle(job):
        runs.append(text_of(job))
        trio.current_time()

    await queue.put("a")
    await queue.start(handle, max_deliveries=1)
    await trio.sleep(30)
    assert runs == ["a"]
    assert await queue.outcome() == (0, ["a"])


async def test_threads_are_limited_only_by_the_concurrency(queue):
    barrier = threading.Barrier(45, timeout=20)  # Trio's default limiter admits 40

    def handle(job):
        barrier.wait()

    await queue.put(*"x" * 45)
    await queue.start(handle, concurrency=45, max_deliveries=1)
    await trio.sleep(5)
    assert await queue.outcome() == (0, [])


async def test_job_waits_for_a_thread_without_using_an_attempt(queue, caplog):
    runs = []
    await queue.put("a")
    with no_threads():
        await queue.start(lambda job: runs.append(text_of(job)), max_deliveries=1)
        await trio.sleep(3)
    assert "cannot start a thread" in caplog.text
    await trio.sleep(5)
    assert (runs, await queue.outcome()) == (["a"], (0, []))


class Unprintable(Exception):
    def __str__(self):
        raise RuntimeError


ERRORS = [
    SystemExit(2),
    SystemExit(0),
    asyncio.CancelledError(),
    GeneratorExit(),
    BaseExceptionGroup("from a nursery in a closed generator", [GeneratorExit()]),
    BaseExceptionGroup("mixed", [BaseExceptionGroup("inner", [GeneratorExit()]), ValueError()]),
    StopIteration(),
    BaseExceptionGroup("several", [SystemExit(1), ValueError("x" * 5000)]),
    Unprintable(),
]


@pytest.mark.actor_system(
    unread_failures=(CancelledError, GeneratorExit, RuntimeError, StopIteration, SystemExit, Unprintable, ValueError)
)
@pytest.mark.parametrize("is_async", [True, False], ids=["async", "def"])
@pytest.mark.parametrize("error", sample(ERRORS, 3), ids=lambda error: type(error).__name__)
async def test_every_exception_is_a_failure(queue, caplog, error, is_async):
    runs = []

    def handle(job):
        runs.append(text_of(job))
        if text_of(job) == "bad":
            raise error

    async def handle_async(job):
        handle(job)

    await queue.put("bad", "good")
    await queue.start(handle_async if is_async else handle, max_deliveries=2)
    await trio.sleep(10)
    assert runs == ["bad", "good", "bad"]
    assert await queue.outcome() == (0, ["bad"])
    assert ["final" in one.getMessage() for one in caplog.records if one.levelname == "ERROR"] == [False, True]


async def test_cancellation_of_another_scope_is_a_failure(queue):
    async def handle(job):
        with trio.move_on_after(0):
            try:
                await trio.sleep(1)
            except trio.Cancelled as cancelled:
                kept = cancelled
                raise
        raise kept

    await queue.put("bad")
    await queue.start(handle, max_deliveries=1)
    await trio.sleep(5)
    assert await queue.outcome() == (0, ["bad"])


@pytest.mark.actor_system(unread_failures=TypeError)
async def test_generator_function_does_not_count_as_a_success(queue, caplog):
    def handle(job):
        yield

    await queue.put("job")
    await queue.start(handle, max_deliveries=1)
    await trio.sleep(5)
    assert await queue.outcome() == (0, ["job"])
    assert "generator function" in caplog.text


async def test_do_not_retry_fails_a_job_at_once(queue):
    runs = []

    async def refuse():
        raise DoNotRetry("no such customer")

    async def handle(job):
        runs.append(text_of(job))
        if text_of(job) == "direct":
            await refuse()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(refuse)

    await queue.put("direct", "nested")
    await queue.start(handle)
    await trio.sleep(60)
    assert runs == ["direct", "nested"]
    assert await queue.outcome() == (0, ["direct", "nested"])


@channel_only
async def test_dead_letter_keeps_its_id_and_error(queue, caplog):
    ids = []

    async def handle(message):
        ids.append(message.id)
        raise LookupError(f"attempt {len(ids)}") from OSError("x" * 5000)

    await queue.put("job")
    await queue.start(handle, max_deliveries=2)
    await trio.sleep(10)
    await queue.outcome()
    (letter,) = queue.letters
    assert ids == [letter.id, letter.fate.id]
    assert letter.fate.error.startswith("LookupError: attempt 2 (caused by OSError: xxx")
    assert (len(letter.fate.error), letter.fate.deliveries, letter.fate.crashed) == (1000, 2, False)
    assert f"{letter.id} of channel 'work' (delivery 2; final, now a dead letter)" in caplog.text


@channel_only
async def test_error_text_that_is_not_valid_unicode_is_stored(queue):
    await queue.put("job")
    async with queue.kv.consumer("work") as consumer:
        await (await consumer.get()).nack(error=DoNotRetry("file\udcff"))
    assert await queue.outcome() == (0, ["job"])
    assert queue.letters[0].fate.error == "DoNotRetry: file\\udcff"


@pytest.mark.actor_system(unread_failures=TimeoutError)
async def test_timeout_cancels_an_async_handler(queue, caplog):
    starts = []

    async def handle(job):
        starts.append(round(trio.current_time() - began))
        await trio.sleep_forever()

    began = trio.current_time()
    await queue.put("job")
    await queue.start(handle, timeout=timedelta(seconds=30), backoff=Backoff(1), max_deliveries=2)
    await trio.sleep(100)
    assert starts == [0, 31]
    assert await queue.outcome() == (0, ["job"])
    assert "did not finish within timeout=30 s" in caplog.text


@pytest.mark.actor_system(unread_failures=TimeoutError)
async def test_a_handler_that_blocks_the_loop_uses_up_only_its_own_timeout(queue):
    async def handle(job):
        await trio.sleep(0.5)
        if text_of(job) == "blocks":
            block_loop(3)
        await trio.sleep(1000 if text_of(job) == "hangs" else 0.5)

    await queue.put("healthy", "hangs", "blocks")
    await queue.start(handle, timeout=2, concurrency=3, max_deliveries=1)
    await trio.sleep(10)
    waiting, failed = await queue.outcome()
    assert (waiting, sorted(failed)) == (0, ["blocks", "hangs"])


async def test_thread_past_its_timeout_keeps_its_slot_and_its_result(queue, caplog, monkeypatch):
    monkeypatch.setattr(HOLD, 0)
    runs, finish = [], threading.Event()

    def slow_handler(job):
        runs.append(text_of(job))
        finish.wait(20)

    await queue.put("slow", "next")
    await queue.start(slow_handler, timeout=1, max_deliveries=1)
    await trio.sleep(0.5)
    await until(lambda: runs)
    await trio.sleep(60)
    assert runs == ["slow"]
    assert caplog.text.count("slow_handler is still running after timeout=1 s") == 1
    finish.set()
    await drained(queue)
    assert runs == ["slow", "next"]


async def test_restarted_worker_does_not_run_a_job_beside_its_abandoned_thread(queue, monkeypatch):
    monkeypatch.setattr(HOLD, 0)
    runs, finish = [], threading.Event()

    def handle(job):
        runs.append(text_of(job))
        finish.wait(20)

    await queue.put("job")
    first = await queue.start(handle)
    await trio.sleep(1)
    await until(lambda: runs)
    await first.kill()
    await queue.start(handle)
    await trio.sleep(20)
    finish.set()
    await drained(queue)
    assert runs == ["job"]


async def test_job_moves_only_after_its_handler_is_cancelled_at_the_deadline(queue):
    events = []

    async def handle(job):
        events.append("start")
        try:
            await trio.sleep(100)
        finally:
            events.append("end")

    await queue.put("job")
    first = await queue.start(handle)
    await trio.sleep(1)
    await queue.start(handle)
    await first.shut_down()
    await trio.sleep(2)
    assert events == ["start", "end", "start"]


async def test_abandoned_thread_is_in_the_shutdown_report(queue, monkeypatch):
    monkeypatch.setattr(HOLD, 0)
    runs, finish = [], threading.Event()

    def stuck_handler(job):
        runs.append(job)
        finish.wait(20)

    await queue.put("job")
    process = await queue.start(stuck_handler)
    await trio.sleep(1)
    await until(lambda: runs)
    await process.shut_down()
    finish.set()
    (thread,) = process.system.service.runtime.report.blocking
    assert "stuck_handler on " in thread.name
    assert "stuck_handler" in thread.stack[-1]


async def test_shutdown_does_not_count_as_a_failure(queue):
    runs = []

    async def handle(job):
        runs.append(text_of(job))
        await trio.sleep(60)

    await queue.put("job")
    for _ in range(5):
        process = await queue.start(handle, max_deliveries=1)
        await trio.sleep(1)
        await process.shut_down()
    await queue.start(handle, max_deliveries=1)
    await trio.sleep(70)
    assert len(runs) == 6
    assert await queue.outcome() == (0, [])


@pytest.mark.parametrize("concurrency", scaled([4], [1, 4]))
@pytest.mark.parametrize("seconds", [1.5, 25])
async def test_handlers_that_block_the_loop_run_once_and_are_named(queue, caplog, seconds, concurrency):
    """Leases and reservations last 10 s."""
    runs = []

    async def blocking_handler(job):
        runs.append(text_of(job))
        block_loop(seconds)

    texts = [f"{number:02}" for number in range(20)]
    await queue.put(*texts)
    await queue.start(blocking_handler, concurrency=concurrency, max_deliveries=1)
    await trio.sleep(900)
    assert sorted(runs) == texts
    assert await queue.outcome() == (0, [])
    assert f"blocking_handler blocked the event loop for {seconds:.1f} s" in caplog.text
    assert ("rejoined" in caplog.text) <= (seconds > 10)


@channel_only
@pytest.mark.parametrize("seconds", [20, 100], ids=["ends during it", "outlasts it"])
async def test_job_does_not_run_again_after_an_outage(queue, seconds):
    runs = []

    async def handle(message):
        runs.append(text_of(message))
        await trio.sleep(seconds if text_of(message) == "long" else 0)

    await queue.put("long")
    process = await queue.start(handle, concurrency=2)
    await trio.sleep(1)
    process.store.partition()
    await trio.sleep(30)
    process.store.heal()
    await trio.sleep(20)
    await queue.put("short")
    await trio.sleep(5)
    assert runs == ["long", "short"]
    await trio.sleep(60)
    assert await queue.outcome() == (0, [])
    assert runs == ["long", "short"]


@channel_only
async def test_no_job_starts_while_acknowledgments_cannot_be_written(queue):
    runs = []

    async def handle(message):
        runs.append(message.id)
        await trio.sleep(0.1)

    await queue.put(*"x" * 50)
    process = await queue.start(handle)
    await trio.sleep(0.25)
    process.store.partition()
    await trio.sleep(4)
    assert len(runs) == 4


@channel_only
async def test_handler_may_settle_its_message(queue):
    runs = []

    def handle(message):
        runs.append(message.deliveries)
        message.extend()
        if len(runs) == 1:
            message.put_back()
        elif len(runs) == 2:
            trio.from_thread.run(message.nack)

    await queue.put("job")
    await queue.start(handle, concurrency=2)
    await trio.sleep(5)
    assert runs == [1, 1, 2]
    assert await queue.outcome() == (0, [])


@channel_only
@pytest.mark.parametrize(("code", "dead"), [(0, []), (2, ["job"])])
async def test_exit_with_an_error_status_counts_against_the_messages_in_flight(queue, code, dead):
    await queue.put("job")
    await queue.kv.configure("work", max_deliveries=1)
    with pytest.raises(SystemExit):
        async with queue.kv.consumer("work") as consumer:
            await consumer.get()
            sys.exit(code)
    async with queue.kv.consumer("work") as consumer:
        with trio.move_on_after(1):
            await (await consumer.get()).ack()
    assert await queue.outcome() == (0, dead)


@pytest.mark.parametrize("timeout", [0, -1, "5", float("nan")])
def test_invalid_timeout_is_refused(timeout):
    with pytest.raises(SettingRefused, match="timeout"):
        ChannelWorker(None, "work", print, timeout=timeout)
