"""A program that forks in every way from every kind of code, and prints what became of the children as JSON."""

import asyncio
import json
import multiprocessing
import os
import signal
import subprocess
import sys
import time
import warnings
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

import attrs
import sniffio
import trio

from actors import Actor, Child, Request, System, aio, handles, one_for_one, open_system
from actors.mq import ChannelWorker, open_channels
from actors.node import Node, NodeActor, NodeSettings, in_process
from actors.tubes import TubeServer, TubeSettings
from leases import open_leases
from lifecycle import LanePolicy, LocalFiles, Runtime, lock_directory
from transport import HttpServer, HttpSettings

warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning)
signal.signal(signal.SIGHUP, signal.SIG_DFL)  # nohup ignores it
FORK = multiprocessing.get_context("fork")


def status(pid):
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def in_child(function, *args):
    if pid := os.fork():
        return status(pid)
    return function(*args)


def signaled(number):
    """The signal is sent at once, so it often arrives before the child has run any code."""
    if not (pid := os.fork()):
        try:
            time.sleep(3600)
        finally:
            os._exit(-signal.SIGINT)
    os.kill(pid, number)
    return status(pid) % 256 - 256


def terminated():
    child = FORK.Process(target=time.sleep, args=[3600])
    child.start()
    child.terminate()
    child.join()
    return child.exitcode


def pools():
    with FORK.Pool(1) as pool, ProcessPoolExecutor(1, FORK) as executor:
        return pool.apply(abs, [-1]) + executor.submit(abs, -1).result()


def run_event_loops():
    async def main(context):
        async with open_system(context) as system:
            await trio.to_thread.run_sync(int)
            assert await (await system.spawn(Caller)).ask(Call(int)) == 0
            signal.raise_signal(signal.SIGTERM)
            await system.wait_stopped()

    async def guest():
        assert sniffio.current_async_library() == "asyncio"
        await aio.call(called(int))

    assert not trio.lowlevel.in_trio_run()
    assert signal.set_wakeup_fd(-1) == -1
    assert sys.get_asyncgen_hooks() == (None, None)
    assert not signal.pthread_sigmask(signal.SIG_BLOCK, ())
    asyncio.run(guest())
    try:
        raise LookupError
    except LookupError:
        assert Runtime.plan().build().run(main).reason == "signal"
    sys.exit(5)


def before_exec():
    return subprocess.call(["sleep", "60"], preexec_fn=partial(signal.raise_signal, signal.SIGTERM))


def fork_in_every_way():
    found = {
        "sys.exit": in_child(sys.exit, 3),
        "os._exit": in_child(os._exit, 4),
        "event loops": in_child(run_event_loops),
        "exception": in_child(int, "raised in the child"),
        "SIGTERM": signaled(signal.SIGTERM),
        "SIGHUP": signaled(signal.SIGHUP),
        "terminate": terminated(),
        "pools": pools(),
        "preexec_fn": before_exec(),
    }
    return {**found, "blocked": sorted(signal.pthread_sigmask(signal.SIG_BLOCK, ()))}


@attrs.frozen
class Call(Request[object]):
    function: object


class Caller(Actor[Call]):
    @handles(Call)
    def call(self, msg):
        return msg.function()


async def in_worker(system, function):
    send, receive = trio.open_memory_channel(1)

    def handle(message):
        trio.from_thread.run_sync(send.send_nowait, function())

    async with open_channels("embedded:", system=system) as kv, kv.producer("jobs") as jobs:
        supervision = await system.supervise(one_for_one(), Child(ChannelWorker(kv, "jobs", handle)))
        await jobs.put(b"")
        result = await receive.receive()
        await supervision.ref.stop()
        return result


async def called(function):
    return function()


async def serve(system: System) -> None:
    exits = partial(in_child, sys.exit, 3)
    async with open_leases("sqlite:leases.db") as leases, leases.claim("leader", ttl=600):
        caller = await system.spawn(Caller)
        found = {
            "body": fork_in_every_way(),
            "lane": await system.service.lanes.storage_io.run(fork_in_every_way),
            "exits": [
                await caller.ask(Call(exits)),
                await (await system.spawn(Caller, inline=False)).ask(Call(exits)),
                await system.service.group.spawn(called, exits, name="task").join(),
                await trio.to_thread.run_sync(exits),
                await in_worker(system, exits),
                await aio.call_asyncio(called(exits)),
            ],
        }
        await trio.sleep(0.01)
        print(json.dumps({**found, "stopping": system.stopping.is_set()}), flush=True)


async def with_system(*context):
    async with open_system(*context) as system:
        await serve(system)


async def on_asyncio():
    async with aio.open_system() as system:
        assert in_child(sys.exit, 3) == 3
        await aio.call(serve(system))


async def interrupted(context):
    """Press Ctrl-C once, as a terminal does, while two children are running."""

    def wait(ready):
        with suppress(KeyboardInterrupt):
            ready.release()
            while True:
                time.sleep(0.01)
        sys.exit(6)

    ready = FORK.Semaphore(0)
    children = [FORK.Process(target=wait, args=[ready]) for _ in range(2)]
    for child in children:
        child.start()
        ready.acquire()
    os.killpg(0, signal.SIGINT)
    with trio.CancelScope(shield=True):
        for child in children:
            await trio.to_thread.run_sync(child.join)
        await context.stopping.wait()
        print([child.exitcode for child in children], context.deadline.remaining(trio.current_time()) > 0)


@attrs.frozen
class Terminate(Request[tuple[int, int]]):
    pass


class Converter(Actor[Terminate]):
    @handles(Terminate)
    def terminate(self, msg) -> tuple[int, int]:
        return os.getpid(), terminated()


async def leave_child(context):
    """Open one of each resource, and fork a child that lives until stdin closes."""
    async with open_system(context) as system:
        node = Node(NodeSettings("a", listen=["tcp://127.0.0.1:0"], token=b"at least sixteen bytes"))
        await system.spawn(NodeActor, node)
        await system.spawn(lambda: TubeServer(TubeSettings(directory=None), listen=[("unix:tubes", 0)]))
        surface = HttpServer(HttpSettings(port=0))
        await surface.bind()
        actor_pid, exit_code = await (await system.spawn(in_process(Converter))).ask(Terminate())
        lane_pid = await context.lanes.processes("work", LanePolicy(max_concurrency=1)).run(os.getpid)
        with lock_directory(LocalFiles(), Path("data")):
            if not os.fork():
                print(
                    json.dumps([exit_code, [node.addresses[0].port, surface.address[1]], [actor_pid, lane_pid]]),
                    flush=True,
                )
                sys.stdin.read()
                os._exit(0)
            await trio.sleep_forever()


if __name__ == "__main__":
    {
        "runtime": lambda: Runtime.plan().build().run(with_system),
        "trio": lambda: trio.run(with_system),
        "asyncio": lambda: asyncio.run(on_asyncio()),
        "leave child": lambda: Runtime.plan().build().run(leave_child),
        "interrupted": lambda: Runtime.plan().build().run(interrupted),
    }[sys.argv[1]]()
