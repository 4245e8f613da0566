"""Without a handler, SIGTERM drains the open systems and then ends the process. Outside code sees no error."""

import asyncio
import signal
import time

import pytest

from actors import aio

from ._signals import service

pytestmark = pytest.mark.system

PARTS = """
import asyncio, os, signal, time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from actors import Topic, aio, open_system
from lifecycle import open_runtime

def terminate():
    os.kill(os.getpid(), signal.SIGTERM)

class Slow(Actor):
    def __init__(self, *key):
        pass

    @method
    async def work(self, seconds: float) -> None:
        await trio.sleep(seconds)

    @method
    async def count(self) -> AsyncIterator[int]:
        while True:
            await trio.sleep(0.01)
            yield 1

    async def stopping(self, reason):
        say("hook")

async def fill(system, writer=None):
    buffer = await system.spawn(Buffer, writer or await system.spawn(Writer))
    for row in range(3):
        buffer.tell(Buffer.add(row))

async def read(ref):
    async with ref.stream(Slow.count()) as numbers:
        async for _ in numbers:
            pass

@asynccontextmanager
async def resource():
    try:
        yield
    finally:
        say("closed")
"""


def outcome(folder, source, loop="trio"):
    """Run a program that sends itself the signal, and return its status, lines and log."""
    ending = "\ntrio.run(main)" if loop == "trio" else "\nasyncio.run(main())"
    with service(folder, PARTS + source, ending=ending + "\nsay('complete')") as process:
        status, output, errors = process.finish()
    return status, output.splitlines(), errors


@pytest.mark.parametrize(
    ("loop", "blocks"),
    [
        ("trio", "open_system() as system"),
        ("trio", "open_runtime() as context, open_system(context) as system"),
        ("trio", "open_system(), open_system() as system"),
        ("trio", "open_system() as system, open_system()"),
        ("trio", "open_channels('embedded:'), open_system() as system"),
        ("asyncio", "aio.open_system() as system"),
        ("asyncio", "aio.open_system(), aio.open_system() as system"),
        ("asyncio", "aio.open_system() as system, aio.open_system()"),
    ],
)
def test_the_backlog_hooks_and_managers_finish_and_nothing_else_runs(tmp_path, loop, blocks):
    source = f"""
lazy from actors.mq import open_channels

async def main():
    async with {blocks}:
        await aio.call(system.enter(resource()))
        await aio.call(fill(system))
        terminate()
        await {loop}.sleep(3600)
    say("after the block")
"""
    status, lines, errors = outcome(tmp_path, source, loop)
    assert (status, lines) == (-signal.SIGTERM, ["saved 0 1 2", "closed"]), errors
    assert "Traceback" not in errors


@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_an_app_finishes_its_running_job(tmp_path, loop):
    source = f"""
from actors.app import App

app = App("shop", store="sqlite:jobs.db")

@app.job
async def export() -> None:
    terminate()
    await trio.sleep(0.2)
    say("exported")

async def main():
    async with app.open():
        await export.enqueue()
        await {loop}.sleep(3600)
"""
    assert outcome(tmp_path, source, loop) == (-signal.SIGTERM, ["exported"], "")


@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_no_outside_call_returns_or_raises(tmp_path, loop):
    source = f"""
async def attempt(name, call):
    try:
        await call()
        say(name, "returned")
    except Exception as error:
        say(name, repr(error))

async def ask_briefly(ref):
    {"with trio.fail_after" if loop == "trio" else "async with asyncio.timeout"}(0.3):
        await aio.ask(ref, Slow.work(0))

async def main():
    async with aio.open_system(shutdown_within=4) as system:
        ref = await aio.call(system.spawn(Slow, mailbox=Mailbox(1)))
        pool, keys = await aio.call(system.pool(Slow, size=1)), await aio.call(system.per_key(Slow))
        reader = await aio.call(system.spawn(Slow))
        topic = Topic("work")
        topic.subscribe(ref)
        async with {"trio.open_nursery()" if loop == "trio" else "asyncio.TaskGroup()"} as tasks:
            def start(name, call):
                tasks.{"start_soon(attempt, name, call)" if loop == "trio" else "create_task(attempt(name, call))"}

            ref.tell(Slow.work(0.5))
            await {loop}.sleep(0.01)
            ref.tell(Slow.work(0))
            start("blocked send", lambda: aio.call(ref.send(Slow.work(0))))
            start("blocked ask", lambda: aio.ask(ref, Slow.work(0)))
            start("open stream", lambda: read(reader))
            start("wait_stopped", lambda: aio.call(ref.wait_stopped()))
            start("running map", lambda: aio.call(pool.map(Slow.work, [0.1] * 100)))
            start("wait_idle", lambda: aio.call(system.wait_idle()))
            await {loop}.sleep(0.01)
            terminate()
            await aio.call(system.stopping.wait())
            start("send", lambda: aio.call(ref.send(Slow.work(0))))
            start("ask", lambda: aio.ask(ref, Slow.work(0)))
            start("ask with a timeout", lambda: ask_briefly(ref))
            start("stream", lambda: read(ref))
            start("pool send", lambda: aio.call(pool.send(Slow.work(0))))
            start("pool ask", lambda: aio.ask(pool, Slow.work(0)))
            start("key", lambda: aio.call(keys.ask("a", Slow.work(0))))
            start("spawn", lambda: aio.call(system.spawn(Slow)))
            start("per_key", lambda: aio.call(system.per_key(Slow)))
            start("map", lambda: aio.call(pool.map(Slow.work, [0])))
            start("topic send", lambda: aio.call(topic.send(Slow.work(0))))
"""
    status, lines, errors = outcome(tmp_path, source, loop)
    assert (status, set(lines)) == (-signal.SIGTERM, {"hook"}), errors
    assert "streams of /Slow" in errors
    assert not any(text in errors for text in ("Traceback", "NOT HEALTHY")), errors


def test_an_item_of_a_pool_whose_call_is_withheld_does_not_delay_the_end(tmp_path):
    source = """
async def main():
    async with open_system(shutdown_within=4) as system:
        pool = await system.pool(Slow, size=1)

        async def handle(item):
            terminate()
            await system.stopping.wait()
            with suppress(Exception):
                await pool.ask(Slow.work(0))
            say("rejected")

        await pool.for_each(handle, [1])
"""
    assert outcome(tmp_path, source) == (-signal.SIGTERM, ["hook"], "")


@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_the_code_after_wait_stopped_runs_and_gets_its_errors(tmp_path, loop):
    source = f"""
async def main():
    async with aio.open_system() as system:
        ref = await aio.call(system.spawn(Slow))
        terminate()
        await aio.call(system.wait_stopped())
        await {loop}.sleep(0.1)
        with suppress(ActorStopped):
            await aio.ask(ref, Slow.work(0))
        say("totals")
"""
    assert outcome(tmp_path, source, loop) == (-signal.SIGTERM, ["hook", "totals"], "")


def test_cleanup_code_on_asyncio_neither_hangs_nor_skips_the_managers(tmp_path):
    source = """
async def main():
    async with aio.open_system() as system:
        await aio.call(system.enter(resource()))
        ref = await aio.call(system.spawn(Slow))
        terminate()
        try:
            await asyncio.sleep(3600)
        finally:
            with suppress(ActorStopped):
                await aio.ask(ref, Slow.work(0))
            say("cleanup")
            await asyncio.sleep(3600)
"""
    assert outcome(tmp_path, source, "asyncio")[:2] == (-signal.SIGTERM, ["hook", "cleanup", "closed"])


STUCK = """
async def main():
    async with open_system(shutdown_within={within}) as system:
        ref = await system.spawn(Slow)
        for _ in range(3):
            ref.tell(Slow.work({seconds}))
        terminate()
        {then}
        await trio.sleep_forever()
"""


@pytest.mark.parametrize(
    ("within", "seconds", "then", "status", "logged"),
    [
        (0.5, 3600, "pass", -signal.SIGTERM, "did not finish all accepted work"),
        (600, 3600, "await trio.sleep(1.1); terminate()", -signal.SIGTERM, "did not finish all accepted work"),
        (600, 0, "time.sleep(3600)", 143, "loses 3 messages"),
        (600, 0, "await trio.to_thread.run_sync(time.sleep, 3600)", -signal.SIGTERM, "is still running 5 s after"),
        (600, 0, "await system.wait_stopped(); 1 / 0", -signal.SIGTERM, "ZeroDivisionError"),
    ],
    ids=["deadline", "second signal", "blocked loop", "blocked block", "error"],
)
def test_an_unclean_end_is_prompt_and_logged(tmp_path, within, seconds, then, status, logged):
    began = time.monotonic()
    ended_with, _, errors = outcome(tmp_path, STUCK.format(within=within, seconds=seconds, then=then))
    assert ended_with == status
    assert logged in errors
    assert time.monotonic() - began < 60


def test_a_launcher_can_repeat_the_signal(tmp_path):
    source = STUCK.format(within=30, seconds=0.1, then="terminate()")
    assert outcome(tmp_path, source) == (-signal.SIGTERM, ["hook"], "")


@pytest.mark.parametrize("installs_first", [True, False])
def test_a_handler_of_the_program_wins(tmp_path, installs_first):
    source = f"""
def install():
    def handle(*arguments):
        say("handled")
        if callable(previous):
            previous(*arguments)

    previous = signal.signal(signal.SIGTERM, handle)

async def main():
    {"install()" if installs_first else ""}
    async with open_system() as system:
        {"" if installs_first else "install()"}
        terminate()
        await trio.sleep(0.05)
        assert not system.stopping.is_set()
    terminate()
"""
    assert outcome(tmp_path, source) == (0, ["handled", "handled", "complete"], "")


def test_the_default_action_returns_after_the_last_system():
    async def main():
        async with aio.open_system():
            async with aio.open_system():
                pass
            return signal.getsignal(signal.SIGTERM)

    previous = signal.signal(signal.SIGTERM, signal.SIG_DFL)
    try:
        assert callable(asyncio.run(main()))
        assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    finally:
        signal.signal(signal.SIGTERM, previous)


@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_a_loop_of_tells_does_not_keep_the_actors_from_finishing(tmp_path, loop):
    source = f"""
async def main():
    async with {"aio." if loop == "asyncio" else ""}open_system(shutdown_within=300) as system:
        slow = await aio.call(system.spawn(Slow, name="slow"))
        slow.tell(Slow.work(0.5))
        terminate()
        while True:
            slow.tell(Slow.work(0.06))
            await {loop}.sleep(0.05)
"""
    status, lines, errors = outcome(tmp_path, source, loop)
    assert (status, lines) == (-signal.SIGTERM, ["hook"]), errors
    assert "messages to /slow dropped after SIGTERM" in errors
