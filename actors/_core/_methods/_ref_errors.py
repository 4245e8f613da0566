"""Explain `counter.add(5)`, which users of Pykka and Ray will write on a ref.

Design: Refs inherit from `RefLike`, which gets an attribute for each name of a method. Reading that attribute raises
an `AttributeError` with the right spelling, so `hasattr` stays false, and type checkers see nothing.

Rejected: `Ref.__getattr__`. Python 3.11 does not specialize any attribute access on a class that defines it, so every
`tell` and `ask` would be slower.
"""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from typing import NoReturn

_MAX_NAMES: Final = 10_000
_MAX_OWNERS: Final = 3


class RefLike:
    """The base class of refs, routers and entity refs."""

    __slots__ = ()

    def actor_class_(self) -> type[object] | None:
        """Return the class of the recipient, if that is known in this process."""
        raise NotImplementedError

    def __dir__(self) -> list[str]:
        return [name for name in super().__dir__() if type(inspect.getattr_static(self, name, None)) is not _Refusal]


@final
class _Refusal:
    """An attribute that cannot be read. An instance or a subclass that has one of the same name hides it."""

    def __init__(self, name: str) -> None:
        self._name = name
        self.owners: list[str] = []
        """The first classes with a method of this name, for a ref whose actor is in another process."""

    def __get__(self, ref: RefLike | None, ref_class: type[object]) -> NoReturn:
        problem = f"{ref_class.__name__!r} object has no attribute {self._name!r}"
        raise AttributeError(problem if ref is None else f"{problem}. {self._advice(ref)}", name=self._name, obj=ref)

    def _advice(self, ref: RefLike) -> str:
        name, cls = self._name, ref.actor_class_()
        found: object = None if cls is None else inspect.getattr_static(cls, name, None)
        if cls is not None and found is not None:
            calls = [f"{cls.__name__}.{name}(...)"]
        elif self.owners:
            calls = [f"{owner}.{name}(...)" for owner in self.owners]
        else:
            calls = [f"{'ActorClass' if cls is None else cls.__name__}.method_name(...)"]
        decorate = f"Put @method above `{name}`, and send" if inspect.isfunction(found) else "Send"
        spellings = " or ".join(f"`await ref.ask({call})`" for call in calls)
        return f"A ref does not have its actor's methods. {decorate} a message instead: {spellings}."


def explain_on_refs(owner: type[object], name: str) -> None:
    """Make `ref.<name>` raise an `AttributeError` that shows how to send the method `name` of `owner`."""
    if name.startswith("_") or len(vars(RefLike)) >= _MAX_NAMES:  # Libraries probe objects for such names.
        return
    if name not in vars(RefLike):
        setattr(RefLike, name, _Refusal(name))
    if "proxy" not in vars(RefLike):  # A call in Pykka begins with `ref.proxy()`.
        RefLike.proxy = _Refusal("proxy")  # type: ignore[attr-defined]  # pyright: ignore[reportAttributeAccessIssue]
    refusal = vars(RefLike)[name]
    if type(refusal) is _Refusal and owner.__name__ not in refusal.owners and len(refusal.owners) < _MAX_OWNERS:
        refusal.owners.append(owner.__name__)
