"""The coordination store on etcd."""

import re
from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from types import TracebackType
from typing import Self
from urllib.parse import quote

import msgspec
import trio

from leases._store._base import StoreBase, TransactionCall, changes_something
from leases._store._transaction import Action, Compare, Get, List, Put, TransactionResult
from leases._store._validation import (
    check_binding,
    check_key,
    check_lease_id,
    check_lease_ids,
    check_limit,
    check_prefix,
    check_revision,
    check_transaction,
    check_ttl,
)
from leases._store._values import NO_LEASE, KeyValue, LeaseGrant, LeaseInfo, Page, StoreLimits, StoreStatus
from lifecycle._util._logs import get_logger
from lifecycle._util._struct import replace

from .._errors import (
    Compacted,
    LeaseExists,
    LeaseNotFound,
    NotAStore,
    PermissionRefused,
    RevisionNotReached,
    ServerError,
    StoreClosed,
    StoreUnavailable,
    StoreUrlInvalid,
)
from ._error_mapping import EXISTS, NOT_FOUND, out_of_range
from ._keepalive import keep_alive
from ._rpc_client import CallSettings, RpcClient
from ._transport import open_transport
from ._url import EtcdUrl
from ._watch import ClusterIdTracker, WatchRange, open_watch
from ._wire import (
    LeaseGrantResponse,
    LeaseTimeToLiveResponse,
    Namespace,
    RangeResponse,
    ResponseOp,
    StatusResponse,
    TxnResponse,
)
lazy from ._protocol import CallKind
lazy from ._watch import EtcdWatch

ETCD_LIMITS = StoreLimits(min_ttl=5)
"""Limits for etcd's default configuration. Tenure's minimum TTL is higher than etcd's own two seconds."""

_OLDEST_SUPPORTED = (3, 4, 23)

_log = get_logger("tenure.leases.etcd")


class EtcdStore(StoreBase):
    """A `CoordinationStore` on etcd 3.4.23 or newer. Use it in an `async with` block.

    Entering makes a linearizable read, which raises `StoreUnavailable` (within the URL's `timeout`), `NotAStore`,
    `CertificateRefused`, `LoginRefused` or `PermissionRefused`. Leaving closes all connections and threads. The store
    can be entered again. Its `uid` is `EtcdUrl.uid`.

    Args:
        url: The cluster and key prefix; see `EtcdUrl`.
        limits: Limits that match a server with a custom `--max-request-bytes` or `--max-txn-ops`.
    """

    def __init__(self, url: str | EtcdUrl, *, limits: StoreLimits | None = None) -> None:
        self.url: EtcdUrl = EtcdUrl.parse(url) if isinstance(url, str) else url
        super().__init__(self.url.uid, limits or ETCD_LIMITS)
        self._namespace: Namespace = Namespace(self.url.prefix)
        self._calls: RpcClient | None = None
        self._clusters: ClusterIdTracker = ClusterIdTracker()
        self._version: str = ""

    def __repr__(self) -> str:
        return f"<EtcdStore {self.url}, {'closed' if self._calls is None else 'open'}>"

    # Keys

    async def status(self) -> StoreStatus:
        """Return the cluster ID and revision, using a linearizable read.

        `version` is that of the member contacted when the store was opened, or empty if this user may not read it.
        """
        found = await self._range({"key": self._namespace.root, "limit": 1, "keys_only": True}, "status")
        return StoreStatus(found.header.cluster_id, found.header.revision, self._version)

    async def get(self, key: str, *, revision: int = 0) -> KeyValue | None:
        """Return a key at `revision` (0 for the latest), or None. Raises `Compacted` or `RevisionNotReached`."""
        check_key(key, self._limits)
        check_revision(revision)
        found = await self._range({"key": self._namespace.key(key)}, f"get {key!r}", revision)
        return self._namespace.item(found.kvs[0]) if found.kvs else None

    async def range(
        self, prefix: str, *, limit: int = 0, after: str = "", keys_only: bool = False, revision: int = 0
    ) -> Page:
        """Return a page of the keys under `prefix`, in key order. An empty prefix matches all keys.

        The page has up to `limit` keys (0 for all) greater than `after`, as of `revision` (0 for the latest).
        `keys_only` omits the values. Raises `Compacted` or `RevisionNotReached`.
        """
        check_prefix(prefix, self._limits)
        check_prefix(after, self._limits)
        check_limit(limit)
        check_revision(revision)
        first, end = self._namespace.span(prefix)
        page = {"range_end": end, "limit": limit, "keys_only": keys_only}
        operation = f"range {prefix!r}"
        following = self._namespace.key(after) + b"\0"
        if not after or following <= first:
            return self._namespace.page(await self._range(page | {"key": first}, operation, revision), revision)
        whole = {"key": first, "range_end": end, "count_only": True}
        return await self._page_with_count(page | {"key": min(following, end)}, whole, operation, revision)

    async def _page_with_count(
        self, page: Mapping[str, object], whole: Mapping[str, object], operation: str, revision: int
    ) -> Page:
        """Read a page, then count its whole prefix at the same revision.

        Both are retried after an intervening compaction, unless the caller chose the revision.
        """
        async with self._open().slot("read", operation) as deadline:
            while trio.current_time() < deadline:
                found = await self._range(page, operation, revision, deadline)
                at = revision or found.header.revision
                try:
                    count = (await self._range(whole, operation, at, deadline)).count
                except Compacted, RevisionNotReached:
                    if revision:
                        raise
                else:
                    return replace(self._namespace.page(found, at), count=count)
        raise StoreUnavailable(self.uid, operation, "timed out waiting for a response")

    async def _transact(
        self,
        operation: TransactionCall,
        compares: Sequence[Compare],
        then: Sequence[Action],
        otherwise: Sequence[Action] = (),
    ) -> TransactionResult:
        check_transaction(compares, then, otherwise, self._limits)
        if not compares and len(then) == 1 and isinstance(then[0], (Get, List)):
            return await self._read(operation, then[0])
        kind: CallKind = "commit" if operation == "commit" else "write"
        if not (changes_something(then) or changes_something(otherwise)):
            kind = "read"
        body = self._namespace.transaction(compares, then, otherwise, self._limits.max_operations)
        try:
            answer = await self._open().invoke("/v3/kv/txn", body, kind=kind, operation=operation)
        except ServerError as error:
            if error.code != NOT_FOUND:
                raise
            raise LeaseNotFound(self.uid, await self._find_missing_lease((*then, *otherwise))) from error
        done = self._decode(answer, TxnResponse, operation)
        actions = then if done.succeeded else otherwise
        responses = done.responses or [ResponseOp()] * len(actions)
        answers = tuple(map(self._namespace.answer, actions, responses, strict=False))
        return TransactionResult(done.succeeded, done.header.revision, answers)

    async def _read(self, operation: str, action: Get | List) -> TransactionResult:
        """Execute a transaction with a single read as a range request."""
        found = await self._range(self._namespace.range_request(action), operation)
        return TransactionResult(True, found.header.revision, (self._namespace.answer(action, ResponseOp(found)),))

    async def _find_missing_lease(self, actions: Sequence[Action]) -> int:
        """Find the lease that made a write fail, since etcd does not report it."""
        leases = list(dict.fromkeys(put.lease for put in actions if isinstance(put, Put) and put.lease != NO_LEASE))
        for lease in leases[:-1]:
            try:
                await self.time_to_live(lease)
            except LeaseNotFound:
                return lease
        return leases[-1]

    async def compact(self, revision: int) -> None:
        """Discard history before `revision` for the whole cluster.

        Raises `RevisionNotReached`, or `Compacted` if already done.
        """
        check_revision(revision, 1)
        body = msgspec.json.encode({"revision": revision})
        try:
            await self._open().invoke("/v3/kv/compaction", body, kind="admin", operation="compact")
        except ServerError as error:
            raise out_of_range(error, revision) from error

    # Leases

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        """Create a lease of `ttl` seconds. The store chooses the ID unless `lease_id` is given.

        Raises `LeaseContractViolation`, `LeaseExists` or `StoreFull`.
        """
        check_ttl(ttl, self._limits)
        check_binding(lease_id)
        body = msgspec.json.encode({"TTL": ttl, "ID": lease_id})
        try:
            answer = await self._open().invoke("/v3/lease/grant", body, kind="write", operation="grant")
        except ServerError as error:
            if error.code == EXISTS:
                raise LeaseExists(self.uid, lease_id) from error
            raise
        granted = self._decode(answer, LeaseGrantResponse, "grant")
        return LeaseGrant(granted.id, granted.ttl)

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        """Renew leases; see `LeaseBackend.keep_alive`.

        This takes one request per about 20 leases, plus one quorum read.
        """
        ids = tuple(lease_ids)
        check_lease_ids(ids)
        return await keep_alive(self._open(), ids, quorum_key=self._namespace.root)

    async def time_to_live(self, lease_id: int, *, keys: bool = False) -> LeaseInfo:
        """Return a lease's remaining TTL, rounded down to seconds, and with `keys` its keys under this store's prefix.

        Raises `LeaseNotFound`.
        """
        check_lease_id(lease_id)
        body = msgspec.json.encode({"ID": lease_id, "keys": keys})
        answer = await self._open().invoke("/v3/lease/timetolive", body, kind="read", operation="time_to_live")
        lasting = self._decode(answer, LeaseTimeToLiveResponse, "time_to_live")
        if lasting.ttl < 0:
            raise LeaseNotFound(self.uid, lease_id)
        names = sorted(self._namespace.name(key) for key in lasting.keys if key.startswith(self._namespace.root))
        return LeaseInfo(lease_id, lasting.granted, float(lasting.ttl), tuple(names))

    async def revoke(self, lease_id: int) -> None:
        """Revoke a lease and atomically delete everything attached to it. Raises `LeaseNotFound`."""
        check_lease_id(lease_id)
        body = msgspec.json.encode({"ID": lease_id})
        try:
            await self._open().invoke("/v3/lease/revoke", body, kind="write", operation="revoke")
        except ServerError as error:
            if error.code == NOT_FOUND:
                raise LeaseNotFound(self.uid, lease_id) from error
            raise

    # Watches

    @asynccontextmanager
    async def watch(self, prefix: str, *, after: int) -> AsyncGenerator[EtcdWatch]:
        """Open a stream of changes after revision `after`; see `CoordinationStore.watch`.

        If the cluster ID has changed since this store last watched `prefix`, the next watch of it, and only that one,
        raises `RevisionNotReached`.
        """
        check_prefix(prefix, self._limits)
        check_revision(after)
        first, end = self._namespace.span(prefix)
        async with open_watch(
            self._open(), WatchRange(first, end, len(self._namespace.root), prefix, after), self._clusters
        ) as watch:
            yield watch

    # Opening and closing

    async def __aenter__(self) -> Self:
        if self._calls is None:
            self._calls = RpcClient(
                await open_transport(self.url),
                self.url.endpoints,
                store=self.uid,
                settings=CallSettings(timeout=self.url.timeout),
                credentials=self.url.credentials,
            )
        try:
            await self.status()
            await self._check_untrimmed_prefix()
            self._version = await self._fetch_version()
        except BaseException:
            with trio.CancelScope(shield=True):
                await self.aclose()
            raise
        version = tuple(map(int, re.findall(r"\d+", self._version)[:3]))
        if version and version < _OLDEST_SUPPORTED:
            _log.warning(
                "%s runs etcd %s, which may fail reads over 4 MiB. Upgrade to %d.%d.%d or newer.",
                self.uid,
                self._version,
                *_OLDEST_SUPPORTED,
            )
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with trio.CancelScope(shield=True):  # Cancellation must not replace the body's exception.
            await self.aclose()

    async def aclose(self) -> None:
        """Close all connections and threads.

        Calls in flight fail, watches are lost, and later calls raise `StoreClosed`. This is idempotent and does not
        change stored data.
        """
        calls, self._calls = self._calls, None
        if calls is not None:
            await calls.aclose()
        else:
            await trio.lowlevel.checkpoint()

    # Helpers

    async def _check_untrimmed_prefix(self) -> None:
        """Raise `StoreUrlInvalid` if trimming the URL would hide data: a stored prefix may have whitespace."""
        prefix = self.url.untrimmed_prefix_
        if prefix is None:
            return
        first, end = Namespace(prefix).span("")
        try:
            found = await self._range({"key": first, "range_end": end, "count_only": True}, "check the prefix")
        except PermissionRefused:
            return  # This user cannot have used that prefix.
        if found.count:
            raise StoreUrlInvalid(
                str(self.url),
                f"the prefix {prefix!r} is ambiguous, because keys exist under it with the whitespace; "
                f"write /{quote(prefix)} to use them, or remove the whitespace",
            )

    async def _fetch_version(self) -> str:
        """Return a member's version, or an empty string if that needs admin rights (3.5.28 and later)."""
        try:
            answer = await self._open().invoke("/v3/maintenance/status", b"{}", kind="read", operation="status")
        except PermissionRefused:
            return ""
        return self._decode(answer, StatusResponse, "status").version

    def _open(self) -> RpcClient:
        if self._calls is None:
            raise StoreClosed(self.uid)
        return self._calls

    async def _range(
        self, request: Mapping[str, object], operation: str, revision: int = 0, deadline: float | None = None
    ) -> RangeResponse:
        body = msgspec.json.encode({**request, "revision": revision})
        try:
            answer = await self._open().invoke(
                "/v3/kv/range", body, kind="read", operation=operation, deadline=deadline
            )
        except ServerError as error:
            raise out_of_range(error, revision) from error
        return self._decode(answer, RangeResponse, operation)

    def _decode[Answer: msgspec.Struct](self, answer: bytes, expected: type[Answer], operation: str) -> Answer:
        try:
            found = msgspec.json.decode(answer, type=expected, strict=False)
        except msgspec.MsgspecError:
            raise NotAStore(self.uid, f"the response to {operation} is not a valid etcd response") from None
        if (
            isinstance(found, (RangeResponse, TxnResponse)) and not found.header.cluster_id
        ):  # Other programs also respond with JSON.
            raise NotAStore(self.uid, f"the response to {operation} is not a valid etcd response")
        return found
