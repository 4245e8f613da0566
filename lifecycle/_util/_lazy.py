"""Lazy package exports: a name's module is imported when the name is first used, which keeps startup fast."""

from __future__ import annotations

import sys
from dis import get_instructions
from importlib import import_module
from typing import TYPE_CHECKING, Any

from _tenure.shadowing import explain_shadowing

if TYPE_CHECKING:
    from types import CodeType


def export_lazily() -> None:
    """Define `__all__`, `__getattr__` and `__dir__` in the calling package.

    The package declares each export once, as `from ._module import Name as Name` under `if TYPE_CHECKING:`. Those
    statements are compiled although they never run, so they can be found even where the source is not installed.
    """
    frame = sys._getframe(1)  # pyright: ignore[reportPrivateUsage]  # documented despite the underscore
    package, modules = frame.f_globals, _imported_names(frame.f_code)
    owner: str = package["__name__"]
    modules = {name: module for name, module in modules.items() if name not in package}  # drop the imports that ran

    def load(name: str) -> Any:
        if name not in modules:
            raise AttributeError(f"module {owner!r} has no attribute {name!r}")
        with explain_shadowing():
            value = package[name] = getattr(import_module(f"{owner}.{modules[name]}"), name)
        return value

    package.update(__all__=sorted(modules), __getattr__=load, __dir__=lambda: sorted(modules))


def _imported_names(code: CodeType) -> dict[str, str]:
    """Map each name in a `from module import name` statement to its module, without leading dots."""
    names: dict[str, str] = {}
    module = ""
    for instruction in get_instructions(code):
        if instruction.opname == "IMPORT_NAME":
            module = instruction.argval
        elif instruction.opname == "IMPORT_FROM" and not module.startswith("_pytest"):  # added by assertion rewriting
            names[instruction.argval] = module
    return names
