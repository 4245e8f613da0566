"""What the key of a claim holds: a mark by which its writer knows it again, and the holder's own value."""

from __future__ import annotations

import re
import secrets
from typing import TYPE_CHECKING

import attrs

from leases._errors import NewerFormat

if TYPE_CHECKING:
    from leases._store._values import KeyValue

FORMAT = 1
"""The format of the record that this version writes, and the newest that it reads."""

_HEAD = re.compile(rb"claim/([0-9]{1,9}) ([0-9a-f]{16})\n")


@attrs.frozen
class ClaimRecord:
    """`mark` is random, one for each attempt: after a reply was lost, it tells the key that I wrote from one that
    another process wrote under the same lease. It is a line of text, so that a tool that lists keys can show it."""

    mark: bytes
    value: bytes = attrs.field(repr=False)

    @classmethod
    def new(cls, value: bytes) -> ClaimRecord:
        """A record with a mark of its own."""
        return cls(secrets.token_hex(8).encode(), value)

    @classmethod
    def of(cls, store: str, item: KeyValue) -> ClaimRecord:
        """What a key holds. What is no record, since it was written by hand perhaps, is a value without a mark. Raises
        NewerFormat."""
        head = _HEAD.match(item.value)
        if head is None:
            return cls(b"", item.value)
        if int(head[1]) > FORMAT:
            raise NewerFormat(store, item.key, int(head[1]), FORMAT)
        return cls(head[2], item.value[head.end() :])

    def pack(self) -> bytes:
        """As it is stored."""
        return b"claim/%d %b\n%b" % (FORMAT, self.mark, self.value)
