"""Keep tools that read every name of every module from resolving Tenure's lazy imports.

freezegun does that while `datetime` is replaced. It would import psycopg, Pydantic and `transport.wire`, which would
keep the replacement in their tables and refuse real datetimes from then on.

Design: such a tool calls `dir` on each entry of `sys.modules`, where a package precedes its modules. The `__dir__` of a
top-level package therefore gives one to each of its loaded modules, which leaves out the unresolved imports.

Rejected: a `__dir__` in each module. Hundreds have lazy imports, and nothing shows which of them lead to a library.
"""

import sys
from functools import partial
from types import LazyImportType


def list_package(package: str) -> list[str]:
    """Return the names of a top-level package, and hide the unresolved imports of its modules from `dir`."""
    for name, module in sys.modules.copy().items():
        if name.startswith(f"{package}."):
            getattr(module, "__dict__", {}).setdefault("__dir__", partial(_names, name, module))
    return _names(package, sys.modules[package])


def _names(name: str, module: object) -> list[str]:
    namespace = vars(module).copy()
    exports = () if "._" in name else namespace.get("__all__", ())  # `help` and completion need these.
    return [key for key, value in namespace.items() if key in exports or type(value) is not LazyImportType]
