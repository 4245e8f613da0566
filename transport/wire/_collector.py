"""Postpone garbage collection while a large value is decoded.

Each collection during the decoding would find no garbage, but would move the new objects to an older generation. An
entity decodes its state for every turn, so a large state would cause a full collection every few turns.
"""

import gc
import os
from collections.abc import Callable
from typing import Final

LARGE_BYTES: Final = 16_000
"""A smaller value rarely has enough objects to start a collection."""

_pauses: Final[list[None]] = []  # Unlike a counter, a list loses no update between threads.


def without_collections[T](decode: Callable[[bytes], T], data: bytes) -> T:
    """Return `decode(data)`, and leave the collector as it was."""
    if not gc.isenabled():
        return decode(data)
    _pauses.append(None)
    try:
        gc.disable()
        return decode(data)
    finally:
        gc.enable()
        del _pauses[-1:]


def _resume_in_child() -> None:
    """The thread that would end the pause does not exist in a forked child."""
    if _pauses:
        _pauses.clear()
        gc.enable()


os.register_at_fork(after_in_child=_resume_in_child)
