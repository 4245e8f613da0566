"""A direct write that blocks the event loop neither costs clients their jobs or connections, nor stops the timers."""

import os
import socket
import threading
from collections import deque
from contextlib import asynccontextmanager

import pytest
import trio
from trio.testing import MockClock

from actors.testing import open_test_system
from actors.tubes._frontend import _dispatcher

from ._servers import serving


class SlowDisk:
    """A disk whose direct writes advance the clock while no task can run."""

    def __init__(self, monkeypatch):
        self.clock = MockClock(rate=0.05)  # slow, so that a loaded machine does not use up a grace period
        self.delays = deque()
        """The seconds that the next direct writes take."""
        self.arrivals = []
        """Sockets, each with the bytes that it sends at the start of the next slow write."""
        self.direct_writes = 0
        self._pwrite = os.pwrite
        monkeypatch.setattr(os, "pwrite", self._write)

    def _write(self, *arguments):
        if threading.current_thread() is threading.main_thread():
            self.direct_writes += 1
            if self.delays:
                while self.arrivals:
                    connection, data = self.arrivals.pop()
                    connection.sendall(data)
                self.clock.jump(self.delays.popleft())
        return self._pwrite(*arguments)


class RawClient:
    """A client on a real socket, which can send while the event loop is blocked."""

    def __init__(self, path):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.connect(path)

    async def receive(self):
        await trio.lowlevel.wait_readable(self.socket)
        return self.socket.recv(4096)

    async def ask(self, command):
        self.socket.sendall(command + b"\r\n")
        return await self.receive()


@pytest.fixture
def disk(monkeypatch):
    return SlowDisk(monkeypatch)


@pytest.fixture
def server(tmp_path):
    @asynccontextmanager
    async def open_server(slots=1, **settings):
        """Yield a standalone server, a producer for each slot, and a function that connects a `RawClient`."""
        clients = []

        def connect():
            clients.append(RawClient(f"{tmp_path}/s"))
            return clients[-1]

        (tmp_path / "data").mkdir()
        settings.update(directory=tmp_path / "data", listen=((f"unix:{tmp_path}/s", 0),))
        try:
            async with open_test_system() as system, serving(system, slots, standalone=True, **settings) as served:
                producers = [await served.connect() for _ in range(slots)]
                for producer, tube in zip(producers, served.apart(slots), strict=True):
                    await producer.use(tube)
                    await producer.put(b"The first write to a segment runs in a thread.")
                yield served, producers, connect
        finally:
            for client in clients:
                client.socket.close()

    return open_server


@pytest.mark.parametrize(("command", "reply"), [(b"touch", b"TOUCHED\r\n"), (b"delete", b"DELETED\r\n")])
@pytest.mark.parametrize("slots", [1, 3])
def test_command_that_arrived_in_time_survives_slow_writes(disk, server, slots, command, reply):
    """The first write outlasts the time to run, and there are more workers than the server reads in one round."""

    async def main():
        async with server(slots) as (served, producers, connect):
            client, workers = await served.connect(), [connect() for _ in range(70)]
            for worker in workers:
                job = await client.put(b"", ttr=100)
                assert (await worker.ask(b"reserve")).startswith(b"RESERVED %d " % job)
                disk.arrivals.append((worker.socket, b"%b %d\r\n" % (command, job)))
            disk.delays.extend([101, 20, 20, 20])
            async with trio.open_nursery() as nursery:
                for producer in producers:
                    nursery.start_soon(producer.put, b"slow")
            assert {await worker.receive() for worker in workers} == {reply}
            assert (await client.stats())["job-timeouts"] == 0
            disk.delays.clear()

    trio.run(main, clock=disk.clock)


@pytest.mark.parametrize("seconds", [0.02, 0.06, 0.5])
@pytest.mark.parametrize("slots", [1, 2])
def test_silent_worker_loses_its_job_on_a_steadily_slow_disk(disk, server, slots, seconds):
    async def main():
        async with server(slots) as (served, producers, _):
            worker = await served.connect()
            job = await worker.put(b"", ttr=2)
            began = trio.current_time()
            await worker.reserve()
            disk.delays.extend([seconds] * 1000)
            while served.jobs()[job] == "reserved" and trio.current_time() < began + 20:
                before = disk.direct_writes
                await producers[0].put(b"slow")
                if disk.direct_writes == before:  # a write in a thread takes as long
                    disk.clock.jump(seconds)
            assert 2 <= trio.current_time() - began < 4 + 3 * seconds
            disk.delays.clear()

    trio.run(main, clock=disk.clock)


def test_writes_are_direct_again_once_the_disk_has_recovered(disk, server):
    async def main():
        async with server() as (_, (producer,), _):
            disk.delays.extend([0.1, 0.1])
            while disk.delays:
                await producer.put(b"slow")
            before = disk.direct_writes
            await producer.put(b"threaded")
            assert disk.direct_writes == before
            disk.clock.jump(1)
            await producer.put(b"direct")
            assert disk.direct_writes == before + 1

    trio.run(main, clock=disk.clock)


def test_job_body_that_arrived_during_a_slow_write_is_not_taken_for_a_stall(disk, server, monkeypatch):
    # Read one socket at a time, so that some timers fire first in any task order.
    monkeypatch.setattr(_dispatcher, "MAX_SOCKETS", 1)
    monkeypatch.setattr(_dispatcher, "MAX_ROUNDS", 1)

    async def main():
        async with server(stall_timeout=100) as (_, (producer,), connect):
            stalled, *healthy = clients = [connect() for _ in range(20)]
            for client in clients:
                assert await client.ask(b"use default\r\nput 0 0 9 4") == b"USING default\r\n"
            disk.arrivals += [(client.socket, b"body\r\n") for client in healthy]
            disk.delays.append(101)
            await producer.put(b"slow")
            assert {(await client.receive())[:8] for client in healthy} == {b"INSERTED"}
            assert await stalled.receive() == b""

    trio.run(main, clock=disk.clock)


def test_slow_write_is_logged_with_a_rate_limit(disk, server, tmp_path, caplog):
    async def main():
        async with server() as (_, (producer,), _):
            for seconds in (0.5, 2, 3, 40):
                disk.clock.jump(2)
                disk.delays.append(seconds)
                await producer.put(b"slow")

    trio.run(main, clock=disk.clock)
    warnings = [record for record in caplog.records if "blocked the event loop" in record.getMessage()]
    assert [(record.levelname, int(record.args[1])) for record in warnings] == [("WARNING", 2), ("WARNING", 40)]
    assert str(tmp_path / "data") in warnings[0].getMessage()
