"""Explain `counter.add(5)`, which users of Pykka and Ray will write on a ref.

Rejected: An attribute on `Ref` for each name of a method, which raises when it is read. That costs nothing, but
`Mock(spec=Ref)` and runtime-checkable protocols would take it for a real method.
"""

import inspect
from typing import Any, Final, cast

from ._message_class import Call

HANDLES_MARK: Final = "__tenure_handles__"
"""The attribute in which `@handles` stores its arguments."""

_MAX_SPELLINGS: Final = 3


def _message_classes() -> list[type[object]]:
    base: type[object] = cast("Any", Call)
    return base.__subclasses__()


def missing_attribute(ref: Any, name: str) -> AttributeError:
    """Return the error for `ref.<name>`, with the right spelling if `ref._actor_class()` has a method of that name."""
    try:
        object.__getattribute__(ref, name)
    except AttributeError as error:
        if error.obj is not ref or error.name != name:
            return error  # A property has failed, and Python discards its error before it calls `__getattr__`.
    problem = f"{type(ref).__name__!r} object has no attribute {name!r}"
    is_public = not (name.startswith("_") or name.endswith("_"))  # Libraries probe objects for the other names.
    advice = _advice(cls, name) if is_public and (cls := _actor_class(ref)) is not object else None
    return AttributeError(problem if advice is None else f"{problem}. {advice}", name=name, obj=ref)


def _actor_class(ref: Any) -> type[object] | None:
    try:
        return cast("type[object] | None", ref._actor_class())
    except AttributeError:  # A test's fake may subclass `Ref` without calling `__init__`.
        return object


def _advice(cls: type[object] | None, name: str) -> str | None:
    found: object = None if cls is None else inspect.getattr_static(cls, name, None)
    if cls is None:  # The actor is in another process, so any method of this name may be meant.
        names = [one.__qualname__ for one in _message_classes() if one.__name__ == name]
        titles = list(dict.fromkeys(one.rpartition("<locals>.")[2] for one in names))
    elif (mark := getattr(found, HANDLES_MARK, None)) is not None:
        titles, found = [mark.message_type.__name__], None
    else:
        titles = [f"{cls.__name__}.{name}"] if callable(found) else []
    if name == "proxy" and not titles:  # A call in Pykka begins with `ref.proxy()`.
        titles = [f"{'ActorClass' if cls is None else cls.__name__}.method_name"]
    if not titles:
        return None
    first_step = f"Put @method above `{name}`, and send" if inspect.isfunction(found) else "Send"
    spellings = " or ".join(f"`await ref.ask({title}(...))`" for title in titles[:_MAX_SPELLINGS])
    return f"A ref does not have its actor's methods. {first_step} a message instead: {spellings}."
