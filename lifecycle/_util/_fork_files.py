"""Close registered files in a forked child. Unlike the rest of `_fork`, this does not import Trio."""

import os
from contextlib import suppress
from typing import Final, Protocol
from weakref import WeakSet


class _HasDescriptor(Protocol):
    def fileno(self) -> int: ...


_files: Final = WeakSet[_HasDescriptor]()


def close_in_child[F: _HasDescriptor](file: F) -> F:
    """Return `file`, which no forked child will keep open. Its `fileno` must be negative or raise once it is closed.

    Otherwise a child would hold the ports, locks, connections and worker processes of a parent that has released them.
    """
    _files.add(file)
    return file


def _close_files() -> None:
    descriptors: list[int] = []
    for file in _files:
        with suppress(Exception):  # closed
            descriptors.append(file.fileno())
    _files.clear()
    # The numbers stay in use, so that an inherited object cannot write to or close a file that the child opens.
    if descriptors:
        with open(os.devnull, "rb", buffering=0) as null:
            for descriptor in descriptors:
                if descriptor >= 0:
                    os.dup2(null.fileno(), descriptor, inheritable=False)


# `_fork` imports this module before it registers its own hooks, so this one runs while signals are still blocked.
os.register_at_fork(after_in_child=_close_files)
