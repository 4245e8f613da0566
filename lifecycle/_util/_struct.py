"""Records that cost little to make: msgspec's `Struct`, declared so that type checkers know all of it."""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = ["Struct", "field", "replace"]

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar, dataclass_transform

    T = TypeVar("T")
    S = TypeVar("S", bound="Struct")

    def field(*, default_factory: Callable[[], T]) -> T:
        """A field whose default is made anew for each record."""
        ...

    def replace(struct: S, /, **changes: Any) -> S:
        """The same record with other values in some fields."""
        ...

    @dataclass_transform(field_specifiers=(field,))
    class Struct:
        """A class with fields, as msgspec makes them; see there for the options."""

        def __init_subclass__(
            cls,
            *,
            array_like: bool = False,
            eq: bool = True,
            forbid_unknown_fields: bool = False,
            frozen: bool = False,
            gc: bool = True,
            kw_only: bool = False,
            tag: str | int | bool | None = None,
            weakref: bool = False,
        ) -> None: ...
        def __init__(self, *args: Any, **kwargs: Any) -> None: ...
else:
    from msgspec import Struct, field
    from msgspec.structs import replace
