"""What every backend checks before anything is stored: names, and the parts of values."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from leases._store._validation import check_key, check_lease_id

from .._errors import ArgumentRefused, ValueRefused, ValueTooLarge

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from leases._store._values import StoreLimits

    from ._store import Parts


def check_name(name: str, limits: StoreLimits) -> None:
    """Raises KeyRefused if it cannot name a value: it is text of at least one character, within the limit of keys."""
    try:
        if 0 < len(name) <= limits.max_key and name.isascii():
            return
    except (AttributeError, TypeError):
        pass  # it is no text
    check_key(name, limits)


def check_names(names: Collection[str], limits: StoreLimits) -> None:
    """The same for several. Raises ArgumentRefused for one text, whose characters would be taken for names."""
    if isinstance(names, str):
        raise ArgumentRefused("collection of names", f"got the single string {names[:80]!r}; wrap it in a list")
    for name in names:
        check_name(name, limits)


def check_values(lease_id: int, values: Mapping[str, Parts], limits: StoreLimits) -> dict[str, int]:
    """The size of each value in bytes, all parts together. Raises what `put` raises before anything is stored."""
    check_lease_id(lease_id)
    sizes: dict[str, int] = {}
    for name, parts in values.items():
        check_name(name, limits)
        sizes[name] = size_of(name, parts, limits)
    return sizes


def size_of(name: str, parts: Parts, limits: StoreLimits) -> int:
    """The size of a value in bytes. Raises ArgumentRefused if it is no tuple, ValueRefused if a part of it is no
    buffer, ValueTooLarge."""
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


def kept(name: str, parts: Parts, limits: StoreLimits) -> tuple[tuple[bytes, ...], int]:
    """A value as it can be kept in this process, and its size: `bytes` as they are, other buffers copied. Raises what
    `size_of` raises."""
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


def flat(part: bytes | memoryview) -> bytes | memoryview:
    """The bytes of a part in a row, not copied unless they lie scattered: its length is its size."""
    if type(part) is bytes:
        return part
    view = memoryview(part)
    if view.nbytes == 0:
        return b""
    return view.cast("B") if view.c_contiguous else view.tobytes()
