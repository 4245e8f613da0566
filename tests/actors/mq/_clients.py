"""Simulated processes: channel clients that share in-memory stores, run in virtual time and can be killed."""

import re
from collections.abc import AsyncGenerator, Iterable
from contextlib import asynccontextmanager, suppress
from typing import Any, Literal, get_args
from urllib.parse import unquote

import pytest
import trio

from actors.mq import ChannelClient, ChannelNotFound, Consumer, Message, Producer, open_channels
from actors.mq._channel._keys import ChannelKeys
from leases import MemoryClient, MemoryPayloads, MemoryStore, WatchStream
from tests._scale import scaled
from tests.leases.payload._faults import FaultyPayloads

PayloadMode = Literal["inline", "at hand", "fetched", "inline beside fetched"]
"""The payload path: inline, from a synchronous store ("at hand"), or from an asynchronous one ("fetched").

The last mode keeps small messages inline beside an asynchronous store. In the last two, the coordination store is
asynchronous too.
"""

all_payload_modes = pytest.mark.parametrize("shared", get_args(PayloadMode), indirect=True)
"""Runs a test once for each payload mode."""

main_payload_modes = pytest.mark.parametrize(
    "shared", scaled(("inline", "fetched"), get_args(PayloadMode)), indirect=True
)
"""Like `all_payload_modes`, for expensive tests: a short run has one synchronous and one asynchronous mode."""

EXPIRY_WAIT = 2000.0
"""Seconds until every unrenewed lease has expired."""


class Remote:
    """A store wrapper that hides the synchronous fast paths, as a networked store would."""

    def __init__(self, store: MemoryClient) -> None:
        self._store = store

    def __getattr__(self, name: str) -> Any:
        if name.endswith("_now"):
            raise AttributeError(name)
        return getattr(self._store, name)

    @asynccontextmanager
    async def watch(self, prefix: str, *, after: int) -> AsyncGenerator[RemoteWatch]:
        async with self._store.watch(prefix, after=after) as stream:
            yield RemoteWatch(stream)


class RemoteWatch:
    def __init__(self, stream: WatchStream) -> None:
        self.receive = stream.receive


class Process:
    """A channel client with its own store connection."""

    def __init__(self, name: str, store: MemoryClient) -> None:
        self.name = name
        self.store = store
        self._kv: ChannelClient | None = None
        self._life = trio.CancelScope()
        self._stop = trio.Event()
        self._ended = trio.Event()

    @property
    def kv(self) -> ChannelClient:
        assert self._kv is not None
        return self._kv

    async def live(self, shared: SharedStores, task_status: trio.TaskStatus[None]) -> None:
        with self._life:
            store: Any = self.store if shared.payloads is shared.memory else Remote(self.store)
            async with open_channels(
                store, payload=shared.payloads, instance=self.name, inline=shared.inline
            ) as self._kv:
                task_status.started()
                await self._stop.wait()
        self._ended.set()

    async def kill(self) -> None:
        """Simulate SIGKILL: no further request reaches the store."""
        self.store.partition()
        self._life.cancel()
        await self._ended.wait()

    async def stop(self) -> None:
        """Close the client gracefully."""
        self._stop.set()
        await self._ended.wait()


class SharedStores:
    """The coordination store and payload store that simulated processes share."""

    def __init__(self, nursery: trio.Nursery, way: PayloadMode = "inline") -> None:
        self.store = MemoryStore(seed=1)
        self.memory = MemoryPayloads(seed=1)
        self.faulty = FaultyPayloads(self.memory)
        self.payloads = self.memory if way in ("inline", "at hand") else self.faulty
        self.inline = 4096 if way.startswith("inline") else 0
        self.way = way
        self._nursery = nursery
        self._processes: list[Process] = []

    async def process(self, name: str = "a") -> Process:
        """Start a simulated process."""
        process = Process(name, self.store.client(name))
        self._processes.append(process)
        await self._nursery.start(process.live, self)
        return process

    async def close(self) -> None:
        """Stop all processes, and assert that their keys, leases and payloads expire.

        A channel with the default retention outlasts messages and crashes, so it is deleted first.
        """
        for process in self._processes:
            await process.stop()
        await self._delete_default_channels()
        await trio.sleep(EXPIRY_WAIT)
        assert [key for key in await self.keys() if not key.startswith("ids/")] == []
        assert self.store.state().leases == ()
        assert (await self.memory.usage(1)).count == 0  # any call collects expired leases
        assert " 0 leases, 0 of " in repr(self.memory)

    async def _delete_default_channels(self) -> None:
        for item in (await self.store.range("channels/")).items:
            if item.key.endswith("/meta") and re.search(rb'"empty_retention":\d', item.value):
                cluster, _, channel = item.key.removeprefix("channels/").removesuffix("/meta").rpartition("/")
                async with open_channels(self.store, payload=self.memory, cluster=cluster) as client:
                    with suppress(ChannelNotFound):
                        await client.delete(int(channel))

    # -- store inspection

    async def keys(self, prefix: str = "") -> list[str]:
        return [item.key for item in (await self.store.range(prefix, keys_only=True)).items]

    async def payload_names(self, endpoint: Producer | Consumer) -> list[str]:
        """Return the names of a channel's payloads."""
        return sorted(await self.memory.names(lease_of_payloads(endpoint)))


def name_in(key: str) -> str:
    return unquote(key.rpartition("/")[2])


def keys_of(endpoint: Producer | Consumer) -> ChannelKeys:
    return ChannelKeys.of("default", endpoint.channel)


def lease_of_payloads(endpoint: Producer | Consumer) -> int:
    return endpoint._engine.membership.meta.payload_lease


def own_lease(endpoint: Producer | Consumer) -> int:
    return int(endpoint.member, 16)


def numbers(count: int, first: int = 0) -> list[bytes]:
    """Return distinct, numbered payloads."""
    return [b"%d" % number for number in range(first, first + count)]


def payloads_of(messages: Iterable[Message]) -> list[object]:
    return [message.payload for message in messages]


async def take(consumer: Consumer, count: int, within: float = 5.0) -> list[Message]:
    """Get `count` messages without settling them."""
    messages: list[Message] = []
    with trio.fail_after(within):
        while len(messages) < count:
            messages.append(await consumer.get())
    return messages


async def consume(consumer: Consumer, count: int, within: float = 5.0) -> list[object]:
    """Get and acknowledge `count` messages one at a time, and return their payloads."""
    found: list[object] = []
    with trio.fail_after(within):
        for _ in range(count):
            message = await consumer.get()
            found.append(message.payload)
            await message.ack()
    return found


async def is_empty(consumer: Consumer, lasting: float = 1.0) -> bool:
    """Return whether no message arrives for `lasting` seconds. One that does is put back."""
    with trio.move_on_after(lasting):
        (await consumer.get()).put_back()
        return False
    return True
