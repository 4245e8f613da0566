"""The payload store on PostgreSQL. Payloads have their own table, and are written outside the writer lock."""

from collections.abc import Collection, Sequence
from typing import final

from leases._sql.postgres._binary import bigint, bigint_array, boolean, bytea_array
from leases.payload._store import PayloadUsage

from .._errors import LeaseNotFound, OutcomeUnknown, StoreSilent
from .._store._builtin_payloads import BuiltinPayloads
from .._store._payload_frame import encode_frame
from .._store._payload_validation import check_names
from .._store._validation import check_lease_id, check_prefix
from . import _routines
lazy from .._store._protocol import LeaseStore
lazy from ..payload import Parts
lazy from ._encoding import Reply
lazy from ._session import Session


@final
class PostgresPayloads(BuiltinPayloads):
    """A `PayloadStore` that shares the connections and leases of a `PostgresStore`."""

    def __init__(self, store: LeaseStore, session: Session, max_value: int) -> None:
        super().__init__(store, max_value)
        self._session = session

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Return the values that exist. Raises `RecordDamaged` or `NewerFormat`."""
        unique, arguments = self._arguments(lease_id, names)
        result = await self._session.rows("get", _routines.GET_PAYLOADS, arguments, "bulk")
        values = ((name, result.get_value(row, 0)) for row, name in enumerate(unique))
        return {name: self._decode(name, value) for name, value in values if value is not None}

    async def delete(self, lease_id: int, names: Collection[str]) -> int:
        """Delete values and return how many existed."""
        return await self._write("delete", _routines.DELETE_PAYLOADS, *self._arguments(lease_id, names)[1])

    async def usage(self, lease_id: int, prefix: str = "") -> PayloadUsage:
        """Return the number and total bytes of the values whose names have a prefix."""
        return (await self._list("usage", lease_id, prefix))[0]

    async def names(self, lease_id: int, prefix: str = "") -> Sequence[str]:
        """Return the names with a prefix."""
        return (await self._list("names", lease_id, prefix))[1].names()

    async def _put(self, lease_id: int, values: Sequence[tuple[str, Parts, int]], total: int) -> None:
        rows = sorted(values)  # Writers lock rows in name order, so they cannot deadlock.
        columns = (
            bytea_array([name.encode() for name, _, _ in rows]),
            bigint_array([size for _, _, size in rows]),
            bytea_array([encode_frame(parts) for _, parts, _ in rows]),
        )
        if not await self._write("put", _routines.PUT_PAYLOADS, bigint(lease_id), *columns):
            raise LeaseNotFound(self.uid, lease_id)

    def _arguments(self, lease_id: int, names: Collection[str]) -> tuple[list[str], tuple[bytes, bytes]]:
        check_lease_id(lease_id)
        check_names(names, self.limits)
        self._check_open()
        unique = sorted(set(names))
        return unique, (bigint(lease_id), bytea_array([name.encode() for name in unique]))

    async def _write(self, operation: str, sql: str, *arguments: bytes) -> int:
        self._check_open()
        try:
            return (await self._session.write(operation, sql, *arguments, kind="bulk")).number()
        except OutcomeUnknown as error:  # Payload writes are idempotent.
            raise StoreSilent(self.uid, operation, error.problem) from error

    async def _list(self, operation: str, lease_id: int, prefix: str) -> tuple[PayloadUsage, Reply]:
        check_lease_id(lease_id)
        arguments = bigint(lease_id), check_prefix(prefix, self.limits), boolean(operation == "names")
        self._check_open()
        reply = await self._session.read(operation, _routines.LIST_PAYLOADS, *arguments)
        return PayloadUsage(reply.number(), reply.number()), reply
