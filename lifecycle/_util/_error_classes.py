"""Define exception classes: a constructor from the annotations, and the public module path in tracebacks.

Invariants: a class with `error_fields` behaves as if its constructor passed every field to `super().__init__` and then
stored it. `args` therefore holds all fields, which is what `pickle` and `copy` call the class with. The `__module__` of
a public exception is the package that exports it, and `defining_module` returns the original, which wire names use.

Design: the errors of `actors` are public attrs classes, so `attrs.fields`, their `repr` and attrs subclasses must
keep working, and they stay attrs classes. The other packages use `error_fields`, which reads the same kind of class
body. An error with a field that is not in `args`, or a base class that passes on `*more`, writes its own constructor.

`tenure tubes` imports this module, so it imports nothing that is slow to load.

Rejected:

- attrs or `dataclasses` for all errors. They compile code for each class, which slows every import, and change `repr`.
- A base class in place of the decorator. Type checkers would treat an application's subclasses as dataclasses too, and
  reject `MyError("text")`.
- One generic `__init__(*args, **kwargs)`. Errors such as `BudgetExhausted` are raised for each rejected request, and
  binding arguments in Python is slower than a function with named parameters.
- Setting `__module__` when a package exports the name. Exports are lazy, so an error that is raised before anything has
  imported it by name would show its private path.
"""

from __future__ import annotations

import sys
from functools import cache
from types import CellType, FunctionType

from ._frames import caller_frame

TYPE_CHECKING = False  # importing typing would delay `tenure tubes`
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import CodeType
    from typing import Any, TypeVar, dataclass_transform

    E = TypeVar("E", bound=BaseException)
else:

    def dataclass_transform(**options):
        return lambda function: function


_defining_modules: dict[object, str] = {}


@dataclass_transform(eq_default=False)
def error_fields(cls: type[E]) -> type[E]:
    """Class decorator that turns the class's own annotations, and their values as defaults, into its constructor.

    Fields are not inherited: a subclass with more fields lists those of its base first.
    """
    target: Any = cls
    fields: dict[str, Any] = target.__annotations__
    names = tuple(fields)
    optional = tuple(name for name in names if name in vars(cls))
    if optional != names[len(names) - len(optional) :]:
        raise TypeError(f"{cls.__name__} has a required field after one with a default. Move {optional} to the end.")
    template = _constructor_template(len(names))
    renamed = dict(zip(template.co_varnames[1:], names, strict=True))
    code = template.replace(
        co_varnames=("self", *names),
        co_names=tuple(renamed.get(name, name) for name in template.co_names),
        co_qualname=f"{cls.__qualname__}.__init__",
    )
    defaults = tuple(vars(cls)[name] for name in optional)
    init = FunctionType(code, vars(sys.modules[cls.__module__]), "__init__", defaults or None, (CellType(cls),))
    init.__annotations__ = {**fields, "return": "None"}
    target.__init__ = init
    target.__match_args__ = names  # type: ignore[misc]  # mypy allows this only in a class body
    # They now belong to the constructor. On the class, a name that is imported only for type checkers would break
    # `typing.get_type_hints` for every subclass.
    for name in ("__annotations__", *optional):
        delattr(cls, name)
    return cls


@cache
def _constructor_template(count: int) -> CodeType:
    """Compile a constructor for `count` fields. Renaming them in a copy is much faster than compiling again."""
    fields = [f"field{index}" for index in range(count)]
    listed, stores = ", ".join(fields), "".join(f"; self.{name} = {name}" for name in fields)
    source = f"class Template:\n def __init__(self, {listed}): super().__init__({listed}){stores}"
    namespace: dict[str, Any] = {}
    exec(source, namespace)
    code: CodeType = namespace["Template"].__init__.__code__
    return code.replace(co_filename="<error_fields>")


def exported_from(package: str) -> Callable[[type[E]], type[E]]:
    """Return a class decorator that shows an exception as a member of `package`. Apply it outermost.

    The package must export the class under its `__name__`, because `pickle` looks for it there.
    """

    def export(cls: type[E]) -> type[E]:
        _resolve_annotations(cls)
        _defining_modules[cls] = cls.__module__
        cls.__module__ = package
        return cls

    return export


def export_errors(package: str, *, private: tuple[type[BaseException], ...] = ()) -> None:
    """Apply `exported_from` to each exception that the calling module has defined, except the `private` ones."""
    namespace = caller_frame().f_globals
    export = exported_from(package)
    for value in namespace.values():
        if not (isinstance(value, type) and issubclass(value, BaseException)):
            continue
        if value.__module__ == namespace["__name__"] and value not in private:
            export(value)


def defining_module(definition: Any) -> str:
    """Return the name of the module that defines a class or function, also if it is an exported exception."""
    module: str = definition.__module__
    # An application's callable, or a class with a metaclass, may be unhashable.
    return _defining_modules.get(definition, module) if type(definition) is type else module


def _resolve_annotations(cls: type[object]) -> None:
    """Evaluate the annotations that need the defining module. `typing.get_type_hints` would look in `__module__`."""
    annotations: dict[str, Any] = vars(cls).get("__annotations__", {})
    for name, text in annotations.items():
        if not text.replace("None", "").islower():  # Built-in types, which most fields have, resolve in any module.
            try:
                annotations[name] = eval(text, vars(sys.modules[cls.__module__]))
            except NameError:  # It is imported only for type checkers.
                continue
