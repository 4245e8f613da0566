"""The stored format of a claim: a header line with a nonce, followed by the published value."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import attrs

from leases._errors import NewerFormat
from lifecycle._util._environment import id_random

if TYPE_CHECKING:
    from leases._store._values import KeyValue

FORMAT = 1
"""The format version that is written, and the newest that can be read."""

_HEADER = re.compile(rb"claim/([0-9]{1,9}) ([0-9a-f]{16})\n")


@attrs.frozen
class ClaimRecord:
    """The value of a claim key.

    `nonce` is random for each attempt. After a lost reply, it distinguishes this contender's write from that of another
    process on the same lease. The header is text so that store tools can display it.
    """

    nonce: bytes
    value: bytes = attrs.field(repr=False)

    @classmethod
    def new(cls, value: bytes) -> ClaimRecord:
        """Create a record with a new nonce."""
        return cls(id_random().randbytes(8).hex().encode(), value)

    @classmethod
    def of(cls, store: str, item: KeyValue) -> ClaimRecord:
        """Parse a stored record. Data without a header is a value with no nonce. Raises NewerFormat."""
        head = _HEADER.match(item.value)
        if head is None:
            return cls(b"", item.value)
        if int(head[1]) > FORMAT:
            raise NewerFormat(store, item.key, int(head[1]), FORMAT)
        return cls(head[2], item.value[head.end() :])

    def pack(self) -> bytes:
        """Serialize to the stored format."""
        return b"claim/%d %b\n%b" % (FORMAT, self.nonce, self.value)
