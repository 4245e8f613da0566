"""Shared code for the payload stores that keep their values in a coordination store or in its database."""

from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping, Sequence
from typing import Final, Protocol, runtime_checkable

import attrs
import trio

from leases._errors import NewerFormat, RecordDamaged, StoreClosed
lazy from leases.payload import Parts
lazy from leases.payload._store import PayloadStore

from ._payload_frame import FORMAT, UnreadablePayload, decode_frame
from ._payload_validation import check_values, freeze_parts
lazy from ._protocol import LeaseStore
lazy from ._values import LeaseGrant, LeaseInfo, StoreLimits

PUT_BYTES: Final = 16 * 1024**2
"""Bytes per transaction, unless one value is larger."""


@runtime_checkable
class HasPayloads(Protocol):
    """A coordination store with a built-in payload store."""

    def payload_store(self, *, max_value: int = ...) -> PayloadStore: ...


class PayloadsOnStore:
    """A base class for a `PayloadStore` that uses the leases of `store`. Closing it does not close that store."""

    def __init__(self, store: LeaseStore, limits: StoreLimits) -> None:
        self.uid: str = store.uid
        self.limits: StoreLimits = limits
        self._store = store
        self._closed = False

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.uid}{' closed' if self._closed else ''}>"

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        """See `LeaseStore.grant`."""
        self._check_open()
        return await self._store.grant(ttl, lease_id=lease_id)

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        """See `LeaseStore.keep_alive`."""
        self._check_open()
        return await self._store.keep_alive(lease_ids)

    async def time_to_live(self, lease_id: int) -> LeaseInfo:
        """See `LeaseStore.time_to_live`."""
        self._check_open()
        return await self._store.time_to_live(lease_id)

    async def revoke(self, lease_id: int) -> None:
        """See `LeaseStore.revoke`."""
        self._check_open()
        await self._store.revoke(lease_id)

    async def aclose(self) -> None:
        """Make later calls raise `StoreClosed`. The coordination store stays open."""
        self._closed = True
        await trio.lowlevel.checkpoint()

    def _check_open(self) -> None:
        if self._closed:
            raise StoreClosed(self.uid)

    def _decode(self, name: str, value: bytes) -> Parts:
        try:
            return decode_frame(value)
        except UnreadablePayload as error:
            if error.newer:
                raise NewerFormat(self.uid, name, error.newer, FORMAT) from None
            raise RecordDamaged(self.uid, name, str(error)) from None


class BuiltinPayloads(PayloadsOnStore, ABC):
    """A base class for the payload stores that have their own table in the database of `store`."""

    def __init__(self, store: LeaseStore, max_value: int) -> None:
        super().__init__(store, attrs.evolve(store.limits, max_value=max_value))

    @abstractmethod
    async def _put(self, lease_id: int, values: Sequence[tuple[str, Parts, int]], total: int) -> None:
        """Store values, each with its name and size, in one transaction. Raises `LeaseNotFound`."""

    async def put(self, lease_id: int, values: Mapping[str, Parts]) -> None:
        """Store values. A large call is split into transactions, so that it does not delay other calls for long."""
        check_values(lease_id, values, self.limits)
        copies = [(name, *freeze_parts(name, parts, self.limits)) for name, parts in values.items()]
        start = total = 0
        for index, (_, _, size) in enumerate(copies):
            if total and total + size > PUT_BYTES:
                await self._put(lease_id, copies[start:index], total)
                start, total = index, 0
            total += size
        await self._put(lease_id, copies[start:], total)
