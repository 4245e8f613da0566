"""Encode transactions as arguments of the stored routines, and decode what those return. Sans-I/O."""

from collections.abc import Iterable, Sequence
from struct import Struct
from typing import Final, NamedTuple, final

from leases._sql.postgres._binary import bigint_array, bytea_array

from .._store._transaction import Action, Answer, Compare, Delete, DeletePrefix, Get, List, Put, TransactionResult
from .._store._values import KeyValue, Page
from . import _routines

_ITEM: Final = Struct("!6q")  # create_revision, mod_revision, version, lease, and the sizes of the key and the value
_NUMBER: Final = Struct("!q")
_SECONDS: Final = Struct("!d")

_COMPARES: Final = {
    (field, relation): 4 * row + column
    for row, field in enumerate(_routines.COMPARED_FIELDS)
    for column, relation in enumerate(_routines.RELATIONS)
}


class Transaction(NamedTuple):
    compares: Sequence[Compare]
    then: Sequence[Action]
    otherwise: Sequence[Action]


def transaction_arguments(transactions: Iterable[Transaction]) -> list[bytes]:
    sizes: list[int] = []
    rows: list[tuple[int, str, int, bytes]] = []
    for transaction in transactions:
        sizes += map(len, transaction)
        for one in transaction.compares:
            number, value = (0, one.operand) if isinstance(one.operand, bytes) else (one.operand, b"")
            rows.append((_COMPARES[one.field, one.relation], one.key, number, value))
        rows += map(_action_row, (*transaction.then, *transaction.otherwise))
    return [
        bigint_array(sizes),
        bigint_array([row[0] for row in rows]),
        bytea_array([row[1].encode() for row in rows]),
        bigint_array([row[2] for row in rows]),
        bytea_array([row[3] for row in rows]),
    ]


def _action_row(action: Action) -> tuple[int, str, int, bytes]:
    match action:
        case Put():
            return _routines.PUT, action.key, action.lease, action.value
        case Delete():
            return _routines.DELETE, action.key, 0, b""
        case DeletePrefix():
            return _routines.DELETE_PREFIX, action.prefix, 0, b""
        case Get():
            return _routines.GET, action.key, 0, b""
        case List():
            return _routines.LIST_KEYS if action.keys_only else _routines.LIST, action.prefix, action.limit, b""


@final
class Reply:
    """The result of a routine, read from front to back."""

    __slots__ = ("_at", "_data")

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def __bool__(self) -> bool:
        """Whether anything is left."""
        return self._at < len(self._data)

    def number(self) -> int:
        self._at += 8
        number: int = _NUMBER.unpack_from(self._data, self._at - 8)[0]
        return number

    def seconds(self) -> float:
        self._at += 8
        seconds: float = _SECONDS.unpack_from(self._data, self._at - 8)[0]
        return seconds

    def rest(self) -> str:
        return self._data[self._at :].decode()

    def names(self) -> list[str]:
        """Read strings up to the end."""
        names: list[str] = []
        while self:
            size = self.number()
            self._at += size
            names.append(self._data[self._at - size : self._at].decode())
        return names

    def item(self) -> KeyValue:
        """Read a version of a key. A deletion has the version 0."""
        created, revision, version, lease, key_size, size = _ITEM.unpack_from(self._data, self._at)
        start = self._at + _ITEM.size
        middle = start + key_size
        self._at = middle + size
        return KeyValue(
            self._data[start:middle].decode(), self._data[middle : self._at], created, revision, version, lease
        )

    def page(self) -> Page:
        revision, count, more, length = self.number(), self.number(), self.number(), self.number()
        return Page(tuple([self.item() for _ in range(length)]), bool(more), count, revision)

    def result(self, transaction: Transaction) -> TransactionResult | int:
        """Read the result of a transaction, or the id of the missing lease that prevented it."""
        outcome = self.number()
        if outcome < 0:
            return -outcome
        revision, actions = self.number(), transaction.then if outcome else transaction.otherwise
        return TransactionResult(bool(outcome), revision, tuple([self._answer(action) for action in actions]))

    def _answer(self, action: Action) -> Answer:
        if isinstance(action, Put):
            return None
        if isinstance(action, Get):
            return self.item() if self.number() else None
        return self.page() if isinstance(action, List) else self.number()
