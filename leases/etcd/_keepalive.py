"""Batched lease renewal, confirmed by one quorum read."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

import attrs
import msgspec
import trio

from .._errors import StoreError, StoreUnavailable
from ._json_stream import InvalidJsonStream, split_objects
from ._rpc_client import ENDPOINT_FAILED
from ._wire import RangeResponse, ResponseHeader
lazy from .._net._endpoint import Endpoint
lazy from ._rpc_client import RpcClient

BODY_LIMIT = 512
"""Maximum request size in bytes.

The gateway stops reading once it starts to respond, and would silently drop leases from a larger request (etcd #8237).
"""

MAX_IN_FLIGHT = 4
"""Maximum concurrent requests per `keep_alive` call."""

_KEEPALIVE = "/v3/lease/keepalive"
_RANGE = "/v3/kv/range"
_OPERATION = "keeping leases alive"


class _KeepaliveResult(msgspec.Struct):
    header: ResponseHeader = msgspec.field(default_factory=ResponseHeader)
    id: int = msgspec.field(name="ID", default=0)
    ttl: int = msgspec.field(name="TTL", default=0)


class _KeepaliveError(msgspec.Struct):
    """An error that ends the response stream. Its code is ignored, because unanswered leases are always retried."""


class _KeepaliveResponse(msgspec.Struct):
    result: _KeepaliveResult | None = None
    error: _KeepaliveError | None = None


_KEEPALIVE_DECODER = msgspec.json.Decoder(_KeepaliveResponse, strict=False)
_RANGE_DECODER = msgspec.json.Decoder(RangeResponse, strict=False)


async def keep_alive(calls: RpcClient, ids: Collection[int], *, quorum_key: bytes) -> dict[int, float]:
    """Implement `LeaseBackend.keep_alive` for etcd.

    A renewal counts only if a later linearizable read of `quorum_key` succeeds on the same endpoint in the same Raft
    term. Otherwise a partitioned member could renew leases that the cluster has expired. A lease is reported missing
    only after two such replies, because a new leader may not know a recent grant yet.

    Unanswered leases fail over to the next endpoint. Raises a store error if none was answered.
    """
    await trio.lowlevel.checkpoint()
    left: list[int] = sorted(set(ids))
    kept: dict[int, float] = {}
    last: StoreError | None = None
    with trio.move_on_after(calls.settings.timeout):
        for endpoint in calls.endpoints():
            if not left:
                break
            beat = _RenewalAttempt(calls, endpoint, quorum_key)
            try:
                kept.update(await beat.run(left))
            except ENDPOINT_FAILED as error:
                last = last if isinstance(last, StoreUnavailable) else error  # Prefer the retryable error.
            left = [lease for lease in left if lease not in kept]
    if ids and not kept:
        raise last or StoreUnavailable(calls.store, _OPERATION, "timed out before any lease was renewed")
    return kept


def bodies(ids: Sequence[int]) -> Iterator[tuple[frozenset[int], bytes]]:
    """Yield the lease IDs and body of each request, within `BODY_LIMIT`."""
    body, asked = bytearray(), list[int]()
    for lease in ids:
        piece = b'{"ID":%d}' % lease
        if len(body) + len(piece) > BODY_LIMIT:
            yield frozenset(asked), bytes(body)
            body, asked = bytearray(), list[int]()
        body += piece
        asked.append(lease)
    if asked:
        yield frozenset(asked), bytes(body)


@attrs.define
class _RenewalAttempt:
    """One renewal attempt on one endpoint."""

    calls: RpcClient
    endpoint: Endpoint
    quorum_key: bytes
    _results: dict[int, _KeepaliveResult] = attrs.field(factory=dict, init=False)
    _error: StoreError | None = attrs.field(default=None, init=False)

    async def run(self, ids: Sequence[int]) -> dict[int, float]:
        """Return the confirmed TTLs, with 0 for missing leases. Raises the first error if no lease was answered."""
        await self._request_all(ids)
        if not self._results:
            raise self._error or StoreUnavailable(
                self.calls.store, _OPERATION, "the response contained none of the leases", (str(self.endpoint),)
            )
        term = await self._read_quorum_term()
        proved = {lease: kept.ttl for lease, kept in self._results.items() if kept.header.raft_term == term}
        gone = [lease for lease, ttl in proved.items() if ttl <= 0]
        if gone:
            self._results = {}
            await self._request_all(gone)
            for lease in gone:
                again = self._results.get(lease)
                if again is None or again.ttl > 0 or again.header.raft_term != term:
                    del proved[lease]  # Inconclusive; the caller retries.
        return {lease: float(max(ttl, 0)) for lease, ttl in proved.items()}

    async def _request_all(self, ids: Sequence[int]) -> None:
        todo = bodies(ids)

        async def work() -> None:
            for asked, body in todo:
                try:
                    await self._request(asked, body)
                except StoreError as error:
                    self._error = self._error or error
                if self._error is not None:
                    return

        if len(ids) <= BODY_LIMIT // len(b'{"ID":1234567890123456789}'):
            await work()
            return
        async with trio.open_nursery() as nursery:
            for _ in range(MAX_IN_FLIGHT):
                nursery.start_soon(work)

    async def _request(self, asked: frozenset[int], body: bytes) -> None:
        answer = await self.calls.invoke_at(self.endpoint, _KEEPALIVE, body, kind="keepalive", operation=_OPERATION)
        kept: dict[int, _KeepaliveResult] = {}
        try:
            for part in split_objects(answer):
                message = _KEEPALIVE_DECODER.decode(part)
                if message.error is not None:
                    self._fail("the server ended the keepalive stream with an error")
                if message.result is not None:
                    lease = message.result.id
                    if lease not in asked or lease in kept:
                        raise InvalidJsonStream("the response names an unexpected lease")
                    kept[lease] = message.result
        except msgspec.MsgspecError, InvalidJsonStream:
            # The connection may be out of sync, so discard it along with this response.
            await self.calls.reset(self.endpoint)
            self._fail("the keepalive response does not match the request")
            return
        self._results.update(kept)

    async def _read_quorum_term(self) -> int:
        """Make a linearizable read and return its Raft term."""
        body = msgspec.json.encode({"key": self.quorum_key, "limit": 1, "keys_only": True})
        answer = await self.calls.invoke_at(self.endpoint, _RANGE, body, kind="keepalive", operation=_OPERATION)
        try:
            return _RANGE_DECODER.decode(answer).header.raft_term
        except msgspec.MsgspecError:
            problem = "invalid response to the quorum read"
            raise StoreUnavailable(self.calls.store, _OPERATION, problem, (str(self.endpoint),)) from None

    def _fail(self, problem: str) -> None:
        self.calls.failed(self.endpoint, problem)
        self._error = self._error or StoreUnavailable(self.calls.store, _OPERATION, problem, (str(self.endpoint),))
