"""The timeouts of `ask`, `send` and `result` hold for every caller, whatever the store does."""

import asyncio
import os
import signal
import socket
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial

import pytest
import trio

from tests._postgres import PostgresServer, _running_children, sql
from tests._subprocess import TIMEOUT, Child, environment
from tests.actors.app._accounts import Add, Line, accounts

STORE_TIMEOUT = 3 * TIMEOUT
"""A call that waits for the store's own timeout fails the test."""

CALLERS = {
    "thread": lambda target, method, *args: getattr(target, f"{method}_sync")(*args, timeout=0.3),
    "trio": lambda target, method, *args: trio.run(partial(getattr(target, method), *args, timeout=0.3)),
    "asyncio": lambda target, method, *args: asyncio.run(getattr(target, method)(*args, timeout=0.3)),
}


@pytest.fixture(scope="module")
def server():
    with PostgresServer() as server:
        yield server


@contextmanager
def frozen(server):
    os.kill(server.process_id, signal.SIGSTOP)
    os.waitpid(server.process_id, os.WUNTRACED)
    children = _running_children(server.process_id)
    try:
        for child in children:
            os.kill(child, signal.SIGSTOP)
        yield
    finally:
        for process in *children, server.process_id:
            os.kill(process, signal.SIGCONT)


@contextmanager
def patient(url):
    """Yield an app that does not run, and check that the block does not wait for the store's timeout."""
    bank, began = accounts(f"{url}?timeout={STORE_TIMEOUT}"), time.monotonic()
    try:
        yield bank
    finally:
        bank.app.disconnect()
    assert time.monotonic() - began < TIMEOUT


def assert_times_out(call, bank, id="1"):
    for target, method, argument in (bank.ref(), "ask", Add()), (bank.pay, "result", id), (bank.ref(), "send", Add()):
        with pytest.raises(trio.TooSlowError):
            call(target, method, argument)


@pytest.mark.parametrize("call", CALLERS.values(), ids=CALLERS)
@pytest.mark.system
def test_a_frozen_server_delays_no_caller_and_applies_nothing_afterward(server, call):
    with patient(url := server.create_database()) as bank:
        with pytest.raises(trio.TooSlowError):
            bank.ref().ask_sync(Add(), timeout=1)  # The next insert is then a single message on an open connection.
        with frozen(server):
            assert_times_out(call, bank)

    async def total():
        async with (host := accounts(url)).app.open():
            return await bank.ref().ask(Add(0)), len(host.turns)

    assert trio.run(total) == (0, 1)
    bank.app.disconnect()


@pytest.mark.parametrize("call", CALLERS.values(), ids=CALLERS)
def test_a_server_that_never_answers_a_login_delays_no_caller(call):
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        patient(f"postgresql://tenure@127.0.0.1:{silent.getsockname()[1]}/shop") as bank,
    ):
        assert_times_out(call, bank)


def test_a_name_lookup_that_hangs_delays_no_caller(monkeypatch):
    def hang(*_, **__):
        released.wait(STORE_TIMEOUT)
        raise socket.gaierror

    released = threading.Event()
    monkeypatch.setattr(socket, "getaddrinfo", hang)
    try:
        with patient("postgresql://tenure@localhost/shop") as bank:
            assert_times_out(CALLERS["thread"], bank)
    finally:
        released.set()


def test_a_silent_first_server_does_not_hide_the_second_from_short_calls(server):
    database = server.create_database().rpartition("/")[2]
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"postgresql://tenure@127.0.0.1:{silent.getsockname()[1]},{server.endpoint}/{database}"
        with patient(url) as bank:
            with pytest.raises(trio.TooSlowError):
                bank.pay.result_sync("1", timeout=0)
            with pytest.raises(LookupError):
                bank.pay.result_sync("1", timeout=TIMEOUT / 2)


@pytest.mark.parametrize("call", CALLERS.values(), ids=CALLERS)
@pytest.mark.parametrize("mode", ["NORMAL", "EXCLUSIVE"])
def test_a_locked_file_delays_no_caller(tmp_path, call, mode):
    with patient(f"sqlite:{tmp_path}/app.db") as bank, closing(sqlite3.connect(tmp_path / "app.db")) as other:
        id = bank.pay.enqueue_sync("now")
        bank.app.disconnect()
        other.executescript(f"PRAGMA locking_mode = {mode}; BEGIN EXCLUSIVE")
        assert_times_out(call, bank, id)


@pytest.mark.parametrize("ending", ["timeout", "cancellation"])
async def test_withdrawing_a_request_does_not_wait_for_a_frozen_server(server, ending):
    async def ask():
        with pytest.raises(trio.TooSlowError if ending == "timeout" else TimeoutError):
            async with asyncio.timeout(2 if ending == "cancellation" else None):
                await bank.ref().ask(Add(), timeout=2 if ending == "timeout" else STORE_TIMEOUT)
        ended.set()

    with patient(url := server.create_database()) as bank:
        await bank.pay.get("creates the tables")
        ended = threading.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, asyncio.run, ask())
            while not (ended.is_set() or sql(url, "SELECT 1 FROM tenure_jobs")):  # noqa: ASYNC110
                await trio.sleep(0.01)
            with frozen(server):
                assert await trio.to_thread.run_sync(ended.wait, TIMEOUT)


async def test_a_thread_of_a_running_app_waits_for_a_result_only_until_its_timeout(server):
    with patient(server.create_database()) as bank:
        async with bank.app.open():
            with frozen(server), pytest.raises(trio.TooSlowError):
                await trio.to_thread.run_sync(partial(bank.pay.result_sync, "1", timeout=0.3))


@pytest.mark.system
def test_reads_in_flight_continue_after_the_app_in_their_process_has_stopped(url):
    def keep_reading():
        while not has_ended.is_set():
            states.add(bank.pay.get_sync(id).state)

    async def run_briefly(seconds):
        async with bank.app.open():
            if not calls:
                calls.extend([pool.submit(bank.pay.result_sync, id, TIMEOUT), pool.submit(keep_reading)])
            await trio.sleep(seconds)

    async def work():
        async with accounts(url).app.open():
            await trio.to_thread.run_sync(calls[0].exception)

    bank, has_ended, calls, states = accounts(url, jobs="none"), threading.Event(), [], set()
    id = bank.pay.enqueue_sync("now")
    with ThreadPoolExecutor() as pool:
        try:
            for _ in range(3):
                trio.run(run_briefly, 0.1)
            trio.run(work)
        finally:
            has_ended.set()
    bank.app.disconnect()
    assert [call.result() for call in calls] == [Line(7, "now"), None]
    assert "waiting" in states


GREENLETS = """
import warnings; from gevent import monkey; warnings.simplefilter("ignore"); monkey.patch_all()
import gevent, trio
from tests.actors.app._accounts import Add, accounts

def call(function, argument, timeout):
    try:
        function(argument, timeout=timeout)
    except trio.TooSlowError:
        print(timeout, flush=True)

bank = accounts(None)
calls = [(bank.ref().ask_sync, Add(), 4)] * 5 + [(bank.ref().ask_sync, Add(), 0.3), (bank.pay.result_sync, "1", 0.3)]
gevent.joinall([gevent.spawn(call, *each) for each in calls], raise_error=True)
"""


@pytest.mark.system
def test_each_greenlet_has_its_own_timeout(server):
    variables = {**environment(), "TENURE_STORE": f"{server.create_database()}?timeout={STORE_TIMEOUT}"}
    with frozen(server), Child("-c", GREENLETS, env=variables) as child:
        assert child.finish()[1].split() == ["0.3"] * 2 + ["4"] * 5
