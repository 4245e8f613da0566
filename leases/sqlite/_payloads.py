"""The payload store on SQLite. Payloads have their own table, so they take no space in the key history."""

from collections.abc import Callable, Collection, Sequence
from typing import Any

from leases._errors import OutcomeUnknown, StoreSilent
from leases._store._builtin_payloads import BuiltinPayloads
from leases._store._payload_frame import encode_frame
from leases._store._payload_validation import check_names
from leases._store._validation import check_lease_id, check_prefix, prefix_range
from leases.payload._store import PayloadUsage
lazy from leases._store._protocol import LeaseStore
lazy from leases.payload import Parts

from ._requests import SqliteRequest
lazy from ._client import WorkerClient
lazy from ._transaction import Transaction


class SqlitePayloads(BuiltinPayloads):
    """A `PayloadStore` that shares the file, thread and leases of a `SqliteStore`."""

    def __init__(self, store: LeaseStore, client: Callable[[], WorkerClient], max_value: int) -> None:
        super().__init__(store, max_value)
        self._client = client

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Return the values that exist. Raises `RecordDamaged` or `NewerFormat`."""
        keys = self._keys(lease_id, names)

        def read(tx: Transaction) -> dict[str, Parts]:
            query = "SELECT value FROM payloads WHERE lease = ? AND name = ?"
            rows = ((name, tx.connection.execute(query, key).fetchone()) for name, key in keys.items())
            return {name: self._decode(name, row[0]) for name, row in rows if row is not None}

        return await self._call(SqliteRequest("read", "get", read))

    async def delete(self, lease_id: int, names: Collection[str]) -> int:
        """Delete values and return how many existed."""
        keys = self._keys(lease_id, names)

        def write(tx: Transaction) -> int:
            statement = "DELETE FROM payloads WHERE lease = ? AND name = ?"
            return tx.connection.executemany(statement, keys.values()).rowcount

        return await self._call(SqliteRequest("write", "delete", write))

    async def usage(self, lease_id: int, prefix: str = "") -> PayloadUsage:
        """Return the number and total bytes of the values whose names have a prefix."""
        (row,) = await self._scan("usage", "count(*), coalesce(sum(size), 0)", lease_id, prefix)
        return PayloadUsage(*row)

    async def names(self, lease_id: int, prefix: str = "") -> Sequence[str]:
        """Return the names with a prefix."""
        return [name.decode() for (name,) in await self._scan("names", "name", lease_id, prefix)]

    def _keys(self, lease_id: int, names: Collection[str]) -> dict[str, tuple[int, bytes]]:
        check_lease_id(lease_id)
        check_names(names, self.limits)
        return {name: (lease_id, name.encode()) for name in names}

    async def _call[T](self, request: SqliteRequest[T]) -> T:
        self._check_open()
        try:
            return await self._client().call(request)
        except OutcomeUnknown as error:  # Payload writes are idempotent.
            raise StoreSilent(self.uid, request.operation, error.problem) from error

    async def _put(self, lease_id: int, values: Sequence[tuple[str, Parts, int]], total: int) -> None:
        def write(tx: Transaction) -> None:
            tx.time_to_live(lease_id)  # Raises LeaseNotFound.
            rows = ((lease_id, name.encode(), size, encode_frame(parts)) for name, parts, size in values)
            tx.connection.executemany("REPLACE INTO payloads VALUES (?, ?, ?, ?)", rows)

        await self._call(SqliteRequest("write", "put", write, total))

    async def _scan(self, operation: str, columns: str, lease_id: int, prefix: str) -> list[Any]:
        check_lease_id(lease_id)
        check_prefix(prefix, self.limits)
        query = f"SELECT {columns} FROM payloads WHERE lease = ? AND name >= ? AND name < ?"
        arguments = (lease_id, *prefix_range(prefix))
        return await self._call(
            SqliteRequest("read", operation, lambda tx: list(tx.connection.execute(query, arguments)))
        )
