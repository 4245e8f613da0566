"""Benchmark adapters for Tenure channels and for Redis Streams through `coredis`."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from types import MappingProxyType
from typing import Any, Final, Protocol, cast

from actors.mq import ChannelClient, Outgoing, open_channels
from benchmarks._peers._flow import Job
from leases import StoreLimits

Put = Callable[[list[bytes]], Awaitable[object]]
"""Puts a batch and returns when it is durable."""
Take = Callable[[], Awaitable[list[bytes]]]
"""Waits for messages, then acknowledges and returns them."""

GROUP: Final = "readers"
LIMITS: Final = StoreLimits(min_ttl=2)
"""The minimum TTL of an etcd with default settings."""


class Engine(Protocol):
    """The message queue interface that workers use."""

    def producer(self) -> AbstractAsyncContextManager[Put]:
        """Open a producer."""
        ...

    def consumer(self) -> AbstractAsyncContextManager[Take]:
        """Open a consumer."""
        ...


class Channel:
    """The Tenure adapter. All members share one client."""

    def __init__(self, client: ChannelClient, job: Job) -> None:
        self._client = client
        self._job = job

    @asynccontextmanager
    async def producer(self) -> AsyncGenerator[Put]:
        job = self._job
        async with self._client.producer(job.channel, ttl=job.ttl, capacity=job.capacity) as producer:

            async def put(bodies: list[bytes]) -> None:
                if job.arrays:
                    await producer.put_many([Outgoing({"frames": as_array(body)}) for body in bodies])
                elif len(bodies) == 1:
                    await producer.put(bodies[0])
                else:
                    await producer.put_many(bodies)

            yield put

    @asynccontextmanager
    async def consumer(self) -> AsyncGenerator[Take]:
        job = self._job
        most = job.fetch_size
        async with self._client.consumer(
            job.channel, ttl=job.ttl, capacity=job.capacity, window=max(256, most)
        ) as consumer:

            async def take() -> list[bytes]:
                messages = await consumer.get_many(most)
                if not job.keep:
                    for message in messages:
                        await message.ack()
                if job.flush:
                    await consumer.flush()
                return [cast("bytes", message.payload) for message in messages]

            yield take


def as_array(body: bytes) -> memoryview:
    """View `body` as a two-dimensional array of 16-bit integers."""
    return memoryview(body).cast("H", (len(body) // 1024, 512))


@asynccontextmanager
async def _channels(job: Job) -> AsyncGenerator[Engine]:
    control, payload = job.urls
    async with open_channels(control, payload=payload, limits=LIMITS) as client:
        yield Channel(client, job)


class RedisStream:
    """The Redis Streams adapter, with one consumer group. Entries are not trimmed, which favors Redis."""

    def __init__(self, client: Any, job: Job) -> None:
        self._client = client
        self._job = job
        self._members = 0

    @asynccontextmanager
    async def producer(self) -> AsyncGenerator[Put]:
        name = self._job.channel

        async def put(bodies: list[bytes]) -> None:
            if len(bodies) == 1:
                await self._client.xadd(name, {"body": bodies[0]})
                return
            async with self._client.pipeline(transaction=False) as pipe:
                for body in bodies:
                    pipe.xadd(name, {"body": body})

        yield put

    @asynccontextmanager
    async def consumer(self) -> AsyncGenerator[Take]:
        name, self._members = self._job.channel, self._members + 1
        member, most = str(self._members), self._job.fetch_size

        async def take() -> list[bytes]:
            found: Any = await self._client.xreadgroup(GROUP, member, count=most, streams={name: ">"}, block=1000)
            entries: list[Any] = list(*found.values()) if found else []
            if entries:
                await self._client.xack(name, GROUP, [entry.identifier for entry in entries])
            return [entry.field_values[b"body"] for entry in entries]

        yield take


@asynccontextmanager
async def _streams(job: Job) -> AsyncGenerator[Engine]:
    import coredis  # it takes half a second, which others need not wait for

    host, _, port = job.urls[0].partition("://")[2].partition(":")
    async with coredis.Redis(host=host, port=int(port)) as client:
        if job.role == "consumer":
            await client.xgroup_create(job.channel, GROUP, identifier="0", mkstream=True)
        yield RedisStream(client, job)
        if job.role == "consumer":
            await client.unlink([job.channel])


ENGINES: Final[Mapping[str, Callable[[Job], AbstractAsyncContextManager[Engine]]]] = MappingProxyType(
    {"channels": _channels, "streams": _streams}
)
