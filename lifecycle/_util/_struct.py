"""A re-export of msgspec's `Struct` with complete type annotations."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, dataclass_transform

__all__ = ["Struct", "asdict", "field", "replace"]

if TYPE_CHECKING:

    def field[T](*, default_factory: Callable[[], T]) -> T:
        """Declare a field whose default is created for each instance."""
        ...

    def asdict(struct: object, /) -> dict[str, Any]:
        """Return the fields by name, without copying their values."""
        ...

    def replace[S: Struct](struct: S, /, **changes: Any) -> S:
        """Return a copy with the given fields changed."""
        ...

    @dataclass_transform(field_specifiers=(field,))
    class Struct:
        """A fast record type. See `msgspec.Struct` for the options."""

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
    from msgspec.structs import asdict, replace
