"""`App.around_run`, on Trio and asyncio."""

import asyncio
import os
import signal
import subprocess
import sys
from contextlib import asynccontextmanager, contextmanager

import pytest
import trio

from actors import Actor, InvalidSetting, StartFailed
from actors.app import App
from tests._subprocess import TIMEOUT

from ._support import until

both_loops = pytest.mark.parametrize("loop", ["trio", "asyncio"])


def add_hook(app, loop, events, name="pool", on_entry=None, on_exit=None):
    """Register a hook that awaits on both sides, and has no `finally`."""
    library = asyncio if loop == "asyncio" else trio
    current_task = asyncio.current_task if loop == "asyncio" else trio.lowlevel.current_task

    async def hook():
        task = current_task()
        await library.sleep(0.001)
        if on_entry is not None:
            await on_entry(library)
        events.append(f"{name} entered")
        yield
        await library.sleep(0.001)
        if on_exit is not None:
            await on_exit(library)
        assert current_task() is task
        events.append(f"{name} left")

    hook.__name__ = name
    app.around_run(asynccontextmanager(hook) if name == "pool" else hook)


async def fail(library):
    raise ConnectionError("refused")


async def hang(library):
    await library.sleep(1000)


@both_loops
@pytest.mark.parametrize("host", ["open on trio", "open on asyncio", "lifespan"])
def test_hooks_surround_actors_and_jobs(loop, host):
    app, events = App("shop", "embedded:", loop=loop), []

    @app.job
    async def work():
        events.append("job")

    @app.actor
    class Cache(Actor):
        async def started(self):
            events.append("actor started")

        async def stopping(self, reason):
            events.append("actor stopped")

    add_hook(app, loop, events)
    add_hook(app, loop, events, "warm", on_entry=lambda library: work.enqueue())

    async def main():
        async with app.lifespan() if host == "lifespan" else app.open():
            while "job" not in events:  # noqa: ASYNC110
                await (trio if host == "open on trio" else asyncio).sleep(0.01)

    trio.run(main) if host == "open on trio" else asyncio.run(main())
    assert events == ["pool entered", "warm entered", "actor started", "job", "actor stopped", "warm left", "pool left"]


@both_loops
async def test_a_hook_is_left_after_an_error_and_after_a_cancellation(loop):
    app, events = App("shop", "embedded:", loop=loop), []
    add_hook(app, loop, events)
    with pytest.raises(KeyError):
        async with app.open():
            raise KeyError
    with trio.CancelScope() as scope:
        async with app.open():
            scope.cancel()
            await trio.sleep_forever()
    assert scope.cancelled_caught
    assert events == ["pool entered", "pool left"] * 2


@both_loops
async def test_a_failure_to_enter_fails_the_start_and_leaves_the_earlier_hooks(loop):
    app, events = App("shop", "embedded:", loop=loop), []
    add_hook(app, loop, events)
    add_hook(app, loop, events, "broker", on_entry=fail)
    with pytest.raises(StartFailed, match="The around_run hook broker failed to start: ConnectionError") as caught:
        async with app.open():
            events.append("opened")
    assert type(caught.value.cause) is ConnectionError
    assert events == ["pool entered", "pool left"]


@both_loops
async def test_a_start_that_hangs_in_a_hook_can_be_cancelled(loop):
    app, events = App("shop", "embedded:", loop=loop), []
    add_hook(app, loop, events)
    add_hook(app, loop, events, "broker", on_entry=hang)

    async def run():
        async with app.open():
            events.append("opened")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        await until(lambda: events)
        await trio.sleep(0.05)
        nursery.cancel_scope.cancel()
    assert events == ["pool entered", "pool left"]


@both_loops
async def test_an_error_on_exit_is_raised_after_the_other_hooks_were_left(loop):
    app, events = App("shop", "embedded:", loop=loop), []
    add_hook(app, loop, events)
    add_hook(app, loop, events, "broker", on_exit=fail)
    with pytest.raises(ConnectionError):
        async with app.open():
            pass
    assert events == ["pool entered", "broker entered", "pool left"]


@both_loops
async def test_the_shutdown_deadline_cancels_a_hook(loop):
    app = App("shop", "embedded:", loop=loop, shutdown_within=0.3)
    add_hook(app, loop, [], on_exit=hang)
    with pytest.raises(TimeoutError, match="around_run hook pool did not finish within shutdown_within"):
        async with app.open():
            pass


async def test_a_task_of_a_hook_that_crashes_stops_the_app():
    app, crash = App("shop", "embedded:"), trio.Event()

    async def listen():
        await crash.wait()
        raise ConnectionError

    @app.around_run
    async def listener():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(listen)
            yield

    with pytest.RaisesGroup(ConnectionError):
        async with app.open():
            crash.set()
            await trio.sleep_forever()


SERVICE = """
import {loop}
from actors.app import App

app = App("shop", "embedded:", loop="{loop}")

@app.job
async def work():
    print("job", flush=True)

@app.around_run
async def pool():
    await work.enqueue()
    print("entered", flush=True)
    yield
    await {loop}.sleep(0.01)
    print("left", flush=True)
"""


@pytest.mark.system
@both_loops
def test_under_tenure_run(loop, tmp_path):
    (tmp_path / "shop.py").write_text(SERVICE.format(loop=loop))
    command = [sys.executable, "-m", "actors.cli", "run", "shop:app"]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert [process.stdout.readline(), process.stdout.readline()] == ["entered\n", "job\n"]
            process.send_signal(signal.SIGTERM)
            assert process.communicate(timeout=TIMEOUT)[0].startswith("left\n")
        finally:
            process.kill()
    assert process.returncode == 0


async def coroutine_hook(): ...


async def hook_with_argument(app):
    yield


@pytest.mark.parametrize(
    ("hook", "text"),
    [
        (coroutine_hook, "must return an async context manager"),
        (contextmanager(lambda: (yield)), "must return an async context manager"),
        (asynccontextmanager(hook_with_argument), "takes no arguments"),
    ],
)
def test_an_invalid_hook_is_refused_at_the_decorator(hook, text):
    with pytest.raises(InvalidSetting, match=text):
        App("shop", "embedded:").around_run(hook)
