"""Clients that play processes of their own: on the same stores, in virtual time, and mortal."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, Literal, get_args
from urllib.parse import unquote

import pytest
import trio

from actors.mq import open_kv_client
from actors.mq._channel._keys import ChannelKeys
from leases import MemoryPayloads, MemoryStore
from tests.leases.payload._faults import FaultyPayloads

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterable

    from actors.mq import Consumer, KvClient, Message, Producer
    from leases import WatchStream
    from leases.memory import MemoryClient

Way = Literal["inline", "at hand", "fetched", "inline beside fetched"]
"""How payloads come to a consumer: with the message, or out of a payload store that has them at hand, or that must be
asked, and may be slow. In the last way that store is there, and small messages do not use it. In the last two ways the
coordination store must be asked too, as one beyond a network."""

in_every_way = pytest.mark.parametrize("shared", get_args(Way), indirect=True)
"""Runs a test once for each way."""

AFTERWARDS = 2000.0
"""Seconds after which no lease is left that nobody keeps."""


class Remote:
    """A coordination store that answers nothing at once, and whose changes are received."""

    def __init__(self, store: MemoryClient) -> None:
        self._store = store

    def __getattr__(self, name: str) -> Any:
        if name.endswith("_now"):
            raise AttributeError(name)
        return getattr(self._store, name)

    @asynccontextmanager
    async def watch(self, prefix: str, *, after: int) -> AsyncGenerator[RemoteWatch, None]:
        async with self._store.watch(prefix, after=after) as stream:
            yield RemoteWatch(stream)


class RemoteWatch:
    def __init__(self, stream: WatchStream) -> None:
        self.receive = stream.receive


class Process:
    """A client, and its connection to the store."""

    def __init__(self, name: str, store: MemoryClient) -> None:
        self.name = name
        self.store = store
        self._kv: KvClient | None = None
        self._life = trio.CancelScope()
        self._stop = trio.Event()
        self._ended = trio.Event()

    @property
    def kv(self) -> KvClient:
        assert self._kv is not None
        return self._kv

    async def live(self, shared: Shared, task_status: trio.TaskStatus[None]) -> None:
        with self._life:
            store: Any = self.store if shared.payloads is shared.memory else Remote(self.store)
            async with open_kv_client(
                store, payload=shared.payloads, instance=self.name, inline=shared.inline
            ) as self._kv:
                task_status.started()
                await self._stop.wait()
        self._ended.set()

    async def kill(self) -> None:
        """As by SIGKILL: the store hears no more of it, not even that it ends."""
        self.store.partition()
        self._life.cancel()
        await self._ended.wait()

    async def stop(self) -> None:
        """Close the client in good order."""
        self._stop.set()
        await self._ended.wait()


class Shared:
    """What processes share: a coordination store and a payload store."""

    def __init__(self, nursery: trio.Nursery, way: Way = "inline") -> None:
        self.store = MemoryStore(seed=1)
        self.memory = MemoryPayloads(seed=1)
        self.faulty = FaultyPayloads(self.memory)
        self.payloads = self.memory if way in ("inline", "at hand") else self.faulty
        self.inline = 4096 if way.startswith("inline") else 0
        self.way = way
        self._nursery = nursery
        self._processes: list[Process] = []

    async def process(self, name: str = "a") -> Process:
        """One more process."""
        process = Process(name, self.store.client(name))
        self._processes.append(process)
        await self._nursery.start(process.live, self)
        return process

    async def close(self) -> None:
        """End all processes in good order, and see that nothing is left for ever."""
        for process in self._processes:
            await process.stop()
        await trio.sleep(AFTERWARDS)
        assert [key for key in await self.keys() if not key.startswith("ids/")] == []
        assert self.store.state().leases == ()
        assert (await self.memory.usage(1)).count == 0  # a call frees what has ended
        assert " 0 leases, 0 of " in repr(self.memory)

    # ---------------------------------------------------------------- a look into the stores

    async def keys(self, prefix: str = "") -> list[str]:
        return [item.key for item in (await self.store.range(prefix, keys_only=True)).items]

    async def payload_names(self, endpoint: Producer | Consumer) -> list[str]:
        """The names of all payloads of a channel."""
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
    """Payloads that differ."""
    return [b"%d" % number for number in range(first, first + count)]


def payloads_of(messages: Iterable[Message]) -> list[object]:
    return [message.payload for message in messages]


async def take(consumer: Consumer, count: int, within: float = 5.0) -> list[Message]:
    """So many messages, in hand."""
    messages: list[Message] = []
    with trio.fail_after(within):
        while len(messages) < count:
            messages.append(await consumer.get())
    return messages


async def consume(consumer: Consumer, count: int, within: float = 5.0) -> list[object]:
    """The payloads of so many messages, each done before the next is got."""
    found: list[object] = []
    with trio.fail_after(within):
        for _ in range(count):
            message = await consumer.get()
            found.append(message.payload)
            await message.ack()
    return found


async def is_empty(consumer: Consumer, lasting: float = 1.0) -> bool:
    """Whether nothing comes for a while. What comes is put back."""
    with trio.move_on_after(lasting):
        (await consumer.get()).put_back()
        return False
    return True
