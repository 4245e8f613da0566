"""Detect stored fields that the state class lacks. The codec ignores them, so saving would erase them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

if TYPE_CHECKING:
    from collections.abc import Iterator


def dropped_fields(stored: bytes, rewritten: bytes) -> list[str]:
    """Return the paths of the fields that are in `stored` but not in `rewritten`."""
    before, after = (set(_field_paths(msgspec.msgpack.decode(data), "")) for data in (stored, rewritten))
    return sorted(before - after)


def _field_paths(value: Any, prefix: str) -> Iterator[str]:
    cls = value.__class__
    if cls is dict:
        for name, child in value.items():
            if name != "__unset__":  # Pydantic bookkeeping, not data.
                yield f"{prefix}{name}"
                yield from _field_paths(child, f"{prefix}{name}.")
    elif cls is list:  # Positions are left out, because the order of a set varies.
        for child in value:
            yield from _field_paths(child, prefix)
