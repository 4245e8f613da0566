"""Argument validation shared by all coordination stores.

Duplicate writes follow etcd's rule (checkTxnRequest in server/etcdserver/api/v3rpc/key.go): one branch cannot put a key
twice, or both put and delete it.
"""

from collections.abc import Iterable, Sequence

from leases._errors import (
    ArgumentRefused,
    LeaseContractViolation,
    ValueRefused,
    ValueTooLarge,
    invalid_key,
    invalid_transaction,
)
from lifecycle._util._validation import is_integer

from ._transaction import Action, Compare, Delete, DeletePrefix, Get, List, Put
from ._values import StoreLimits

_MAX_INT64 = 2**63 - 1  # IDs and revisions are signed 64-bit integers on the wire.
_RELATIONS = ("=", "!=", "<", ">")
_NUMBERS = ("create_revision", "mod_revision", "version", "lease")
_DEFAULT = StoreLimits()


def check_key(key: str, limits: StoreLimits = _DEFAULT) -> bytes:
    """Return the key as UTF-8.

    Raises `LeaseContractViolation` unless it is a non-empty, encodable string within the limit.
    """
    written = _encode_key(key, limits)
    if not written:
        raise invalid_key(key, "must not be empty")
    return written


def check_prefix(prefix: str, limits: StoreLimits = _DEFAULT, *, empty: bool = True) -> bytes:
    """Validate and encode a prefix like `check_key`. It may be empty if `empty` is true."""
    written = _encode_key(prefix, limits)
    if not written and not empty:
        raise invalid_key(prefix, "an empty prefix would match every key in the store")
    return written


def prefix_range(prefix: str) -> tuple[bytes, bytes]:
    """Return the inclusive start and exclusive end of the keys with a prefix."""
    start = prefix.encode()
    return start, start + b"\xff"  # This byte never occurs in UTF-8.


def check_value(key: str, value: bytes, limits: StoreLimits = _DEFAULT) -> None:
    """Raise `ValueRefused` unless `value` is bytes, or `ValueTooLarge` if it exceeds the limit."""
    if not isinstance(value, bytes):  # pyright: ignore[reportUnnecessaryIsInstance]
        raise ValueRefused(key, type(value).__name__)
    if len(value) > limits.max_value:
        raise ValueTooLarge(key, len(value), limits.max_value)


def check_ttl(ttl: int, limits: StoreLimits = _DEFAULT) -> None:
    """Raise `LeaseContractViolation` unless `ttl` is an integer within the limits."""
    if not is_integer(ttl) or not limits.min_ttl <= ttl <= limits.max_ttl:
        raise LeaseContractViolation(
            f"Invalid TTL {ttl!r}: must be an integer from {limits.min_ttl} to {limits.max_ttl} seconds"
        )


def clamp_ttl(ttl: int, limits: StoreLimits) -> int:
    """Return the nearest TTL that the store accepts. Use this for defaults, and `check_ttl` for explicit values."""
    return min(max(ttl, limits.min_ttl), limits.max_ttl)


def check_lease_id(lease_id: int) -> None:
    """Raise `ArgumentRefused` unless `lease_id` is an integer from 1 to 2**63 - 1."""
    _check_number("lease id", lease_id, 1)


def check_lease_ids(lease_ids: Iterable[int]) -> None:
    """Raise `ArgumentRefused` if any lease ID is invalid."""
    for lease_id in lease_ids:
        _check_number("lease id", lease_id, 1)


def check_binding(lease: int) -> None:
    """Raise `ArgumentRefused` unless `lease` is a lease ID or `NO_LEASE`."""
    _check_number("lease", lease, 0)


def check_revision(revision: int, least: int = 0) -> None:
    """Raise `ArgumentRefused` unless `revision` is an integer no smaller than `least`."""
    _check_number("revision", revision, least)


def check_limit(limit: int) -> None:
    """Raise `ArgumentRefused` unless `limit` is a non-negative integer."""
    _check_number("limit", limit, 0)


def check_transaction(
    compares: Sequence[Compare],
    then: Sequence[Action],
    otherwise: Sequence[Action] = (),
    limits: StoreLimits = _DEFAULT,
) -> None:
    """Validate a transaction, raising `LeaseContractViolation` for its shape or for an invalid key, value or number.

    Its size is the total of all keys and values in the compares and both branches.
    """
    most = limits.max_operations
    if len(compares) > most or len(then) > most or len(otherwise) > most:
        raise invalid_transaction(f"{_describe_longest(compares, then, otherwise)} exceed the limit of {most}")
    size = 0
    for compare in compares:
        size += _fast_compare_size(compare, limits) or _compare_size(compare, limits)
    for branch in (then, otherwise):
        for action in branch:
            size += _fast_write_size(action, limits) or _action_size(action, limits)
        if len(branch) > 1:
            _check_written_once(branch)
    if size > limits.max_transaction:
        raise ValueTooLarge(_largest_key(compares, then, otherwise, limits), size, limits.max_transaction)


def _describe_longest(*parts: Sequence[object]) -> str:
    number, what = max(zip(map(len, parts), ("compares", "actions", "`otherwise` actions"), strict=True))
    return f"{number} {what}"


def _largest_key(
    compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action], limits: StoreLimits
) -> str:
    """Return the key of the largest action, or of the first compare if there are no actions."""
    actions = (*then, *otherwise)
    return _target(max(actions, key=lambda action: _action_size(action, limits))) if actions else compares[0].key


def _encode_key(key: str, limits: StoreLimits) -> bytes:
    if not isinstance(key, str):  # pyright: ignore[reportUnnecessaryIsInstance]  # For untyped callers.
        raise invalid_key(key, f"must be a string, not {type(key).__name__}")
    try:
        written = key.encode()
    except UnicodeEncodeError as error:
        raise invalid_key(key, "cannot be encoded as UTF-8") from error
    if len(written) > limits.max_key:
        raise invalid_key(key, f"{len(written)} bytes exceeds the limit of {limits.max_key}")
    return written


def _check_number(what: str, number: int, least: int) -> None:
    if not is_integer(number):
        raise ArgumentRefused(what, f"must be an integer, not {type(number).__name__}")
    if not least <= number <= _MAX_INT64:
        raise ArgumentRefused(what, f"{number} is not between {least} and {_MAX_INT64}")


def _fast_compare_size(compare: Compare, limits: StoreLimits) -> int:
    """Return the size of a valid numeric compare on an ASCII key, or 0 if it needs full validation."""
    if type(compare) is Compare and type(compare.operand) is int and 0 <= compare.operand <= _MAX_INT64:
        key = compare.key
        if compare.field in _NUMBERS and compare.relation in _RELATIONS and type(key) is str and key.isascii():
            return len(key) if len(key) <= limits.max_key else 0
    return 0


def _fast_write_size(action: Action, limits: StoreLimits) -> int:
    """Return the size of a valid `Put` or `Delete` on an ASCII key, or 0 if it needs full validation."""
    length = 0
    if type(action) is Put:
        length = len(action.value) if type(action.value) is bytes else limits.max_value + 1
        if length > limits.max_value or type(action.lease) is not int or not 0 <= action.lease <= _MAX_INT64:
            return 0
    elif type(action) is not Delete:
        return 0
    key = action.key
    return len(key) + length if type(key) is str and key.isascii() and 0 < len(key) <= limits.max_key else 0


def _compare_size(compare: Compare, limits: StoreLimits) -> int:
    if not isinstance(compare, Compare):  # pyright: ignore[reportUnnecessaryIsInstance]
        raise invalid_transaction(f"a compare must be a Compare, not {type(compare).__name__}")
    size = len(check_key(compare.key, limits))
    if compare.relation not in _RELATIONS:
        raise invalid_transaction(f"unknown relation {compare.relation!r} in the compare of {compare.key!r}")
    operand = compare.operand
    if compare.field == "value":
        if not isinstance(operand, bytes):
            raise ValueRefused(compare.key, type(operand).__name__)
        check_value(compare.key, operand, limits)
        return size + len(operand)
    if compare.field not in _NUMBERS:
        raise invalid_transaction(f"unknown field {compare.field!r} in the compare of {compare.key!r}")
    if isinstance(operand, bytes):
        raise ArgumentRefused(compare.field, "must be an integer, not bytes")
    _check_number(compare.field, operand, 0)
    return size


def _action_size(action: Action, limits: StoreLimits) -> int:
    match action:
        case Put(key, value, lease=lease):
            size = len(check_key(key, limits))
            check_value(key, value, limits)
            check_binding(lease)
            return size + len(value)
        case Delete(key) | Get(key):
            return len(check_key(key, limits))
        case DeletePrefix(prefix):
            return len(check_prefix(prefix, limits, empty=False))
        case List(prefix, limit, _):
            check_limit(limit)
            return len(check_prefix(prefix, limits))
        case _:  # pyright: ignore[reportUnnecessaryComparison]
            raise invalid_transaction(
                f"an action must be Put, Delete, DeletePrefix, Get or List, not {type(action).__name__}"
            )


def _target(action: Action) -> str:
    return action.prefix if isinstance(action, (DeletePrefix, List)) else action.key


def _check_written_once(branch: Sequence[Action]) -> None:
    put: set[str] = set()
    for action in branch:
        if isinstance(action, Put):
            if action.key in put:
                raise invalid_transaction(f"the key {action.key!r} is written twice")
            put.add(action.key)
    if not put:
        return
    for action in branch:
        if isinstance(action, Delete):
            if action.key in put:
                raise invalid_transaction(f"the key {action.key!r} is written and deleted")
        elif isinstance(action, DeletePrefix):
            for key in put:
                if key.startswith(action.prefix):
                    raise invalid_transaction(
                        f"the key {key!r} is written, and deleted by the prefix {action.prefix!r}"
                    )
