"""The JSON messages of etcd's gateway, and key prefixing.

The gateway encodes bytes as base64 and may encode integers as strings. msgspec handles both.
"""

from collections.abc import Mapping, Sequence

import msgspec

from leases._store._transaction import Action, Answer, Compare, Delete, DeletePrefix, Get, List, Put
from leases._store._values import KeyValue, Page

_TARGETS = {
    "create_revision": "CREATE",
    "mod_revision": "MOD",
    "version": "VERSION",
    "value": "VALUE",
    "lease": "LEASE",
}
_RESULTS = {"=": "EQUAL", "!=": "NOT_EQUAL", "<": "LESS", ">": "GREATER"}

_NOOP: Mapping[str, object] = {"request_txn": {}}
"""An empty nested transaction. It has no effect, but stops etcd from treating the outer one as read-only."""


class ResponseHeader(msgspec.Struct):
    """The header of every response."""

    cluster_id: str = ""
    revision: int = 0
    raft_term: int = 0


class RawKeyValue(msgspec.Struct):
    """An etcd key-value pair. The gateway omits zero and empty fields."""

    key: bytes = b""
    value: bytes = b""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    lease: int = 0


class RangeResponse(msgspec.Struct):
    header: ResponseHeader = msgspec.field(default_factory=ResponseHeader)
    kvs: list[RawKeyValue] = msgspec.field(default_factory=list[RawKeyValue])
    more: bool = False
    count: int = 0


class DeleteRangeResponse(msgspec.Struct):
    deleted: int = 0


class ResponseOp(msgspec.Struct):
    """The result of one transaction operation. Put results are ignored."""

    response_range: RangeResponse | None = None
    response_delete_range: DeleteRangeResponse | None = None


class TxnResponse(msgspec.Struct):
    header: ResponseHeader = msgspec.field(default_factory=ResponseHeader)
    succeeded: bool = False
    responses: list[ResponseOp] = msgspec.field(default_factory=list[ResponseOp])


class LeaseGrantResponse(msgspec.Struct):
    id: int = msgspec.field(name="ID", default=0)
    ttl: int = msgspec.field(name="TTL", default=0)


class LeaseTimeToLiveResponse(msgspec.Struct):
    """A lease's remaining time. `ttl` is negative if it does not exist."""

    ttl: int = msgspec.field(name="TTL", default=0)
    granted: int = msgspec.field(name="grantedTTL", default=0)
    keys: list[bytes] = msgspec.field(default_factory=list[bytes])


class StatusResponse(msgspec.Struct):
    """The only field used from a member's status."""

    version: str = ""


class Namespace:
    """The mapping between a store's string keys and etcd's prefixed byte keys.

    UTF-8 never contains 0xff, so incrementing a prefix's last byte always gives the end of its range.
    """

    def __init__(self, prefix: str) -> None:
        self.root: bytes = f"{prefix}/".encode()

    def key(self, key: str) -> bytes:
        """Encode a key and add the store's prefix."""
        return self.root + key.encode()

    def span(self, prefix: str) -> tuple[bytes, bytes]:
        """Return the half-open key range for `prefix`."""
        first = self.key(prefix)
        return first, first[:-1] + bytes([first[-1] + 1])

    def name(self, key: bytes) -> str:
        """Remove the store's prefix and decode the key."""
        return key[len(self.root) :].decode("utf-8", "surrogateescape")

    def item(self, item: RawKeyValue) -> KeyValue:
        return KeyValue(
            self.name(item.key), item.value, item.create_revision, item.mod_revision, item.version, item.lease
        )

    def page(self, found: RangeResponse, revision: int = 0) -> Page:
        """Convert a range response. `revision` is the requested revision, if any."""
        items = tuple(self.item(item) for item in found.kvs)
        return Page(items, found.more, found.count, revision or found.header.revision)

    # Transactions

    def transaction(
        self, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action], most: int
    ) -> bytes:
        """Encode a transaction whose branches may each have up to `most` actions.

        etcd 3.5.0 to 3.5.6 can crash if a client disconnects during a read-only transaction (etcd #14110, #14891).
        Adding a no-op routes it through the Raft log, which avoids the crash. This is not possible if both branches are
        full.
        """
        success = [self._operation(action) for action in then]
        failure = [self._operation(action) for action in otherwise]
        shorter = min(failure, success, key=len)
        reads = ["request_range" in operation for operation in (*success, *failure)]
        if reads and all(reads) and len(shorter) < most:
            shorter.append(_NOOP)  # Last, so that its result is ignored.
        conditions = [self._compare(compare) for compare in compares]
        return msgspec.json.encode({"compare": conditions, "success": success, "failure": failure})

    def range_request(self, action: Get | List) -> Mapping[str, object]:
        """Encode a read action as a range request."""
        if isinstance(action, Get):
            return {"key": self.key(action.key)}
        first, end = self.span(action.prefix)
        return {"key": first, "range_end": end, "limit": action.limit, "keys_only": action.keys_only}

    def answer(self, action: Action, response: ResponseOp) -> Answer:
        """Decode the result of one action."""
        if isinstance(action, (Delete, DeletePrefix)):
            return 0 if response.response_delete_range is None else response.response_delete_range.deleted
        found = response.response_range or RangeResponse()
        if isinstance(action, List):
            return self.page(found)
        return self.item(found.kvs[0]) if found.kvs else None

    def _compare(self, compare: Compare) -> dict[str, object]:
        return {
            "key": self.key(compare.key),
            "target": _TARGETS[compare.field],
            "result": _RESULTS[compare.relation],
            compare.field: compare.operand,
        }

    def _operation(self, action: Action) -> Mapping[str, object]:
        match action:
            case Put(key, value, lease=lease):
                return {"request_put": {"key": self.key(key), "value": value, "lease": lease}}
            case Get() | List():
                return {"request_range": self.range_request(action)}
            case Delete(key):
                return {"request_delete_range": {"key": self.key(key)}}
            case DeletePrefix(prefix):
                first, end = self.span(prefix)
                return {"request_delete_range": {"key": first, "range_end": end}}
