"""Tell a job that has moved to another module from another module's job with the same name.

A job's name is its identity, so that its function can move. One process cannot register a name twice, but two that
import different modules can. Each call therefore records its *origin*: `MODULE`, or `MODULE:FUNCTION` if the function
has another name than the job.
"""

import ast
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path
from typing import Final, final

from lifecycle._util._callables import call_target
from lifecycle._util._logs import get_logger

MAX_ORIGINS: Final = 100

_log = get_logger("tenure.app")


def origin_of(function: Callable[..., object], job: str) -> str:
    """Return the origin of a job's function."""
    target = call_target(function) if isinstance(function, partial) else function
    module, name = str(getattr(target, "__module__", "")), getattr(target, "__name__", job)
    if module in ("__main__", "__mp_main__"):
        module = _importable_name(sys.modules.get(module))
    return module if name == job else f"{module}:{name}"


def _importable_name(main: object) -> str:
    """Return the name under which a worker would import the main script."""
    if (spec := getattr(main, "__spec__", None)) is not None:
        return str(spec.name)
    path = Path(getattr(main, "__file__", "__main__")).with_suffix("")
    with suppress(ValueError, OSError):
        return ".".join(path.absolute().relative_to(Path.cwd()).parts)
    return path.name


class OtherFunction(Exception):
    """A call is meant for the function that the module `origin` defines."""

    def __init__(self, origin: str, own: str) -> None:
        super().__init__(origin, own)
        self.origin: str = origin
        self.own: str = own


@final
class Origins:
    """One worker's verdicts on the other origins of its job's calls."""

    def __init__(self, job: str, own: str) -> None:
        self.own: str = own
        self._job = job
        self._is_other: dict[str, bool] = {}

    def check(self, origin: str) -> None:
        """Raise `OtherFunction` if `origin` still has the job. Otherwise the function has moved, which is logged."""
        module, _, function = origin.partition(":")
        if not module or module == self.own.partition(":")[0]:
            return
        if (is_other := self._is_other.get(origin)) is None:
            if len(self._is_other) >= MAX_ORIGINS:
                self._is_other.clear()
            is_other = self._is_other[origin] = _registers_job(module, function or self._job)
            if not is_other:
                text = (
                    "Calls of job %s that were enqueued from %r run the function in %r. That is right if it has moved. "
                    "If they are different jobs, pass another name= for one of them."
                )
                _log.warning(text, self._job, origin, self.own)
        if is_other:
            raise OtherFunction(origin, self.own)


def _registers_job(module: str, function: str) -> bool:
    """Return whether importing `module` would register `function` with an app that it shares with other modules.

    This reads the source and runs none of it, because the name comes from the store. A module that makes its own `App`
    declares the job for a producer, and one that has been imported would have caused an error.
    """
    first, *rest = parts = module.split(".")
    if module in sys.modules or not all(part.isidentifier() for part in parts):
        return False
    try:
        spec = find_spec(first)
        for part in rest:
            spec = spec and PathFinder.find_spec(part, list(spec.submodule_search_locations or ()))
        if spec is None or spec.origin is None or _is_imported(spec.origin):
            return False
        nodes = list(ast.walk(ast.parse(Path(spec.origin).read_bytes())))
    except ImportError, OSError, SyntaxError, ValueError:
        return False

    def callee(node: ast.expr) -> str:
        return ast.unparse(node.func if isinstance(node, ast.Call) else node).rpartition(".")[2]

    return not any(isinstance(node, ast.Call) and callee(node) == "App" for node in nodes) and any(
        callee(decorator) in ("job", "cron")
        for node in nodes
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and node.name == function
        for decorator in node.decorator_list
    )


def _is_imported(file: str) -> bool:
    """Return whether a file has been imported under any name, as `src.shop` and `shop` can be one file."""
    path = Path(file).resolve()
    files = (getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values()))
    return any(isinstance(each, str) and each.endswith(path.name) and Path(each).resolve() == path for each in files)
