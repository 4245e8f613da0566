"""Validation of names and values, shared by all payload stores."""

from collections.abc import Collection, Mapping
from typing import cast

from leases._errors import ArgumentRefused, ValueRefused, ValueTooLarge
from leases._store._validation import check_key, check_lease_id
lazy from leases._store._values import StoreLimits
lazy from leases.payload import Parts


def check_name(name: str, limits: StoreLimits) -> None:
    """Raise `LeaseContractViolation` unless `name` is a non-empty string within the key limit."""
    try:
        if 0 < len(name) <= limits.max_key and name.isascii():
            return
    except AttributeError, TypeError:
        pass  # Not a string; check_key reports it.
    check_key(name, limits)


def check_names(names: Collection[str], limits: StoreLimits) -> None:
    """Validate each name. A bare string raises `ArgumentRefused` instead of being split into characters."""
    if isinstance(names, str):
        raise ArgumentRefused("collection of names", f"got the single string {names[:80]!r}; wrap it in a list")
    for name in names:
        check_name(name, limits)


def check_values(lease_id: int, values: Mapping[str, Parts], limits: StoreLimits) -> dict[str, int]:
    """Validate the arguments of `put` and return each value's size in bytes."""
    check_lease_id(lease_id)
    sizes: dict[str, int] = {}
    for name, parts in values.items():
        check_name(name, limits)
        sizes[name] = size_of(name, parts, limits)
    return sizes


def size_of(name: str, parts: Parts, limits: StoreLimits) -> int:
    """Return a value's size in bytes.

    Raises `ArgumentRefused` if it is not a tuple, `ValueRefused` if a part is not a buffer, or `ValueTooLarge`.
    """
    if not isinstance(parts, tuple):  # pyright: ignore[reportUnnecessaryIsInstance]  # For untyped callers.
        raise ArgumentRefused(f"value of {name!r}", f"must be a tuple of buffers, not {type(parts).__name__}")
    size = 0
    for part in parts:
        if isinstance(part, (bytes, bytearray)):
            size += len(part)
        elif isinstance(part, memoryview):  # pyright: ignore[reportUnnecessaryIsInstance]
            size += part.nbytes
        else:
            raise ValueRefused(name, type(part).__name__)
    if size > limits.max_value:
        raise ValueTooLarge(name, size, limits.max_value)
    return size


def freeze_parts(name: str, parts: Parts, limits: StoreLimits) -> tuple[tuple[bytes, ...], int]:
    """Validate a value and return its parts as `bytes`, copying only other buffers, with its size."""
    size = 0
    if type(parts) is tuple:
        for part in parts:
            if type(part) is not bytes:
                break
            size += len(part)
        else:
            if size <= limits.max_value:
                return cast("tuple[bytes, ...]", parts), size
    size = size_of(name, parts, limits)
    return tuple([part if type(part) is bytes else bytes(part) for part in parts]), size


def contiguous(part: bytes | memoryview) -> bytes | memoryview:
    """Return a one-dimensional byte buffer, copying only if `part` is not contiguous."""
    if type(part) is bytes:
        return part
    view = memoryview(part)
    if view.nbytes == 0:
        return b""
    return view.cast("B") if view.c_contiguous else view.tobytes()
