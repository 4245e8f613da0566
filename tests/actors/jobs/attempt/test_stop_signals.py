"""Which failures a stop signal excuses, under each program that can host an app."""

import os
import signal
import socket
import threading
import time
from pathlib import Path

import pytest
import trio

from actors.app import App
from tests._polling import until, wait_for
from tests._ports import free_port
from tests._subprocess import ROOT, TIMEOUT, Child, environment

SHOP = """
import asyncio, os, signal, subprocess, time
import trio
from actors import DoNotRetry
from actors.app import App

app = App("shop", "sqlite:app.db")

@app.job(retries=0, timeout=float(os.environ.get("TIMEOUT", 600)))
def convert(how: str) -> None:
    if os.path.exists("started"):
        return
    program = subprocess.Popen(["sleep", "600"])
    with open("started", "w") as file:
        print(program.pid, file=file)
    program.wait()
    if how.startswith("late"):
        time.sleep(6)
    if how.endswith("status"):
        raise subprocess.CalledProcessError(program.returncode, "sleep")
    raise DoNotRetry if how == "permanent" else RuntimeError

async def on_trio():
    async with app.open():
        await trio.sleep_forever()

async def on_asyncio():
    async with app.open():
        await asyncio.Event().wait()

async def with_own_handler():
    async with app.open():
        with trio.open_signal_receiver(signal.SIGTERM) as signals:
            await trio.sleep(0.1)
            await convert.enqueue("error")
            await anext(signals)

async def api(scope, receive, send):
    await receive()
    if scope["type"] == "lifespan":
        async with app.lifespan():
            await send({"type": "lifespan.startup.complete"})
            await receive()
        await send({"type": "lifespan.shutdown.complete"})
    else:
        open("requested", "w").close()
        await asyncio.sleep(7)
"""


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """The same app and job, for the test's process."""
    monkeypatch.chdir(tmp_path)
    Path("shop.py").write_text(SHOP)
    app = App("shop", f"sqlite:{tmp_path}/app.db")

    def convert(how: str) -> None: ...

    yield app.job(convert)
    app.disconnect()


def host(*arguments, **variables):
    variables = environment() | {"PYTHONPATH": str(ROOT), "TENURE_STORE": "sqlite:app.db"} | variables
    return Child("-W", "default", *arguments, cwd=Path.cwd(), env=variables, start_new_session=True)


def program():
    return int(wait_for(lambda: Path("started").exists() and Path("started").read_text()))


def states(job):
    return [(each.state, len(each.attempts)) for each in job.list_sync()]


@pytest.mark.system
@pytest.mark.parametrize(
    ("call", "number"),
    [
        ("trio.run(on_trio)", signal.SIGINT),
        ("asyncio.run(on_asyncio())", signal.SIGINT),
        ("trio.run(with_own_handler)", signal.SIGTERM),
    ],
)
def test_a_signal_to_a_script_and_its_programs_fails_no_job(shop, call, number):
    if "own_handler" not in call:
        shop.enqueue_sync("error")
    with host("-c", f"from shop import *; {call}") as process:
        program()
        os.killpg(process.process.pid, number)
        process.finish()
    assert states(shop) in ([("waiting", 0)], [("succeeded", 1)])


@pytest.mark.system
def test_a_signal_fails_no_job_while_a_web_server_still_waits_for_a_request(shop):
    shop.enqueue_sync("error")
    with host("-m", "uvicorn", "shop:api", "--host", "127.0.0.1", "--port", str(port := free_port())) as process:
        program()
        wait_for(lambda: "running on" in "".join(process.errors))
        with socket.create_connection(("127.0.0.1", port)) as client:
            client.sendall(b"GET / HTTP/1.1\r\nHost: shop\r\n\r\n")
            wait_for(Path("requested").exists)
            os.killpg(process.process.pid, signal.SIGTERM)
            process.finish()
    assert states(shop) == [("succeeded", 1)]


@pytest.mark.system
@pytest.mark.parametrize(
    ("how", "state"),
    [("permanent", "failed"), ("timeout", "failed"), ("late", "failed"), ("late status", "waiting")],
)
def test_a_failure_of_the_jobs_own_still_counts_during_a_shutdown(shop, how, state):
    shop.enqueue_sync(how)
    with host("-m", "actors.cli", "run", "shop:app", TIMEOUT="0.1" if how == "timeout" else "600") as process:
        program()
        time.sleep(0.2)
        os.killpg(process.process.pid, signal.SIGTERM)
        process.finish()
    assert states(shop) == [(state, state == "failed")]


@pytest.mark.system
@pytest.mark.parametrize("stops", [True, False])
def test_a_signal_that_reaches_the_program_first_is_excused_only_if_the_worker_gets_one(shop, stops):
    shop.enqueue_sync("status")
    with host("-m", "actors.cli", "run", "shop:app") as process:
        os.kill(program(), signal.SIGTERM)
        time.sleep(0.3) if stops else wait_for(lambda: shop.list_sync("failed"))
        process.signal(signal.SIGTERM)
        process.finish()
    assert states(shop) == [("waiting", 0) if stops else ("failed", 1)]


async def test_the_end_of_a_block_excuses_no_failure_and_restores_the_handlers(tmp_path):
    app, started = App("shop", f"sqlite:{tmp_path}/app.db"), threading.Event()

    @app.job(retries=0)
    def fail() -> None:
        started.set()
        wait_for(system.stopping.is_set, TIMEOUT)
        raise ValueError

    handler = signal.getsignal(signal.SIGINT)
    async with app.open():
        system = app.system
        assert signal.getsignal(signal.SIGINT) == handler
        await fail.enqueue()
        await until(started.is_set)
    assert signal.getsignal(signal.SIGINT) is handler
    assert await trio.to_thread.run_sync(states, fail) == [("failed", 1)]
    app.disconnect()
