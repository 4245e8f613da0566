"""Bundles: the small messages of one batch, stored as a single payload to keep them out of the coordination store."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from lifecycle._util._struct import replace

from ._records import PayloadRef

if TYPE_CHECKING:
    from leases.payload import Parts

    from ._records import Batch


def bundle(batch: Batch, name: str) -> Parts:
    """Remove the inline bodies from `batch` and return them, to be stored under `name`."""
    parts = tuple([body for body in batch.bodies if isinstance(body, bytes)])
    batch.bundle = name
    batch.bodies = [PayloadRef("", len(body)) if isinstance(body, bytes) else body for body in batch.bodies]
    return parts


def unbundled(batch: Batch, parts: Parts | None) -> Batch:
    """Return `batch` with its bodies restored. Lost ones refer to a missing payload, and so become dead letters."""
    if parts is not None and len(parts) == len(batch.bodies):  # the usual case: every body is in the bundle
        return replace(batch, bodies=[part if type(part) is bytes else bytes(part) for part in parts])
    rest, bodies = deque(parts or ()), list(batch.bodies)
    for index, body in enumerate(bodies):
        if isinstance(body, PayloadRef) and not body.name:
            bodies[index] = bytes(rest.popleft()) if rest else PayloadRef(f"{batch.bundle}/gone", body.size)
    return replace(batch, bodies=bodies)
