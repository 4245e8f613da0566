"""Keep a forked child away from the files that its parent had open.

The child inherits SQLite's record of the parent's locks, but not the locks. A new connection would trust that record,
and closing an inherited one could roll back the parent's transaction or delete the write-ahead log.
"""

import os
from collections.abc import Generator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from leases._errors import NotAStore
from lifecycle._util._inherited_run import leak

_owners: Final[dict[object, Path]] = {}
_inherited: Final[list[os.stat_result]] = []


def fork_error(uid: str) -> NotAStore:
    """Return the error for any use of an inherited file."""
    return NotAStore(
        uid,
        "this process was forked while its parent had the file open, and SQLite's locks do not survive a fork; "
        "fork before opening the store, or use the 'spawn' start method of multiprocessing",
    )


def is_inherited(path: Path) -> bool:
    """Return whether this process was forked while the file was open."""
    return bool(_inherited) and path.exists() and any(os.path.samestat(path.stat(), file) for file in _inherited)


@contextmanager
def fork_guard(owner: object, path: Path, uid: str) -> Generator[None]:
    """Mark a file as open, with connections that `owner` refers to. Raises `NotAStore` if the file was inherited."""
    if is_inherited(path):
        raise fork_error(uid)
    _owners[owner] = path
    try:
        yield
    finally:
        _owners.pop(owner, None)


def _abandon_in_child() -> None:
    while _owners:
        owner, path = _owners.popitem()
        leak(owner)
        with suppress(OSError):
            _inherited.append(path.stat())


os.register_at_fork(after_in_child=_abandon_in_child)
