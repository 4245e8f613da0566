"""Child processes, and the etcd namespace and Redis server that they share."""

import multiprocessing
import os
import signal
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from secrets import token_hex

import attrs
import trio

from actors.mq import ChannelClient, open_channels
from actors.mq._channel._keys import ids_name
from actors.mq._channel._records import Meta, read
from actors.testing import eventually
from leases import KeyValue, open_store
from tests.leases._etcd import EtcdServer
from tests.leases.payload._redis import RedisServer

from ._child import LIMITS, TTL, Command, Event, Setup, main
from ._controlled import SLOW, START, ControlledProcess

# A fork server with preloaded modules starts a child in milliseconds instead of a second.
_LATE = [
    "anyio._backends._trio",
    "leases.etcd._etcd3py_session",
    "leases.payload._redis._pool",
    "actors._model.supervision._handle",
]
_context = multiprocessing.get_context("forkserver")
_context.set_forkserver_preload([main.__module__, *_LATE])

# `Process.start` polls all other children. If two threads read one exit status, the loser records 255 instead.
_reaping = threading.Lock()


class Child(ControlledProcess):
    """A controlled operating system process."""

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup.name)
        self._line, self._there = _context.Pipe()
        self._process = _context.Process(target=main, args=(setup, self._there), name=setup.name, daemon=True)

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Receive the process's reports until it exits. Cancellation kills it."""
        await trio.to_thread.run_sync(self._start)
        self._there.close()
        task_status.started()
        try:
            with suppress(EOFError, ConnectionResetError):
                while True:
                    await trio.lowlevel.wait_readable(self._line.fileno())
                    self.on_report(self._line.recv())
            await trio.lowlevel.wait_readable(self._process.sentinel)
        finally:
            self._process.kill()  # also kills a stopped process
            with _reaping:
                self._process.join(START)
            self._line.close()
            self.on_exit()

    def _start(self) -> None:
        with _reaping:
            self._process.start()

    def _signal(self, number: int) -> None:
        assert not self.has_ended, f"{self} exited with {self._process.exitcode}\n{self.failure}"
        os.kill(self._process.pid, number)

    def send_(self, order: Command | None) -> None:
        with suppress(OSError):
            self._line.send(order)

    async def end(self) -> None:
        await super().end()
        assert self._process.exitcode == 0, f"{self} ended with {self._process.exitcode}\n{self.failure}"

    async def kill(self) -> None:
        """Send SIGKILL."""
        self._process.kill()
        await self.ended()

    async def stop(self) -> None:
        """Send SIGSTOP and wait until the process has stopped."""
        self._signal(signal.SIGSTOP)
        status = Path(f"/proc/{self._process.pid}/stat")
        await eventually(lambda: status.read_text().rpartition(") ")[2].startswith("T"))

    def resume(self) -> None:
        """Send SIGCONT."""
        self._signal(signal.SIGCONT)


class ProcessGroup:
    """A group of processes and their reported events."""

    def __init__(self) -> None:
        self.children: list[ControlledProcess] = []

    async def child(self, name: str) -> ControlledProcess:
        """Start a process."""
        raise NotImplementedError

    def all(self, what: str) -> list[tuple[ControlledProcess, Event]]:
        """Return the events of one kind from all processes, in order, each with its process."""
        events_of = [(child, event) for child in self.children for event in child.events_of(what)]
        return sorted(events_of, key=lambda pair: pair[1].at)

    def names(self, what: str) -> set[str]:
        """Return the message names in the events of one kind."""
        return {event.message for child in self.children for event in child.events_of(what)}

    async def all_done(self, within: float = START) -> None:
        """Wait until every stored message is acknowledged."""

        def done() -> bool:
            left = self.names("put") - self.names("done")
            assert not left, f"{len(left)} are left, such as {min(left)}"
            return True

        await eventually(done, within, poll=0.1)


@attrs.frozen
class LeaseIds:
    """The ids of the channel, member and payload leases."""

    leases: set[int]
    payloads: set[int]


class Site(ProcessGroup):
    """A private namespace on real servers. Create it with `open_site`."""

    def __init__(self, name: str, etcd: EtcdServer, redis: RedisServer, nursery: trio.Nursery) -> None:
        super().__init__()
        self.name = name
        self.etcd = etcd
        self.redis = redis
        self.nursery = nursery

    async def child(self, name: str, *, store: str = "") -> Child:
        """Start a process. `store` is an alternative URL for the same etcd."""
        child = Child(Setup(name, store or self.etcd.url(self.name), self.redis.url))
        self.children.append(child)
        await self.nursery.start(child.run)
        return child

    @asynccontextmanager
    async def open_client(self) -> AsyncGenerator[ChannelClient]:
        """Open a client in the test's own process."""
        url = self.etcd.url(self.name)
        async with open_channels(url, payload=self.redis.url, instance="test", limits=LIMITS) as kv:
            yield kv

    # -- store inspection

    async def stored(self, prefix: str = "") -> dict[str, KeyValue]:
        """Return the contents of the namespace."""
        async with open_store(self.etcd.url(self.name), limits=LIMITS) as store:
            return {item.key: item for item in (await store.range(prefix)).items}

    async def payloads(self) -> list[str]:
        """Return the payload names of all channels."""
        async with self.open_client() as kv:
            leases = (await self.traces()).payloads
            return [name for lease in leases for name in await kv.stores.payloads.names(lease)]

    async def traces(self) -> LeaseIds:
        """Return the lease ids in use. Call it while the channels have members."""
        there = await self.stored()
        metas = [read(Meta, self.name, item) for key, item in there.items() if key.endswith("/meta")]
        assert metas, "there is a channel"
        leases = {item.lease for item in there.values() if item.lease}
        return LeaseIds(leases, {meta.payload_lease for meta in metas})

    async def is_clean(self, traces: LeaseIds, within: float = TTL + 2 + SLOW) -> None:
        """Wait until both stores hold nothing but the id counter."""

        async def clean() -> bool:
            keys = set(await self.stored())
            assert keys == {f"ids/{ids_name('default')}"}, keys
            assert not traces.leases & await self.etcd.leases()
            there = [self.redis.ask("EXISTS", b"tenure:payloads:%016x" % lease) for lease in traces.payloads]
            return set(there) == {b":0\r\n"}

        await eventually(clean, within, poll=0.2)


@asynccontextmanager
async def open_site(etcd: EtcdServer, redis: RedisServer) -> AsyncGenerator[Site]:
    """Open a namespace. On exit, kill the remaining processes, and print their logs if the block failed."""
    async with trio.open_nursery() as nursery:
        site = Site(f"test-{token_hex(4)}", etcd, redis, nursery)
        try:
            yield site
        except BaseException:
            for child, event in site.all("logged"):
                print(f"{event.at:.2f} {child.name}: {event.message}")
            raise
        nursery.cancel_scope.cancel()


async def run_scenarios(etcd: EtcdServer, redis: RedisServer, *plays: Callable[[Site], Awaitable[None]]) -> None:
    """Run scenarios concurrently in separate namespaces, because they mostly wait for leases to expire."""

    async def workload(one: Callable[[Site], Awaitable[None]]) -> None:
        async with open_site(etcd, redis) as site:
            await one(site)

    # The first client imports its libraries, which on a loaded machine takes longer than a scenario may wait.
    async with open_site(etcd, redis) as site, site.open_client():
        pass
    async with trio.open_nursery() as nursery:
        for one in plays:
            nursery.start_soon(workload, one)
