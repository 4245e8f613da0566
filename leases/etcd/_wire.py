"""Requests and answers of etcd's JSON gateway, and the keys of one store among all others.

Bytes are base64 there, and whole numbers may be texts: msgspec does both.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from leases._store._transaction import Delete, DeletePrefix, Get, List, Put
from leases._store._values import KeyValue, Page

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from leases._store._transaction import Action, Answer, Compare

_TARGETS = {
    "create_revision": "CREATE",
    "mod_revision": "MOD",
    "version": "VERSION",
    "value": "VALUE",
    "lease": "LEASE",
}
_RESULTS = {"=": "EQUAL", "!=": "NOT_EQUAL", "<": "LESS", ">": "GREATER"}

_NOTHING: Mapping[str, object] = {"request_txn": {}}
"""An empty transaction: as an action of another it does nothing, and etcd no longer takes the other for a read."""


class Header(msgspec.Struct):
    """Of every answer: which cluster, its revision, and the term of its leader."""

    cluster_id: str = ""
    revision: int = 0
    raft_term: int = 0


class Item(msgspec.Struct):
    """A key as etcd tells it; fields that are 0 or empty are left out."""

    key: bytes = b""
    value: bytes = b""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    lease: int = 0


class RangeResponse(msgspec.Struct):
    """The answer to a range."""

    header: Header = msgspec.field(default_factory=Header)
    kvs: list[Item] = msgspec.field(default_factory=list[Item])
    more: bool = False
    count: int = 0


class DeleteRangeResponse(msgspec.Struct):
    """The answer to a deletion."""

    deleted: int = 0


class Response(msgspec.Struct):
    """The answer to one operation of a transaction; a put has none worth reading."""

    response_range: RangeResponse | None = None
    response_delete_range: DeleteRangeResponse | None = None


class TxnResponse(msgspec.Struct):
    """The answer to a transaction."""

    header: Header = msgspec.field(default_factory=Header)
    succeeded: bool = False
    responses: list[Response] = msgspec.field(default_factory=list[Response])


class Granted(msgspec.Struct):
    """The answer to a grant."""

    id: int = msgspec.field(name="ID", default=0)
    ttl: int = msgspec.field(name="TTL", default=0)


class LeaseTimeToLiveResponse(msgspec.Struct):
    """What is left of a lease: a `ttl` below 0 if there is none."""

    ttl: int = msgspec.field(name="TTL", default=0)
    granted: int = msgspec.field(name="grantedTTL", default=0)
    keys: list[bytes] = msgspec.field(default_factory=list[bytes])


class Version(msgspec.Struct):
    """Of a member's status, its version."""

    version: str = ""


class Namespace:
    """The keys of a store: those below its prefix. A key of the store is text; one of etcd is bytes, prefix included.

    UTF-8 has no byte 0xff, so the first key after all that begin with a text ends in its last byte and one.
    """

    def __init__(self, prefix: str) -> None:
        self.root: bytes = f"{prefix}/".encode()

    def key(self, key: str) -> bytes:
        """The key as etcd has it."""
        return self.root + key.encode()

    def span(self, prefix: str) -> tuple[bytes, bytes]:
        """The first key that can begin so, and the first after all that do."""
        first = self.key(prefix)
        return first, first[:-1] + bytes([first[-1] + 1])

    def name(self, key: bytes) -> str:
        """The key as the store has it."""
        return key[len(self.root) :].decode("utf-8", "surrogateescape")

    def item(self, item: Item) -> KeyValue:
        """What a key holds."""
        return KeyValue(
            self.name(item.key), item.value, item.create_revision, item.mod_revision, item.version, item.lease
        )

    def page(self, found: RangeResponse, revision: int = 0) -> Page:
        """What a prefix holds, at the revision that was asked for, if one was."""
        items = tuple(self.item(item) for item in found.kvs)
        return Page(items, found.more, found.count, revision or found.header.revision)

    # ---------------------------------------------------------------- transactions

    def transaction(
        self, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action], most: int
    ) -> bytes:
        """The body of a transaction, of which a branch may have at most so many actions.

        etcd 3.5.0 to 3.5.6 can crash if the caller of a transaction that only reads goes away (etcd #14110, #14891).
        What is decided by the log of all members does not know its caller, so such a one is made to go there. That is
        not possible if both branches are full.
        """
        success = [self._operation(action) for action in then]
        failure = [self._operation(action) for action in otherwise]
        shorter = min(failure, success, key=len)
        reads = ["request_range" in operation for operation in (*success, *failure)]
        if reads and all(reads) and len(shorter) < most:
            shorter.append(_NOTHING)  # the last, so that its answer, if there is one, is left over
        conditions = [self._compare(compare) for compare in compares]
        return msgspec.json.encode({"compare": conditions, "success": success, "failure": failure})

    def reading(self, action: Get | List) -> Mapping[str, object]:
        """The same read as a call of its own."""
        if isinstance(action, Get):
            return {"key": self.key(action.key)}
        first, end = self.span(action.prefix)
        return {"key": first, "range_end": end, "limit": action.limit, "keys_only": action.keys_only}

    def answer(self, action: Action, response: Response) -> Answer:
        """What an action of it is answered by."""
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
                return {"request_range": self.reading(action)}
            case Delete(key):
                return {"request_delete_range": {"key": self.key(key)}}
            case DeletePrefix(prefix):
                first, end = self.span(prefix)
                return {"request_delete_range": {"key": first, "range_end": end}}
