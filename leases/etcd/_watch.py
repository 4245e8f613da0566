"""A watch: the changes under a prefix after a revision, over an answer of the gateway that does not end."""

from __future__ import annotations

import re
from collections import OrderedDict, deque
from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING

import attrs
import msgspec
import trio

from leases._store._values import Batch, Changed, KeyValue, Removed

from .._errors import Compacted, NotAStore, PermissionRefused, RevisionNotReached, StoreUnavailable, WatchLost
from ._error_mapping import error_of
from ._json_stream import JsonSplitter, NotObjects, TooLong
from ._protocol import SentUnanswered
from ._rpc_client import ENDPOINT_FAILED
from ._wire import Header, Item, RangeResponse

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from leases._store._values import Change

    from .._errors import LeasesError, StoreError
    from .._net._endpoint import Endpoint
    from ._protocol import Chunks
    from ._rpc_client import RpcClient

MESSAGE_LIMIT = 64 << 20
"""Bytes of one message of a watch. A longer one ends it, as changes do that can no longer be had."""

_WATCH = "/v3/watch"
_RANGE = "/v3/kv/range"
_PREFIXES = 1024

# A canceled watch has its gRPC code only in the text, where gRPC itself writes it in this form.
_CODE = re.compile(r"rpc error: code = (\w+) desc = ")
_CODES = {"InvalidArgument": 3, "PermissionDenied": 7, "Unavailable": 14, "Unauthenticated": 16}


class _Event(msgspec.Struct):
    kv: Item
    type: str = "PUT"


class _Result(msgspec.Struct):
    header: Header = msgspec.field(default_factory=Header)
    created: bool = False
    canceled: bool = False
    compact_revision: int = 0
    cancel_reason: str = ""
    events: list[_Event] = msgspec.field(default_factory=list[_Event])


class _Error(msgspec.Struct):
    grpc_code: int = 0
    code: int = 0  # its name since 3.6
    message: str = ""


class _Message(msgspec.Struct):
    result: _Result | None = None
    error: _Error | None = None


_MESSAGE = msgspec.json.Decoder(_Message, strict=False)
_READ = msgspec.json.Decoder(RangeResponse, strict=False)


@attrs.frozen
class Watched:
    """What a watch is of. `key` and `end` are etcd's: the first key, and the first that is not watched any more.
    The first `strip` bytes of each key are the store's own prefix; `shown` is the prefix in errors."""

    key: bytes
    end: bytes
    strip: int
    shown: str
    after: int


class Clusters:
    """Which cluster answered the last watch of a prefix. An etcd that was made anew may have reached any revision."""

    def __init__(self) -> None:
        self._seen: OrderedDict[bytes, str] = OrderedDict()

    def changed(self, prefix: bytes, cluster: str) -> bool:
        """Whether another cluster than before answers for a prefix. Remembers it."""
        before = self._seen.pop(prefix, cluster)
        self._seen[prefix] = cluster
        if len(self._seen) > _PREFIXES:
            self._seen.popitem(last=False)
        return before != cluster


@asynccontextmanager
async def open_watch(calls: RpcClient, watched: Watched, clusters: Clusters) -> AsyncGenerator[EtcdWatch, None]:
    """A stream of changes, entered when etcd has said that it watches. See `CoordinationStore.watch`.

    A read through the same endpoint goes before: it needs a quorum and a valid token, neither of which a watch does,
    and its answer tells whether the store has reached `after` at all. Raises RevisionNotReached if it has not, or is
    another cluster than at the last watch of this prefix.
    """
    async with AsyncExitStack() as stack:
        yield await _opened(stack, calls, watched, clusters)


async def _opened(stack: AsyncExitStack, calls: RpcClient, watched: Watched, clusters: Clusters) -> EtcdWatch:
    last: StoreError | None = None
    for endpoint in calls.endpoints():
        async with AsyncExitStack() as attempt:
            try:
                watch = await _open_at(endpoint, attempt, calls, watched, clusters)
            except ENDPOINT_FAILED as error:
                last = last if isinstance(last, StoreUnavailable) else error  # that gets better by waiting
                continue
            await stack.enter_async_context(attempt.pop_all())
            return watch
    assert last is not None
    raise last


async def _open_at(
    endpoint: Endpoint, stack: AsyncExitStack, calls: RpcClient, watched: Watched, clusters: Clusters
) -> EtcdWatch:
    operation = f"watching {watched.shown!r}"
    body = msgspec.json.encode({"key": watched.key, "limit": 1, "keys_only": True})
    answer = await calls.at(endpoint, _RANGE, body, kind="read", operation=operation)
    try:
        header = _READ.decode(answer).header
    except msgspec.MsgspecError:
        raise NotAStore(str(endpoint), "the response is not a valid etcd response") from None
    if clusters.changed(watched.key, header.cluster_id) or header.revision < watched.after:
        raise RevisionNotReached(calls.store, watched.after)
    request = {"key": watched.key, "range_end": watched.end, "start_revision": watched.after + 1}
    body = msgspec.json.encode({"create_request": request})
    chunks = await stack.enter_async_context(calls.stream(endpoint, _WATCH, body, operation=operation))
    watch = EtcdWatch(chunks, calls, watched, operation)
    problem = "timed out waiting for the watch to start"
    with trio.move_on_after(calls.settings.attempt):
        try:
            await watch.begun()
        except WatchLost as error:
            problem = error.problem
        else:
            return watch
    calls.failed(endpoint, problem)
    raise StoreUnavailable(calls.store, operation, problem, (str(endpoint),))


class EtcdWatch:
    """The `WatchStream` of an etcd. All events of a revision are in one batch, since etcd takes revisions apart only
    for those who ask it to."""

    def __init__(self, chunks: Chunks, calls: RpcClient, watched: Watched, operation: str) -> None:
        self._chunks: Chunks = chunks
        self._calls: RpcClient = calls
        self._watched: Watched = watched
        self._operation: str = operation
        self._revision: int = watched.after  # the last that was received
        self._objects: JsonSplitter = JsonSplitter(MESSAGE_LIMIT)
        self._waiting: deque[bytes] = deque()

    async def begun(self) -> None:
        """Wait until etcd says that the watch is there. The revision it says it at is its own, not that of a change: it
        moves nothing. Raises what `receive` does, and StoreUnavailable if it is refused for another reason."""
        while True:
            result = await self._message()
            if result.created:
                return

    async def receive(self) -> Batch:
        while True:
            result = await self._message()
            if result.events:
                batch = self._batch(result.events)
                if batch.changes:
                    self._revision = batch.revision
                    return batch

    async def _message(self) -> _Result:
        """The next message that is not an error."""
        await trio.lowlevel.checkpoint()
        while not self._waiting:
            try:
                data = await self._chunks.receive()
                if not data:
                    raise self._lost("the server closed the stream")
                self._waiting.extend(self._objects.feed(data))
            except SentUnanswered as failure:
                raise self._lost(failure.problem) from failure
            except TooLong:  # it would be as long each time: what it tells can only be seen by a new list
                raise Compacted(self._calls.store, self._revision + 1, 0) from None
            except NotObjects as failure:
                raise self._lost(str(failure)) from None
        try:
            message = _MESSAGE.decode(self._waiting.popleft())
        except msgspec.MsgspecError:
            raise self._lost("received an invalid watch message") from None
        if message.error is not None:
            raise self._refused(message.error.grpc_code or message.error.code, message.error.message)
        result = message.result or _Result()
        if result.canceled:
            raise self._canceled(result)
        return result

    def _batch(self, events: list[_Event]) -> Batch:
        changes: list[Change] = []
        for event in events:
            kv = event.kv
            if kv.mod_revision <= self._watched.after:
                continue
            key = kv.key[self._watched.strip :].decode("utf-8", "surrogateescape")
            if event.type == "DELETE":
                changes.append(Removed(key, kv.mod_revision))
            else:
                changes.append(
                    Changed(KeyValue(key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease))
                )
        return Batch(tuple(changes), events[-1].kv.mod_revision)

    def _canceled(self, result: _Result) -> LeasesError:
        if result.compact_revision:
            return Compacted(self._calls.store, self._revision + 1, result.compact_revision)
        code = _CODE.match(result.cancel_reason)
        return self._refused(_CODES.get(code[1], 0) if code else 0, result.cancel_reason)

    def _refused(self, code: int, message: str) -> LeasesError:
        """What the caller is told about an error of the stream: that it may not watch, or else that the watch is lost.
        Opened again it says what is wrong, or nothing is: a token that has expired is then renewed."""
        body = msgspec.json.encode({"code": code, "message": message})
        error = error_of(
            403, body, store=self._calls.store, operation=self._operation, user=self._calls.user, write=False
        )
        return (
            error if isinstance(error, PermissionRefused) else self._lost(f"the server closed the stream (code {code})")
        )

    def _lost(self, problem: str) -> WatchLost:
        return WatchLost(self._calls.store, self._watched.shown, problem)
