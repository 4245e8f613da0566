"""Processes of a test, and where they meet: a namespace on an etcd, and a Redis."""

from __future__ import annotations

import multiprocessing
import os
import signal
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from secrets import token_hex
from typing import TYPE_CHECKING

import attrs
import trio

from actors.mq import KvClient, open_kv_client
from actors.mq._channel._keys import ids_name
from actors.mq._channel._records import Meta, read
from actors.testing import eventually
from leases import open_store

from ._child import LIMITS, TTL, Event, Order, Setup, main
from ._told import SLOW, START, Told

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable

    from leases import KeyValue
    from tests.leases._etcd import EtcdServer
    from tests.leases.payload._redis import RedisServer

# Forked from a process that has imported everything, once for all: a start takes some milliseconds, and not a second.
_LATE = [
    "anyio._backends._trio",
    "leases.etcd._etcd3py_session",
    "leases.payload._redis._pool",
    "actors._supervision._handle",
]
_context = multiprocessing.get_context("forkserver")
_context.set_forkserver_preload([main.__module__, *_LATE])


class Child(Told):
    """A process of its own."""

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup.name)
        self._line, self._there = _context.Pipe()
        self._process = _context.Process(target=main, args=(setup, self._there), name=setup.name, daemon=True)

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Hear it to its end. Cancelled, kills it."""
        await trio.to_thread.run_sync(self._process.start)
        self._there.close()
        task_status.started()
        try:
            with suppress(EOFError, ConnectionResetError):
                while True:
                    await trio.lowlevel.wait_readable(self._line.fileno())
                    self.hear_(self._line.recv())
            await trio.lowlevel.wait_readable(self._process.sentinel)
        finally:
            self._process.kill()  # reaches one that is stopped, too
            self._process.join(START)
            self._line.close()
            self.has_ended_()

    def send_(self, order: Order | None) -> None:
        with suppress(OSError):
            self._line.send(order)

    async def end(self) -> None:
        await super().end()
        assert self._process.exitcode == 0, f"{self} ended with {self._process.exitcode}\n{self.failure}"

    async def kill(self) -> None:
        """kill -9."""
        self._process.kill()
        await self.ended()

    async def stop(self) -> None:
        """SIGSTOP, and wait until it stands still."""
        assert self._process.pid is not None
        os.kill(self._process.pid, signal.SIGSTOP)
        status = Path(f"/proc/{self._process.pid}/stat")
        await eventually(lambda: status.read_text().rpartition(") ")[2].startswith("T"))

    def go_on(self) -> None:
        """SIGCONT."""
        assert self._process.pid is not None
        os.kill(self._process.pid, signal.SIGCONT)


class Stage:
    """Where processes meet: what all of them have said."""

    def __init__(self) -> None:
        self.children: list[Told] = []

    async def child(self, name: str) -> Told:
        """A process more."""
        raise NotImplementedError

    def all(self, what: str) -> list[tuple[Told, Event]]:
        """What all processes have said of one kind, in its order, and who has."""
        said = [(child, event) for child in self.children for event in child.said(what)]
        return sorted(said, key=lambda pair: pair[1].at)

    def names(self, what: str) -> set[str]:
        """The messages that were put, handed over or done."""
        return {event.message for child in self.children for event in child.said(what)}

    async def all_done(self, within: float = START) -> None:
        """Wait until every message that was put is done."""

        def done() -> bool:
            left = self.names("put") - self.names("done")
            assert not left, f"{len(left)} are left, such as {min(left)}"
            return True

        await eventually(done, within, poll=0.1)


@attrs.frozen
class Traces:
    """The leases of channels and of who takes part in them, by their ids: in the etcd, and those of payloads."""

    leases: set[int]
    payloads: set[int]


class Site(Stage):
    """A namespace on real servers, for one test or a part of one. `open_site` makes it."""

    def __init__(self, name: str, etcd: EtcdServer, redis: RedisServer, nursery: trio.Nursery) -> None:
        super().__init__()
        self.name = name
        self.etcd = etcd
        self.redis = redis
        self.nursery = nursery

    async def child(self, name: str, *, store: str = "") -> Child:
        """`store` is another URL of the same etcd."""
        child = Child(Setup(name, store or self.etcd.url(self.name), self.redis.url))
        self.children.append(child)
        await self.nursery.start(child.run)
        return child

    @asynccontextmanager
    async def look(self) -> AsyncGenerator[KvClient, None]:
        """A client that takes part in nothing."""
        url = self.etcd.url(self.name)
        async with open_kv_client(url, payload=self.redis.url, instance="test", limits=LIMITS) as kv:
            yield kv

    # ---------------------------------------------------------------- what is stored

    async def stored(self, prefix: str = "") -> dict[str, KeyValue]:
        """What is in the namespace."""
        async with open_store(self.etcd.url(self.name), limits=LIMITS) as store:
            return {item.key: item for item in (await store.range(prefix)).items}

    async def payloads(self) -> list[str]:
        """The names of all payloads of the channels there."""
        async with self.look() as kv:
            leases = (await self.traces()).payloads
            return [name for lease in leases for name in await kv.stores.payloads.names(lease)]

    async def traces(self) -> Traces:
        """What there is of channels. Ask for it while somebody takes part."""
        there = await self.stored()
        metas = [read(Meta, self.name, item) for key, item in there.items() if key.endswith("/meta")]
        assert metas, "there is a channel"
        leases = {item.lease for item in there.values() if item.lease}
        return Traces(leases, {meta.payload_lease for meta in metas})

    async def is_clean(self, traces: Traces, within: float = TTL + 2 + SLOW) -> None:
        """Wait until nothing is left in either store but the counter of ids."""

        async def clean() -> bool:
            keys = set(await self.stored())
            assert keys == {f"ids/{ids_name('default')}"}, keys
            assert not traces.leases & await self.etcd.leases()
            there = [self.redis.ask("EXISTS", b"tenure:payloads:%016x" % lease) for lease in traces.payloads]
            return set(there) == {b":0\r\n"}

        await eventually(clean, within, poll=0.2)


@asynccontextmanager
async def open_site(etcd: EtcdServer, redis: RedisServer) -> AsyncGenerator[Site, None]:
    """A namespace of its own. Processes that are left at the end of the block are killed. If it fails, what they have
    logged is printed."""
    async with trio.open_nursery() as nursery:
        site = Site(f"test-{token_hex(4)}", etcd, redis, nursery)
        try:
            yield site
        except BaseException:
            for child, event in site.all("logged"):
                print(f"{event.at:.2f} {child.name}: {event.message}")
            raise
        nursery.cancel_scope.cancel()


async def side_by_side(etcd: EtcdServer, redis: RedisServer, *plays: Callable[[Site], Awaitable[None]]) -> None:
    """Each on a site of its own, at the same time: much of theirs is waiting for leases to end."""

    async def play(one: Callable[[Site], Awaitable[None]]) -> None:
        async with open_site(etcd, redis) as site:
            await one(site)

    async with trio.open_nursery() as nursery:
        for one in plays:
            nursery.start_soon(play, one)
