"""Carry the classes of an actor's failure to another process, so that a strategy's `on` can match them."""

import sys
from collections.abc import Iterator
from typing import Final

from actors.node._errors import RemoteFailure
from lifecycle._util._exception_tree import leaves, members

from ._wire_names import wire_name

MAX_NAMES: Final = 16
"""The classes that are sent of one exception, and the kinds of exceptions that are sent of one group."""

type ClassNames = tuple[tuple[str, ...], ...]


def class_names(error: BaseException) -> ClassNames:
    """Return the names of the classes of `error`, and then those of each kind of exception in it."""
    inside = error.members_ if type(error) is RemoteFailure else (leaves(error) if members(error) else ())
    return _names_of(error), *[*dict.fromkeys(map(_names_of, inside))][:MAX_NAMES]


def with_classes(failure: RemoteFailure, names: ClassNames) -> RemoteFailure:
    """Give `failure` those of the classes that are loaded here. A strategy cannot name any other."""
    if names:
        failure.classes_ = tuple(dict.fromkeys(cls for name in names[0][:MAX_NAMES] for cls in _loaded(name)))
        failure.members_ = tuple(with_classes(RemoteFailure(""), (each,)) for each in names[1 : MAX_NAMES + 1])
    return failure


def _names_of(error: BaseException) -> tuple[str, ...]:
    classes = (*(error.classes_ if type(error) is RemoteFailure else ()), *type(error).__mro__)
    own = (cls for cls in classes if issubclass(cls, BaseException) and not issubclass(RemoteFailure, cls))
    return tuple(map(wire_name, own))[:MAX_NAMES]


def _loaded(name: str) -> Iterator[type[BaseException]]:
    """Yield the exception classes with this wire name. A peer's name must not cause an import."""
    parts = name.split(".", MAX_NAMES)
    for end in range(1, len(parts)):
        for module in ".".join(parts[:end]), "__main__":
            found: object = sys.modules.get(module)
            for part in parts[end:]:
                found = getattr(found, "__dict__", {}).get(part)
            if isinstance(found, type) and issubclass(found, BaseException) and wire_name(found) == name:
                yield found
