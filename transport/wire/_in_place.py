"""Put a loaded value back into the objects that held it, so that a program's variables still refer to its state.

Those objects are the value itself and, through the fields of classes, their instances and containers. The items of a
container are replaced instead, because remembering each of them would slow down every save.
"""

from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple

from ._annotations import class_of, sent_fields
from ._attributes import slots_of
from ._builtins import type_of


class Holders(NamedTuple):
    """An object, and the objects in its fields. One that a program assigns later is its own, and is never changed."""

    value: Any
    fields: dict[str, Holders]


def holders_of(value: Any) -> Holders:
    """Return the objects that hold a serializable value now."""
    return Holders(value, {name: holders_of(getattr(value, name)) for name in _plain_fields(type_of(value))})


def restore(holders: Holders, loaded: Any) -> Any:
    """Move the content of `loaded` into `holders` where that is possible, and return the object that has it."""
    target, cls = holders.value, type_of(loaded)
    if target is loaded:  # A converter may return a shared object.
        return loaded
    if class_of(cls) and type_of(target) is cls and not issubclass(cls, dict | list | set):
        for name, part in holders.fields.items():
            object.__setattr__(loaded, name, restore(part, getattr(loaded, name)))
        _copy_attributes(loaded, target)
    elif cls is list and issubclass(type_of(target), list):
        target[:] = loaded
    elif issubclass(cls, dict | set) and not class_of(cls) and issubclass(type_of(target), cls):
        target.clear()
        target.update(loaded)
    else:
        return loaded
    return target


def _copy_attributes(source: Any, target: Any) -> None:
    """Bypass `__setattr__`, because a class may be frozen, or validate one field against another."""
    for name in slots_of(type_of(source)) - {"__dict__", "__weakref__"}:
        with suppress(AttributeError):  # The slot is empty.
            object.__delattr__(target, name)
        with suppress(AttributeError):
            object.__setattr__(target, name, object.__getattribute__(source, name))
    if type_of(source).__dictoffset__:
        target.__dict__.clear()
        target.__dict__.update(source.__dict__)


@lru_cache(maxsize=1024)
def _plain_fields(cls: Any) -> list[str]:
    """Return the serialized fields of a class, without those that a descriptor such as a property computes."""
    names = sent_fields(cls) if class_of(cls) else []
    return [name for name in names if name in slots_of(cls) or not hasattr(getattr(cls, name, None), "__get__")]
