"""Show a public exception under the package that exports it, in tracebacks and in pickles.

Invariant: the `__module__` of a public exception is the package that exports it, and `defining_module` returns the
original, which wire names use.

Design: the errors of `actors` are attrs classes, whose fields the error codec reads. The other packages write their
constructors, and pass every parameter to `super().__init__`, because `pickle` and `copy` call the class with `args`.

`tenure tubes` imports this module, so it imports nothing that is slow to load.

Rejected:

- attrs or `dataclasses` for all errors. They compile code for each class, which slows every import, and change `repr`.
- Setting `__module__` when a package exports the name. Exports are lazy, so an error that is raised before anything has
  imported it by name would show its private path.
"""

lazy from annotationlib import ForwardRef  # noqa: TID251 (it evaluates nothing here)
lazy from collections.abc import Callable
lazy from typing import Any

from ._frames import caller_frame

_defining_modules: dict[object, str] = {}


def exported_from[E: BaseException](package: str) -> Callable[[type[E]], type[E]]:
    """Return a class decorator that shows an exception as a member of `package`. Apply it outermost.

    The package must export the class under its `__name__`, because `pickle` looks for it there.
    """

    def export(cls: type[E]) -> type[E]:
        _bind_annotations(cls)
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


def _bind_annotations(cls: type[object]) -> None:
    """Tie the annotations that are strings to the defining module. `get_type_hints` would look in `__module__`.

    They are not evaluated, because that would resolve lazy imports.
    """
    annotations: dict[str, Any] = vars(cls).get("__annotations__", {})
    for name, text in annotations.items():
        if not text.replace("None", "").islower():  # Built-in types, which most fields have, resolve in any module.
            annotations[name] = ForwardRef(text, module=cls.__module__, is_class=True)
