"""The `PayloadStore` implementation for Redis."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from secrets import randbits
from types import TracebackType
from typing import Self

import trio
lazy from anyio.lowlevel import checkpoint

from leases._errors import (
    LeaseExists,
    LeaseNotFound,
    NewerFormat,
    RecordDamaged,
    StoreClosed,
    StoreError,
    StoreUnavailable,
)
from leases._store._payload_frame import FORMAT, UnreadablePayload
from leases._store._payload_validation import check_names, check_values
from leases._store._validation import check_binding, check_lease_id, check_lease_ids, check_prefix, check_ttl
from leases._store._values import LeaseGrant, LeaseInfo, StoreLimits
from leases.payload._store import Parts, PayloadUsage
from lifecycle._util._background import running
from lifecycle._util._thread_limit import on_thread_limit

from ._record import CHUNK_SIZE, MAX_INLINE, EncodedValue, PartAssembler, ValueDescriptor, restore_parts
from ._scripts import CHECK, CLEAR, DELETE, GRANT, KEEP_ALIVE, PUT, TIME_TO_LIVE
from ._url import RedisUrl
lazy from ._client import RedisClient

REDIS_LIMITS = StoreLimits(min_ttl=5, max_value=512 * 1024**2)
"""Limits for the default Redis configuration. The minimum TTL is Tenure's own."""

_MAX_BATCH_BYTES = 8 * 1024**2  # Per command, unless a single value is larger.
_MAX_SCRIPT_BYTES = 256 * 1024  # Larger puts bypass Lua, which copies its arguments several times.
_MAX_ARGUMENTS = 10_000  # Per command, unless a single value needs more.
_MAX_UNSIZED_READS = _MAX_BATCH_BYTES // MAX_INLINE  # Values that can be fetched together without checking their sizes.
_MAX_BATCH_ITEMS = 1000  # Leases or names per command.
_MAX_READ_ATTEMPTS = 5  # For a large value that is overwritten while being read.

type _Found = tuple[ValueDescriptor, bytes | None]


class RedisPayloads:
    """A `PayloadStore` on Redis or Valkey, standalone or with Sentinel. Use it in an `async with` block.

    See `RedisUrl` for the URL. Entering the block logs in and checks the server. It raises `StoreError` without
    coredis, `StoreUnavailable`, `LoginRefused`, `PermissionRefused` or `CertificateRefused`, and `NotAStore` for Redis
    Cluster, a missing database or an eviction policy. Leaving the block closes all connections; it can be entered
    again. The store reconnects after a broken connection or a failover.

    A call times out after the URL's `timeout`, plus one second per 8 MiB that it sends. Up to `connections` calls run
    concurrently. Others wait, and the wait does not count against their timeout while the server keeps replying. Each
    value is stored atomically, even if the call is cancelled.
    """

    def __init__(self, url: str | RedisUrl, *, limits: StoreLimits | None = None, connections: int = 16) -> None:
        self.url: RedisUrl = RedisUrl.parse(url) if isinstance(url, str) else url
        self._limits: StoreLimits = limits or REDIS_LIMITS
        self._connections = connections
        self._calls: RedisClient | None = None
        self._block: AsyncExitStack = AsyncExitStack()

    def __repr__(self) -> str:
        return f"<RedisPayloads {self.url}, {'closed' if self._calls is None else 'open'}>"

    @property
    def uid(self) -> str:
        """The database's identifier; see `RedisUrl.uid`."""
        return self.url.uid

    @property
    def limits(self) -> StoreLimits:
        """The store's TTL and size limits."""
        return self._limits

    # Values

    async def put(self, lease_id: int, values: Mapping[str, Parts]) -> None:
        """Store values in atomic batches of up to 8 MiB.

        Raises `LeaseNotFound`, `StoreFull`, `ValueTooLarge` or `LeaseContractViolation`.
        """
        sizes = check_values(lease_id, values, self._limits)
        some: list[EncodedValue] = []
        waiting = words = 0
        for name, parts in values.items():
            if some and (waiting + sizes[name] > _MAX_BATCH_BYTES or words > _MAX_ARGUMENTS):
                await self._put(lease_id, some, waiting)
                some, waiting, words = [], 0, 0
            some.append(EncodedValue.of(name.encode(), parts))
            waiting += sizes[name]
            words += 3 + 2 * len(some[-1].content)
        await self._put(lease_id, some, waiting)

    async def _put(self, lease_id: int, values: Sequence[EncodedValue], size: int) -> None:
        calls, key = self._open(), _key(lease_id)
        if size < _MAX_SCRIPT_BYTES:
            words = [word for value in values for word in value.script_arguments()]
            done = await calls.put((b"EVAL", PUT, 1, key, *words), key=key.decode(), size=size)
        else:
            fields = [field for value in values for field in value.fields()]
            # A very large value takes one HSET per piece, so that only one piece at a time is copied for sending.
            groups = _batches(fields, 1) if size > _MAX_BATCH_BYTES else [fields]
            done = await calls.put(
                (b"EVAL", CLEAR, 1, key, *[value.name for value in values]),
                *[(b"HSET", key, *[word for field in group for word in field]) for group in groups],
                (b"EVAL", CHECK, 1, key, *[name for name, _ in fields]),
                size=size,
                key=key.decode(),
            )
        if not done:
            raise LeaseNotFound(self.uid, lease_id)

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Return values by name, omitting missing and expired ones.

        Raises `RecordDamaged` or `NewerFormat` for an unreadable value.
        """
        check_lease_id(lease_id)
        check_names(names, self._limits)
        calls, wanted = self._open(), list(dict.fromkeys(names))
        found: dict[str, Parts] = {}
        for some in await self._plan_reads(calls, lease_id, wanted):
            for name, (record, content) in (await self._records(calls, lease_id, some)).items():
                parts = await self._parts(calls, lease_id, name, record, content)
                if parts is not None:
                    found[name] = parts
        return found

    async def _plan_reads(self, calls: RedisClient, lease_id: int, names: Sequence[str]) -> list[Sequence[str]]:
        """Split names into batches that bound the reply size, reading the sizes first if there are many."""
        if len(names) <= _MAX_UNSIZED_READS:
            return [names]
        portions: list[Sequence[str]] = []
        portion: list[str] = []
        size = 0
        for name, record in await self._read_descriptors("get", calls, lease_id, names):
            content = 0 if record.pieces else record.size
            if portion and (size + content > _MAX_BATCH_BYTES or len(portion) == _MAX_BATCH_ITEMS):
                portions.append(portion)
                portion, size = [], 0
            portion.append(name)
            size += content
        return [*portions, portion] if portion else portions

    async def _read_descriptors(
        self, operation: str, calls: RedisClient, lease_id: int, names: Sequence[str]
    ) -> list[tuple[str, ValueDescriptor]]:
        """Return the descriptors of the values that exist."""
        key = _key(lease_id)
        found: list[tuple[str, ValueDescriptor]] = []
        for some in _batches(names, _MAX_BATCH_ITEMS):
            records = await calls.ask(
                operation, b"HMGET", key, *[b"+" + name.encode() for name in some], key=key.decode()
            )
            pairs = zip(some, records, strict=True)
            found += [(name, self._read(lease_id, name, record)) for name, record in pairs if record]
        return found

    async def _records(self, calls: RedisClient, lease_id: int, names: Sequence[str]) -> dict[str, _Found]:
        """Return each value's descriptor and its inline content, if any."""
        fields = [mark + name.encode() for name in names for mark in (b"+", b"=")] or [b"ttl"]
        key = _key(lease_id)
        answer = await calls.ask("get", b"HMGET", key, *fields, key=key.decode())
        found: dict[str, _Found] = {}
        for name, described, content in zip(names, answer[::2], answer[1::2], strict=False):
            if described:
                found[name] = self._read(lease_id, name, described), content
        return found

    async def _parts(
        self, calls: RedisClient, lease_id: int, name: str, record: ValueDescriptor, content: bytes | None
    ) -> Parts | None:
        """Read a value, retrying if it is overwritten. Return None if it was deleted."""
        for _ in range(_MAX_READ_ATTEMPTS):
            if record.pieces:
                if (parts := await self._pieces(calls, lease_id, name, record)) is not None:
                    return parts
            elif content is not None:
                try:
                    return restore_parts(record, content)
                except UnreadablePayload as error:
                    raise RecordDamaged(self.uid, _display_key(lease_id, name), str(error)) from None
            now = (await self._records(calls, lease_id, [name])).get(name)
            if now is None:
                return None
            if now[0] == record:
                break
            record, content = now
        raise RecordDamaged(self.uid, _display_key(lease_id, name), "a part of its content is missing")

    async def _pieces(self, calls: RedisClient, lease_id: int, name: str, record: ValueDescriptor) -> Parts | None:
        """Read a chunked value, or return None if a chunk is missing."""
        if record.size > record.pieces * CHUNK_SIZE:
            return None
        assembler = PartAssembler(record.sizes)
        for field in record.fields(name.encode()):
            piece = await calls.ask("get", b"HGET", _key(lease_id), field)
            if piece is None:
                return None
            assembler.feed(piece)
        return tuple(assembler.parts) if assembler.received == record.size else None

    def _read(self, lease_id: int, name: str, written: bytes) -> ValueDescriptor:
        try:
            return ValueDescriptor.read(written)
        except UnreadablePayload as error:
            if error.newer:
                raise NewerFormat(self.uid, _display_key(lease_id, name), error.newer, FORMAT) from None
            raise RecordDamaged(self.uid, _display_key(lease_id, name), str(error)) from None

    async def delete(self, lease_id: int, names: Collection[str]) -> int:
        """Delete values and return how many existed. A retry after a lost reply counts only those that remained."""
        check_lease_id(lease_id)
        check_names(names, self._limits)
        key, calls = _key(lease_id), self._open()
        encoded = [name.encode() for name in names]
        deleted = 0
        for some in _batches(encoded, _MAX_BATCH_ITEMS) or [[]]:
            deleted += int(await calls.ask("delete", b"EVAL", DELETE, 1, key, *some, key=key.decode(), writes=True))
        return deleted

    async def usage(self, lease_id: int, prefix: str = "") -> PayloadUsage:
        """Return the count and size of a lease's values under `prefix`. For diagnostics: it may scan all names."""
        names = await self.names(lease_id, prefix)
        described = await self._read_descriptors("usage", self._open(), lease_id, names)
        return PayloadUsage(len(described), sum(record.size for _, record in described))

    async def names(self, lease_id: int, prefix: str = "") -> Sequence[str]:
        """Return the names of a lease's values under `prefix`, in any order. For diagnostics and tests."""
        check_lease_id(lease_id)
        check_prefix(prefix, self._limits)
        key, start = _key(lease_id), b"+" + prefix.encode()
        fields: list[bytes] = await self._open().ask("names", b"HKEYS", key, key=key.decode())
        return [field[1:].decode(errors="replace") for field in fields if field.startswith(start)]

    # Leases

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        """Create a lease of `ttl` seconds. The ID is random unless `lease_id` is given.

        Raises `LeaseContractViolation`, `LeaseExists`, `StoreFull` or `OutcomeUnknown`.
        """
        check_ttl(ttl, self._limits)
        check_binding(lease_id)
        chosen = lease_id or randbits(62) + 1
        key = _key(chosen)
        if not await self._open().ask("grant", b"EVAL", GRANT, 1, key, ttl, of_lease=True, writes=True, once=True):
            raise LeaseExists(self.uid, chosen)
        return LeaseGrant(chosen, ttl)

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        """Renew leases, 1,000 per command; see `LeaseBackend.keep_alive`.

        If a later command fails, the result is partial.
        """
        asked = list(dict.fromkeys(lease_ids))
        check_lease_ids(asked)
        calls = self._open()
        answers: dict[int, float] = {}
        for some in _batches(asked, _MAX_BATCH_ITEMS) or [[]]:
            keys = map(_key, some)
            try:
                ttls = await calls.ask("keep_alive", b"EVAL", KEEP_ALIVE, len(some), *keys, of_lease=True, writes=True)
            except StoreError:
                if not answers:
                    raise
                break
            answers.update(zip(some, map(float, ttls), strict=True))
        return answers

    async def time_to_live(self, lease_id: int) -> LeaseInfo:
        """Return a lease's granted and remaining TTL. Raises `LeaseNotFound`."""
        check_lease_id(lease_id)
        key = _key(lease_id)
        ttl, left = await self._open().ask(
            "time_to_live", b"EVAL", TIME_TO_LIVE, 1, key, key=key.decode(), of_lease=True
        )
        if ttl is None or left < 0:
            raise LeaseNotFound(self.uid, lease_id)
        return LeaseInfo(lease_id, int(ttl), left / 1000)

    async def revoke(self, lease_id: int) -> None:
        """Revoke a lease and delete its values. Raises `LeaseNotFound` or `OutcomeUnknown`."""
        check_lease_id(lease_id)
        if not await self._open().ask("revoke", b"UNLINK", _key(lease_id), of_lease=True, writes=True, once=True):
            raise LeaseNotFound(self.uid, lease_id)

    # Opening and closing

    async def __aenter__(self) -> Self:
        if find_spec("coredis") is None:
            raise StoreError("The Redis payload store requires coredis. Run `pip install coredis`.")
        # On the event loop, this slow import would use up the timeouts of other stores' calls.
        with on_thread_limit(partial(StoreUnavailable, self.uid, "connect")):
            await trio.to_thread.run_sync(import_module, "coredis", limiter=trio.CapacityLimiter(1))
        await checkpoint()  # Makes AnyIO import its Trio backend before the first timeout starts.
        calls = RedisClient(self.url, connections=self._connections)
        async with AsyncExitStack() as block:
            await block.enter_async_context(running(*calls.runs))
            await calls.check_server()
            self._block = block.pop_all()
        self._calls = calls
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        self._calls = None
        return await self._block.__aexit__(kind, error, trace)  # noqa: ASYNC102 (`running` shields it, and ends at once)

    async def aclose(self) -> None:
        """Close all connections.

        Calls in flight fail, and later calls raise `StoreClosed`. This is idempotent and does not change stored data.
        The `async with` block must still be exited.
        """
        calls, self._calls = self._calls, None
        if calls is not None:
            calls.close()
        await trio.lowlevel.checkpoint()

    def _open(self) -> RedisClient:
        if self._calls is None:
            raise StoreClosed(self.uid)
        return self._calls


def _key(lease_id: int) -> bytes:
    return b"tenure:payloads:%016x" % lease_id


def _display_key(lease_id: int, name: str) -> str:
    return f"{_key(lease_id).decode()} +{name}"


def _batches[Item](items: Sequence[Item], most: int) -> list[Sequence[Item]]:
    return [items[at : at + most] for at in range(0, len(items), most)]
