"""Jobs with `process=True` that are interrupted inside a library. Each step that they reach is noted."""

import asyncio
import logging
import multiprocessing
import os
import queue
import socket
import sys
import time
from contextlib import contextmanager, suppress
from pathlib import Path
from types import ModuleType

import trio

from actors.app import App

LIBRARY = """
def ignore_io_errors(function):
    try:
        function()
    except OSError:
        pass

def ignore_everything(function):
    try:
        function()
    except BaseException:
        pass

def wrap_everything(function):
    try:
        function()
    except BaseException as error:
        raise ConnectionError from error

def retry(function):
    def wrapper(*args):
        for _ in range(3):
            try:
                return function(*args)
            except OSError:
                pass
    return wrapper

def clean_up(function, cleanup):
    try:
        function()
    finally:
        cleanup()
"""
library = ModuleType("library")
exec(compile(LIBRARY, "/lib/site-packages/library.py", "exec"), vars(library))

app = App("shop")


def note(word):
    with Path("notes").open("a") as file:
        print(word, file=file)


def wait():
    note("waits")
    time.sleep(600)


def spin():
    note("waits")
    while True:
        pass


def catch():
    try:
        library.ignore_io_errors(wait)
    except TimeoutError:
        note("caught")


def catch_and_raise():
    try:
        library.ignore_io_errors(wait)
    except TimeoutError:
        note("caught")
        raise


def block(function=None):
    """Return a blocking function without a frame of this module."""
    note("waits")
    return function or queue.SimpleQueue().get


def join():
    (process := multiprocessing.get_context("fork").Process(target=time.sleep, args=[600], daemon=True)).start()
    block(process.join)()


def walk():
    class Slow(os.PathLike):
        def __fspath__(self):
            wait()

    os.path.exists(Slow())


def log():
    class Slow:
        def __str__(self):
            wait()

    logging.StreamHandler().emit(logging.makeLogRecord({"msg": Slow()}))


def connect():
    with socket.create_server(("127.0.0.1", 0)) as server:
        library.ignore_io_errors(block(server.accept))


async def block_asyncio_callback():
    asyncio.get_running_loop().call_soon(block())
    await asyncio.sleep(600)


async def catch_in_coroutine():
    catch()


async def sleep_on_trio():
    note("waits")
    await trio.sleep_forever()


@contextmanager
def catching():
    try:
        yield
    except TimeoutError:
        note("caught")


def suppress_it():
    with suppress(TimeoutError):
        join()
    note("caught")


def under_tracer():
    """As under a debugger, which must get its trace function back."""

    def tracer(*_):
        return tracer

    sys.settrace(tracer)
    try:
        join()
    except TimeoutError:
        note("caught" if sys.gettrace() is tracer and sys.getprofile() is None else "lost")


PASSES = {
    "Process.join": join,
    "os.path.exists": walk,
    "logging": log,
    "socket": connect,
    "callback": lambda: library.ignore_io_errors(wait),
    "busy callback": lambda: library.ignore_io_errors(spin),
    "retry decorator": library.retry(wait),
    "nested libraries": lambda: library.retry(lambda: library.ignore_io_errors(wait))(),
    "bare except": lambda: (library.ignore_everything(block()), note("continued")),
    "asyncio callback": lambda: asyncio.run(block_asyncio_callback()),
    "trio": lambda: trio.run(sleep_on_trio),
}
"""These catch nothing."""

CATCHES = {
    "helper": catch,
    "under a decorator": library.retry(catch),
    "raised again": lambda: catching()(library.retry(catch_and_raise))(),
    "wrapped": catching()(lambda: library.wrap_everything(block())),
    "cleanup": catching()(lambda: library.clean_up(block(), lambda: None)),
    "suppress": suppress_it,
    "coroutine": lambda: asyncio.run(catch_in_coroutine()),
    "tracer": under_tracer,
}


@app.around_attempt
@contextmanager
def report(job):
    try:
        yield
    except BaseException as error:
        note(type(error).__name__)
        raise


def run(how: str) -> None:
    (PASSES | CATCHES)[how]()
    note("returned")


limited = app.job(name="limited", process=True, retries=0, timeout=1)(run)
unlimited = app.job(name="unlimited", process=True, retries=0)(run)
